"""Detects an author's likely mistakes before a batch is signed, because a registration cannot be undone.

Nothing here refuses a batch. At a terminal, the command asks the user to confirm, and a script gets the
warnings. These checks only guard against the author's own mistakes. They therefore trust the node's answers,
and are skipped if the node does not answer.
"""

from __future__ import annotations

import glob
from collections import Counter
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path, PurePath
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.audit.batch_versions import predecessor_in
from facechain.consensus.audit.model_terms import TERMS
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.media.dataset.file_list import FileList
from facechain.media.dataset.image_groups import (
    GROUPS_ASKED_ABOUT_MAX,
    ImageGroup,
    counted_patterns,
    describe_groups,
    group_images,
)
from facechain.media.dataset.title import safe_title, title_in
from facechain.media.errors import FileRejected
from facechain.media.files.listed_paths import paths_matching, with_folders
from facechain.media.system.command_lines import join_words
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.attachment_download import download_list
from facechain.node.client.base.errors import CheckFailedError, ClientError
from facechain.node.client.base.links import batch_link
from facechain.node.client.base.responses import Fields
from facechain.node.client.base.versions import newer_version
from facechain.node.client.batch.attach_terms import has_fixed_terms
from facechain.node.client.batch.published_folder import matching_names

from .batch_parts import all_parts, clustering_details
from .lost_batches import is_wholly_withdrawn
from .planning import DraftOptions, draft_batch
from .predecessor import find_predecessor
from .shared_images import registered_files

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.batch.batch_reader import BatchFolder

    from .outbox import Draft, Outbox, OutboxBatch

IMAGES_LOOKED_UP: Final = 5
"""How many images of a folder are looked up, to find out whether its author has published it before."""
PATTERNS_MAX: Final = 8
"""The maximum number of patterns in a suggested command."""
FIGURES_MAX: Final = 5
"""The largest group of files that may be taken for a project's figures.

This applies to files whose names suggest generated images, such as `generation_steps.png`.
"""
PATHS_MAX: Final = 50
"""The maximum number of paths in a suggested command. More paths are replaced by a placeholder."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LikelyMistake:
    """A property of a batch that its author probably did not intend."""

    warning: str
    options: tuple[tuple[str, str], ...] = ()
    """The options of `submit`, with their values, that were probably meant. Empty if that cannot be guessed."""
    is_asked_about: bool = True
    """Whether the user is asked to confirm. False if this batch corrects a mistake of an earlier version."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _EarlierVersion:
    """What the node says about the batch that a submission replaces. Texts that it does not state are empty."""

    first_part: bytes
    details: Sequence[tuple[str, str]]
    """The details of its clustering stage."""
    terms: str

    def dropped(self, *, has_title: bool, has_terms: bool, takes_terms: bool = True) -> list[LikelyMistake]:
        """Return warnings if this earlier version has a title or terms that the new version lacks.

        If `takes_terms` is set, the warning about the terms suggests `--terms`.
        """
        found, title = [], safe_title(title_in(self.details) or "")
        if title and not has_title:
            warning = f'the earlier version has the title "{title}", and this one has none'
            found.append(LikelyMistake(warning=warning, options=(("--title", title),)))
        if self.terms and not has_terms:
            warning = f'the earlier version has the terms "{self.terms}", and this one has none'
            options = (("--terms", self.terms),) if takes_terms else ()
            found.append(LikelyMistake(warning=warning, options=options))
        return found


async def likely_mistakes(
    client: NodeApi,
    outbox: Outbox,
    folder: BatchFolder,
    options: DraftOptions,
    *,
    has_chosen: bool,
    register: Sequence[str] = (),
    node_options: Sequence[str] = (),
) -> list[LikelyMistake]:
    """Return the likely mistakes of a batch that is about to be signed.

    The result is empty for a batch that is signed already. `has_chosen` says whether the author selected
    images with --attach or with the patterns in `register`. `node_options` are the command-line arguments
    that a suggested command needs to use the same node and keys.
    """
    is_version = options.get("replaces") or any(predecessor_in(stage.details) for stage in folder.stages)
    if not (folder.image_groups or is_version):
        return []
    takes_terms = not has_fixed_terms(folder)  # as it was read, because the draft adds stages
    folder, draft = await in_thread(partial(draft_batch, folder, **options))
    saved = await in_thread(_signed_batches, outbox, draft)
    if any(_is_same(draft, earlier) for _, earlier in saved):
        return []
    found: list[LikelyMistake] = []
    with suppress(ClientError):
        if draft.replaces is not None:
            found += await _dropped_from_predecessor(
                client, outbox, folder, draft, node_options, takes_terms=takes_terms
            )
        elif link := await _earlier_link(client, folder, draft, saved):
            warning = (
                f"this folder was published before, as {link}. Without --replaces, that link does not lead to this "
                "batch, and withdrawing the earlier one takes their common images from both"
            )
            found.append(LikelyMistake(warning=warning, options=(("--replaces", link),)))
    is_advised = any(name == "--attach" for mistake in found for name, _ in mistake.options)
    if is_advised or len(folder.image_groups) <= 1:
        return found
    if has_chosen:
        return [*await in_thread(_names_found_elsewhere, folder, register), *found]
    return [await in_thread(_unlike_groups, folder), *found]


async def planned_version_mistakes(
    client: NodeApi, outbox: Outbox, replaces: bytes, *, has_title: bool, has_terms: bool
) -> list[LikelyMistake]:
    """Warn if a planned version would lose its predecessor's title or terms.

    Use this before the images are generated. `likely_mistakes` gives the same warnings afterwards.
    """
    with suppress(ClientError):
        earlier = await _earlier_version(client, outbox, replaces)
        return earlier.dropped(has_title=has_title, has_terms=has_terms)
    return []


def with_warnings(folder: BatchFolder, mistakes: Sequence[LikelyMistake]) -> BatchFolder:
    """Return the batch with the warnings of these mistakes, to be shown in its plan and its receipt."""
    return replace(folder, likely_mistakes=tuple(mistake.warning for mistake in mistakes))


def _signed_batches(outbox: Outbox, draft: Draft) -> list[tuple[OutboxBatch, Draft]]:
    """Return the outbox's signed batches for the draft's network, oldest first."""
    found = []
    for group in outbox.groups():
        with suppress(CheckFailedError, OSError):
            if group.is_signed and draft.network in {None, (earlier := group.draft()).network}:
                found.append((group, earlier))
    return found


def _is_same(draft: Draft, earlier: Draft) -> bool:
    """Return whether submitting the draft only repeats an earlier submission."""
    if (draft.manifest_hash, draft.file_list) != (earlier.manifest_hash, earlier.file_list):
        return False
    return draft.replaces == earlier.replaces


def _described(groups: Sequence[ImageGroup]) -> str:
    return describe_groups(counted_patterns(groups), GROUPS_ASKED_ABOUT_MAX)


def _unlike_groups(folder: BatchFolder) -> LikelyMistake:
    """Return the warning that a folder has dissimilar groups of images, with a guess at which are faces."""
    groups = folder.image_groups
    faces = _likely_faces(groups)
    warning = (
        "the folder has unlike groups of images, and all of them are registered as AI-generated: "
        f"{_described(groups)}"
    )
    if folder.file_list is None:
        top = {path.partition("/")[0] for path in faces.paths if "/" in path}
        is_apart = len(top) == 1 and sum(name.startswith(f"{min(top)}/") for name in folder.names) == len(
            faces.paths
        )
        options = (("--batch", str(folder.path / min(top))),) if is_apart and folder.path.is_dir() else ()
        return LikelyMistake(
            warning=f"{warning}. If some are not, leave them out of the batch", options=options
        )
    warning += ". To register only some and attach the others, give --register PATTERN"
    if matching_names(folder.path, folder.names, [faces.pattern]) == set(faces.paths):
        return LikelyMistake(warning=warning, options=(("--register", faces.pattern),))
    others = [group for group in groups if group is not faces]
    return LikelyMistake(warning=warning, options=_attach_options(folder, others))


def _likely_faces(groups: Sequence[ImageGroup]) -> ImageGroup:
    def rank(group: ImageGroup) -> tuple[bool, bool, bool, int]:
        is_generated = group.seems_generated
        return is_generated and not _may_be_figures(group), not group.words, is_generated, len(group.paths)

    return max(groups, key=rank)


def _may_be_figures(group: ImageGroup) -> bool:
    """Return whether a group of images may be a project's figures, such as `generation_steps.png`.

    The group must be small, and its keywords must be in the file names and not in the folder names.
    """
    if len(group.paths) > FIGURES_MAX:
        return False
    if all(any(map(str.isdigit, path.rpartition("/")[2])) for path in group.paths):
        return False  # Numbered files, such as fake_1.png, are samples.
    folders = [path.rpartition("/")[0].lower() for path in group.paths]
    return not any(word in folder for word in group.words for folder in folders)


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
        faces = _likely_faces(groups)
        if others := [group for group in groups if group.words != faces.words]:
            warning = (
                f"--register {pattern!r} matches at any depth, so these unlike groups of images are all registered as "
                f"AI-generated: {_described(groups)}"
            )
            found.append(LikelyMistake(warning=warning, options=_attach_options(folder, others)))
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


async def _dropped_from_predecessor(
    client: NodeApi,
    outbox: Outbox,
    folder: BatchFolder,
    draft: Draft,
    node_options: Sequence[str],
    *,
    takes_terms: bool,
) -> list[LikelyMistake]:
    """Return what the earlier version had and this one lacks: its title, its terms, and its choice of attachments."""
    earlier = await _earlier_version(client, outbox, draft.replaces or b"")
    first, has_terms = earlier.first_part, draft.terms is not None or draft.has_earlier_model
    found = earlier.dropped(has_title=draft.title is not None, has_terms=has_terms, takes_terms=takes_terms)
    if (recorded := RecordedFile.in_stage(earlier.details, AttachmentKind.FILE_LIST)) is not None:
        with suppress(ClientError, FileRejected):  # the list may be erased
            files = FileList.of(await download_list(client, first, recorded))
            found += await in_thread(_formerly_attached, folder, files)
    if folder.file_list is not None:
        with suppress(ClientError):  # the node may have pruned the earlier version
            found += await _still_claimed(client, first, folder, draft, node_options)
    return found


async def _still_claimed(
    client: NodeApi, first: bytes, folder: BatchFolder, draft: Draft, node_options: Sequence[str]
) -> list[LikelyMistake]:
    """Warn if this version attaches images that the earlier version still registers as AI-generated.

    The warning includes the command that withdraws that claim.
    """
    claimed: set[bytes] = set()
    for part in await all_parts(client, first) or (first,):
        withdrawals = Fields.of("withdrawals", await client.get(f"/v1/batches/{part.hex()}/withdrawals"))
        gone = {*withdrawals.numbers("withdrawn"), *withdrawals.numbers("erased")}
        claimed.update(
            digest for at, digest in enumerate(await registered_files(client, part)) if at not in gone
        )
    faces = set(folder.records.file_hashes())
    claimed -= faces
    attachments = await in_thread(list, FileList.of(folder.file_list or b"").attachments())
    if not (paths := [file.path for file in attachments if file.digest in claimed]):
        return []
    # `retract` goes by a file's hash, so it must not be given a folder with an attached copy of a face either.
    with_faces = set(
        with_folders([*folder.names, *(file.path for file in attachments if file.digest in faces)])
    )
    is_archive = not folder.path.is_dir()
    top = Path("FOLDER") if is_archive else folder.path
    targets = dict.fromkeys(str(top / _highest_folder(path, with_faces)) for path in paths)
    named = list(targets) if len(targets) <= PATHS_MAX else ["IMAGES"]
    options = ["--keep-attached", "--reason", "not AI-generated", "--key", draft.key or "KEY", *node_options]
    unpack = f"unpack {folder.path} into FOLDER, and " if is_archive else ""
    warning = (
        f"this version attaches images that the earlier one still registers as AI-generated: "
        f"{_described(group_images(paths))}. To end that claim and keep this version whole, "
        f"{unpack}run `{join_words(['facechain', 'retract', *named, *options])}`"
    )
    return [LikelyMistake(warning=warning, is_asked_about=False)]


def _highest_folder(path: str, with_faces: Collection[str]) -> str:
    """Return the topmost parent folder of `path` that contains no registered image.

    Return `path` itself if there is no such folder.
    """
    above = ("/".join(path.split("/")[:depth]) for depth in range(1, path.count("/") + 1))
    return next((name for name in above if name not in with_faces), path)


async def _earlier_version(client: NodeApi, outbox: Outbox, batch: bytes) -> _EarlierVersion:
    first = (await find_predecessor(client, outbox, batch)).first_part
    header = (await client.statement(first)).content.get("batch") or {}
    stage: dict[str, Any] = {}
    if isinstance(model := header.get("model"), str):
        stage = (await client.statement(bytes.fromhex(model))).content.get("payload") or {}
    terms = stage.get("details", {}).get(TERMS)
    return _EarlierVersion(
        first_part=first,
        details=await clustering_details(client, header),
        terms=terms if isinstance(terms, str) else "",
    )


def _formerly_attached(folder: BatchFolder, earlier: FileList) -> list[LikelyMistake]:
    """Name the images that the earlier version attached, under the same path or with the same bytes."""
    paths, hashes = set[str](), set[bytes]()
    for file in earlier.attachments():
        paths.add(file.path)
        hashes.add(file.digest)
    hashes -= {file.digest for file in earlier if file.is_image}
    named = zip(folder.names, folder.records.file_hashes(), strict=True)
    if not (groups := group_images([name for name, digest in named if name in paths or digest in hashes])):
        return []
    warning = (
        "the earlier version attached these images, and this one registers them as AI-generated: "
        f"{_described(groups)}"
    )
    return [
        LikelyMistake(warning=warning, options=_attach_options(folder, groups) if folder.file_list else ())
    ]


async def _earlier_link(
    client: NodeApi, folder: BatchFolder, draft: Draft, saved: Sequence[tuple[OutboxBatch, Draft]]
) -> str | None:
    """Return the link of the newest version that the author has published of this folder, if there is one."""
    if not folder.image_groups:  # it was produced, and never changes
        return None
    part = await in_thread(_saved_from_same_folder, folder, draft, saved)
    if part is None and draft.file_list is not None and draft.author:
        part = await _registered_with_same_images(client, folder, draft)
    if part is None:
        return None
    await client.statement(part)  # a batch that the node has lost cannot be replaced
    newest = await newer_version(client, part)
    return str(await batch_link(client, part)) if newest is None else newest.link


def _saved_from_same_folder(
    folder: BatchFolder, draft: Draft, saved: Sequence[tuple[OutboxBatch, Draft]]
) -> bytes | None:
    """Return the id of the first part of the last batch that was submitted from this folder.

    A batch that had the same path but shares no image with the folder is ignored.
    """
    for group, earlier in reversed(saved):
        if (
            Path(earlier.path).resolve() != folder.path.resolve()
            or earlier.publication is not draft.publication
        ):
            continue
        if group.batch_id() is None or is_wholly_withdrawn(group):
            continue
        if not set(group.records().file_hashes()).isdisjoint(folder.records.file_hashes()):
            return bytes.fromhex((group.receipt() or {})["batches"][0])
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
        details = await clustering_details(client, (await client.statement(part)).content.get("batch") or {})
        if RecordedFile.in_stage(details, AttachmentKind.FILE_LIST) == draft.file_list:
            return None
    return next(iter(shared), None)
