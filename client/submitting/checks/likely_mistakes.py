"""Detects an author's likely mistakes before a batch is signed, because a registration cannot be undone.

Some need the author's yes, and the others are only noted. What is private is not asked about: the gate refuses it.
These checks only guard against the author's own mistakes, so they trust the node's answers. `all_checks` lists them.
"""

import glob
import posixpath
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import PurePath
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError, NotFoundError
from facechain.client.base.links import batch_link
from facechain.client.base.versions import newer_version
from facechain.client.batch.published_folder import matching_names
from facechain.client.submitting.gate.erased_pixels import erased_warnings
from facechain.client.submitting.gate.refusal import NotConfirmedError
from facechain.client.submitting.lookups.batch_parts import all_parts, registered_records, stage_details
from facechain.client.submitting.upkeep.lost_batches import is_wholly_withdrawn
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.base.steps import Step
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.built_in_generators import is_provable
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.media.dataset.file_list import FileList, ListedFile, shard_holding
from facechain.media.dataset.folder_listing import counted_images
from facechain.media.dataset.image_groups import (
    GROUPS_ASKED_ABOUT_MAX,
    ImageGroup,
    counted_patterns,
    describe_groups,
    group_images,
)
from facechain.media.disclosure import Disclosure
from facechain.media.files.generator_verdict import FEW_FACES_WARNING, GeneratorVerdict
from facechain.media.files.image_finder import join_names
from facechain.media.files.listed_paths import paths_matching
from facechain.media.option_advice import SAY_YES
from facechain.media.privacy.rules import Finding
from facechain.system.errors import FileRejected

from .earlier_claims import still_claimed
from .submission import LikelyMistake, Submission
from .withdrawn_models import earlier_stages, known_stages

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Draft, OutboxBatch
    from facechain.client.submitting.versions.replaced_version import EarlierVersion


IMAGES_LOOKED_UP: Final = 5
"""How many images of a folder are looked up, to find out whether its author has published it before."""
REPACKED_GROWTH_MAX: Final = 2
"""How much larger than their room in an earlier shard images may be, since it was compressed or lacked some of them."""
PATTERNS_MAX: Final = 8
"""The maximum number of patterns in a suggested command."""
_PRUNED: Final = (
    "the node has pruned the earlier version, and this data directory does not have it, so its title, terms, "
    "attachments and privacy are not inherited"
)


async def erased_files(batch: Submission) -> list[LikelyMistake]:
    if batch.draft.publication is not Publication.PUBLISHED and not batch.draft.is_encrypted:
        return []
    _ = batch.node
    warnings = erased_warnings(await batch.candidate.erasures(), is_key_known=bool(batch.draft.author))
    return [LikelyMistake(warning=warning) for warning in warnings]


async def all_withdrawn(batch: Submission) -> list[LikelyMistake]:
    """Ask if every image of a version is withdrawn. Its oldest registration decides, so a new one changes nothing."""
    if batch.draft.replaces is None:
        return []
    statuses = (await batch.candidate.statuses(batch.node))[: len(batch.candidate.images)]
    if any(status.result != Result.WITHDRAWN for status in statuses) or any(await batch.candidate.erasures()):
        return []
    warning = (
        "every image of this version is withdrawn, and registering it again does not make it valid. "
        "Ask the administrators to reinstate the images first"
    )
    return [LikelyMistake(warning=warning)]


async def published_before(batch: Submission) -> list[LikelyMistake]:
    """Warn if the author has published this folder before, and does not replace that version."""
    folder, draft = batch.folder, batch.draft
    if (
        batch.same or batch.request.earlier is not None or not folder.image_groups
    ):  # a produced one never changes
        return []
    part = await in_thread(_saved_from_same_folder, folder, draft, batch.signed)
    if part is None and draft.file_list is not None and batch.key:
        part = await _registered_with_same_images(batch.node, folder, draft)
    if part is None:
        return []
    try:
        await batch.node.statement(part)
    except NotFoundError:  # a batch that the node has lost cannot be replaced
        return []
    newest = await newer_version(batch.node, part)
    link = str(await batch_link(batch.node, part)) if newest is None else newest.link
    warning = (
        f"this folder was published before, as {link}. Without --replaces, that link will not point "
        "readers to this batch, and withdrawing the earlier batch will withdraw the images they "
        "share from both"
    )
    return [LikelyMistake(warning=warning, options=(("--replaces", link),), is_asked_about=False)]


async def unlike_groups(batch: Submission) -> list[LikelyMistake]:
    """Ask about dissimilar groups of images, unless the author has chosen among them or is already advised to."""
    folder, request = batch.folder, batch.request
    is_advised = any(name == "--attach" for mistake in batch.mistakes for name, _ in mistake.options)
    if batch.same or is_advised or len(folder.image_groups) <= 1:
        return []
    if request.register:
        return await in_thread(_names_found_elsewhere, folder, request.register)
    if request.attach and not await in_thread(_has_new_group, folder, request.earlier):
        return []
    return [await in_thread(_unlike_groups, folder)]


def refuse_unconfirmed(mistakes: Sequence[LikelyMistake]) -> None:
    """Raise NotConfirmedError if any of these mistakes needs a yes, which a program cannot be asked for."""
    if asked := [mistake.warning for mistake in mistakes if mistake.is_asked_about]:
        raise NotConfirmedError(
            f"nothing was signed, because {'; and '.join(asked)}",
            advice=Step("to sign it as it is, ", SAY_YES),
        )


def _described(groups: Sequence[ImageGroup]) -> str:
    return describe_groups(counted_images(groups), GROUPS_ASKED_ABOUT_MAX)


def _unlike_groups(folder: BatchFolder) -> LikelyMistake:
    """Return the warning that a folder has dissimilar groups of images. Only its author knows which are faces."""
    step = "To register only some of the images and attach the others, use --register PATTERN"
    if folder.file_list is None:
        step = "If some images are not AI-generated, leave them out of the batch"
    largest, *others = sorted(folder.image_groups, key=lambda group: -len(group.paths))
    return LikelyMistake(
        warning="the folder contains dissimilar groups of images, all of which are registered as AI-generated: "
        f"{_described(folder.image_groups)}. {step}",
        options=_attach_options(folder, others) if folder.file_list else (),
        condition=f"only {largest.pattern} is AI-generated",
    )


def _has_new_group(folder: BatchFolder, earlier: EarlierVersion | None) -> bool:
    """Return whether a new version has a group of images of which the earlier one registered none.

    Its author relies on inherited attachments, so an `--attach` does not show that the other groups were chosen.
    """
    if earlier is None or earlier.files is None:
        return False
    registered = {file.path: file.digest for file in earlier.files.lines() if file.is_image}
    hashes = set(registered.values())
    named = zip(folder.names, folder.records.file_hashes(), strict=True)
    known = {name for name, digest in named if name in registered or digest in hashes}
    return any(known.isdisjoint(group.paths) for group in folder.image_groups)


async def declared_photographs(batch: Submission) -> list[LikelyMistake]:
    """Ask before a file that says that a camera took it is registered as AI-generated."""
    folder = batch.folder
    if not (shown := folder.content.found.get(Finding.PHOTOGRAPH)):
        return []
    warning = (
        f"these files say that a camera took them, but are registered as AI-generated: {join_names(shown)}"
    )
    if folder.file_list is None:
        return [LikelyMistake(warning=f"{warning}. Leave them out of the batch")]
    declared = set(shown)
    names = sorted(name for name in folder.names if folder.describe(name) in declared)
    return [
        LikelyMistake(
            warning=warning, options=await in_thread(lambda: _attach_options(folder, group_images(names)))
        )
    ]


def few_faces_mistakes(verdict: GeneratorVerdict) -> list[LikelyMistake]:
    """Ask before the images of a collapsed generator are registered. The check can err, so a yes is enough."""
    return [LikelyMistake(warning=FEW_FACES_WARNING)] if verdict.has_few_faces else []


async def few_faces(batch: Submission) -> list[LikelyMistake]:
    return few_faces_mistakes(await in_thread(lambda: batch.candidate.verdict))


async def renamed_model(batch: Submission) -> list[LikelyMistake]:
    """Warn if the model or its data is already registered under another name."""
    draft = batch.draft
    if all(stage.stage_type is not StageType.TRAINING for stage in draft.stages):
        return []
    network = draft.network or (await batch.node.status()).network_id
    known = await in_thread(known_stages, batch.outbox, network, batch.key, draft.stages)
    new = [stage for stage in draft.stages if stage.label not in known]
    return [
        LikelyMistake(warning=stage.warning, is_asked_about=False)
        for stage in await earlier_stages(batch.node, [batch.key], new)
        if stage.is_renamed and not stage.is_withdrawn
    ]


async def unprovable_portraits(batch: Submission) -> list[LikelyMistake]:
    """Warn about portraits from `facechain generate`, whose registration would lack their seed."""
    folder = batch.as_read
    has_portraits = any(
        stage.label == folder.model and is_provable(stage.artifact) for stage in folder.stages
    )
    if not (has_portraits and folder.image_groups):
        return []
    warning = (
        "these portraits are registered without their seed. To be able to prove that they are "
        "synthetic, make them with `facechain produce`"
    )
    return [LikelyMistake(warning=warning, is_asked_about=False)]


async def uploads_kept_files(batch: Submission) -> list[LikelyMistake]:
    """Warn if the batch uploads images that earlier batches kept back, from any path."""
    folder, draft = batch.folder, batch.draft
    is_uploaded = draft.with_objects and draft.publication is Publication.PUBLISHED
    if Disclosure.WITHHELD in draft.disclose or draft.can_regenerate or not is_uploaded:
        return []

    def pixels_of(*, with_objects: bool) -> set[bytes]:
        found = set[bytes]()
        for saved, earlier in batch.signed:
            if earlier.publication is Publication.PUBLISHED and earlier.with_objects == with_objects:
                with suppress(CheckFailedError, OSError):
                    found.update(saved.records().pixel_hashes())
        return found

    kept = (await in_thread(partial(pixels_of, with_objects=False))).intersection(
        folder.records.pixel_hashes()
    )
    if not kept or kept <= await in_thread(partial(pixels_of, with_objects=True)):
        return []
    try:
        if not await batch.node.missing_objects(
            [item.file_hash for item in folder.records if item.pixel_hash in kept]
        ):
            return []
    except NotFoundError:  # the node stores no images
        return []
    except ClientError:
        pass  # it may lack them
    warning = (
        "the earlier version's files were kept off the node, but this version uploads them, which makes it more "
        "public. To prevent this, pass --no-objects"
    )
    return [LikelyMistake(warning=warning, options=(("--no-objects", None),))]


def _is_from(folder: BatchFolder, draft: Draft) -> bool:
    return draft.folder is not None and draft.folder.resolve() == folder.path.resolve()


def _names_found_elsewhere(folder: BatchFolder, register: Sequence[str]) -> list[LikelyMistake]:
    """Warn of each `register` pattern without wildcards that also matches dissimilar images in subfolders.

    For example, `faces` also matches `real/faces`.
    """
    found = []
    for pattern in (pattern for pattern in register if glob.escape(pattern) == pattern):
        paths = paths_matching(folder.names, pattern)
        if all(PurePath(path).is_relative_to(pattern) for path in paths):
            continue
        groups = group_images(paths)
        if len({group.words for group in groups}) > 1:
            warning = (
                f"--register {pattern!r} matches at any depth, so these dissimilar groups of images are all "
                f"registered as AI-generated: {_described(groups)}. To keep some of the images from being registered, add "
                "--attach PATTERN"
            )
            found.append(LikelyMistake(warning=warning))
    return found


def _attach_options(folder: BatchFolder, groups: Sequence[ImageGroup]) -> tuple[tuple[str, str], ...]:
    """Return the `--attach` options that match exactly the images of these groups.

    The result is empty if no set of at most `PATTERNS_MAX` patterns is found.
    """
    wanted = {path for group in groups for path in group.paths}
    for patterns in (
        [group.pattern for group in groups],
        [pattern for pattern, _ in counted_patterns(groups)],
    ):
        if len(patterns) <= PATTERNS_MAX and matching_names(folder.path, folder.names, patterns) == wanted:
            return tuple(("--attach", pattern) for pattern in patterns)
    return ()


async def version_mistakes(batch: Submission) -> list[LikelyMistake]:
    """Return what could not be inherited from the earlier version, and where the request contradicts that version."""
    folder, request = batch.folder, batch.request
    if (earlier := request.earlier) is None or batch.same:
        return []
    if earlier.publication is None:
        return [LikelyMistake(warning=_PRUNED)]
    found = [] if earlier.files is None else await in_thread(_formerly_attached, folder, earlier.files)
    if folder.file_list is None:
        return found
    if (node := batch.client) is None:
        batch.unchecked.append("images that the earlier version registers (needs a node)")
        return found
    with suppress(ClientError, FileRejected):  # the node may have pruned the earlier version
        if earlier.recorded_list and earlier.files is None and not request.register:
            found += await _perhaps_attached(node, folder, earlier.first_part)
        if warning := await still_claimed(
            node, earlier.first_part, folder, batch.draft, request.node_options
        ):
            found.append(LikelyMistake(warning=warning, is_asked_about=False))
    return found


async def _perhaps_attached(client: NodeApi, folder: BatchFolder, first_part: bytes) -> list[LikelyMistake]:
    """Name the images that an earlier version without its file list did not register."""
    registered: set[bytes] = set()
    with suppress(ClientError):
        for part in await all_parts(client, first_part) or (first_part,):
            registered.update((await registered_records(client, part)).file_hashes())
    named = zip(folder.names, folder.records.file_hashes(), strict=True)
    if not (groups := group_images(sorted(name for name, digest in named if digest not in registered))):
        return []
    warning = (
        "the earlier version's file list is gone, so it may have attached these images, which this one registers "
        f"as AI-generated: {_described(groups)}. Choose the images with --register"
    )
    return [LikelyMistake(warning=warning)]


def _formerly_attached(folder: BatchFolder, earlier: FileList) -> list[LikelyMistake]:
    """Name the images that the earlier version attached, under the same path or with the same bytes."""
    paths, hashes = set[str](), set[bytes]()
    for file in earlier.attachments():
        paths.add(file.path)
        hashes.add(file.digest)
    registered = {file.digest for file in earlier.lines() if file.is_image}
    hashes -= registered
    named = list(zip(folder.names, folder.records.file_hashes(), strict=True))
    if folder.file_list is not None and (before := {file.digest for file in earlier.shards()}):
        same = {file.path for file in FileList.of(folder.file_list).shards() if file.digest in before}
        paths.update(name for name, digest in named if digest not in registered and shard_holding(name, same))
    certain = {name for name, digest in named if name in paths or digest in hashes}
    possible = set(_perhaps_repacked(folder, earlier, registered)) - certain
    return [
        LikelyMistake(
            warning=f"the earlier version {did}, but this one registers them as AI-generated: {_described(groups)}",
            options=_attach_options(folder, groups) if folder.file_list else (),
        )
        for did, names in (
            ("attached these images", certain),
            ("may have attached these images in its shards", possible),
        )
        if (groups := group_images(sorted(names)))
    ]


def _perhaps_repacked(folder: BatchFolder, earlier: FileList, registered: set[bytes]) -> Iterator[str]:
    """Yield the images that may have been attached inside shards that were packed again, or unpacked, since.

    A file list does not name such images. So these are the folders and columns of which no image was `registered`,
    if the replaced shards had room for them.
    """
    if folder.file_list is None or registered.isdisjoint(folder.records.file_hashes()):
        return
    files = FileList.of(folder.file_list)
    shards = {file.path: file.digest for file in files.shards()}
    unchanged = set(shards.values())
    replaced = {file.path: file.size_bytes for file in earlier.shards() if file.digest not in unchanged}
    if not replaced:
        return
    used_bytes = sum(file.size_bytes for file in earlier.lines() if shard_holding(file.path, replaced))
    room_bytes = sum(replaced.values()) - used_bytes
    images = {file.path: file for file in files.lines() if file.is_image}
    for group in folder.image_groups:
        by_folder = defaultdict[str, list[ListedFile]](list)
        for path in group.paths:
            inner = posixpath.dirname(path.removeprefix(shard_holding(path, shards) or ""))
            by_folder[re.sub("[0-9]+", "", inner)].append(images[path])
        for inside in by_folder.values():
            is_new = registered.isdisjoint(file.digest for file in inside)
            if is_new and sum(file.size_bytes for file in inside) <= REPACKED_GROWTH_MAX * room_bytes:
                yield from (file.path for file in inside)


def _saved_from_same_folder(
    folder: BatchFolder, draft: Draft, saved: Sequence[tuple[OutboxBatch, Draft]]
) -> bytes | None:
    """Return the id of the first part of the last batch that was submitted from this folder.

    A batch that had the same path but shares no image with the folder is ignored.
    """
    for batch, earlier in reversed(saved):
        if not _is_from(folder, earlier) or earlier.publication is not draft.publication:
            continue
        if batch.batch_id() is None or is_wholly_withdrawn(batch):
            continue
        with suppress(CheckFailedError, OSError):
            if not set(batch.records().file_hashes()).isdisjoint(folder.records.file_hashes()):
                return bytes.fromhex((batch.receipt() or {})["batches"][0])
    return None


async def _registered_with_same_images(client: NodeApi, folder: BatchFolder, draft: Draft) -> bytes | None:
    """Look up a sample of the images, and find a batch of the same author that registers most of them.

    Return the id of its first part. Return None if there is no such batch, or if it is the batch being
    submitted.
    """
    hashes = folder.records.file_hashes()
    sample, counts = hashes[:: -(-len(hashes) // IMAGES_LOOKED_UP)], Counter[bytes]()
    for digest in sample:
        claims = await client.file_registrations(digest)
        own = {claim.batch for claim in claims if claim.author == draft.author and not claim.is_retracted}
        counts.update({(await all_parts(client, part) or (part,))[0] for part in own if part is not None})
    shared = [part for part, count in counts.items() if 2 * count > len(sample)]
    for part in shared:
        details = await stage_details(
            client, (await client.statement(part)).content.get("batch") or {}, "clustering"
        )
        if RecordedFile.in_stage(details, AttachmentKind.FILE_LIST) == draft.file_list:
            return None
    return next(iter(shared), None)
