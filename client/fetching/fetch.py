"""Makes a published batch a data set in a folder: through a node, or from the batch's proof file alone.

Both verify the registration, gather the images, and write the table, the card and the proof file.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.auditing.data_set.batch_download import (
    read_registered_batch,
    read_with_other_parts,
)
from facechain.client.auditing.data_set.batch_proofs import ProofReader, merge_proofs
from facechain.client.auditing.trust.batch_nodes import NotPublished, find_nodes
from facechain.client.auditing.trust.node_and_network import NodeAndNetwork
from facechain.client.auditing.trust.untrusted_chain import NoTrustAnchor
from facechain.client.base.asyncio_bridge import in_thread, run_offline
from facechain.client.base.connection_errors import has_local_remedy
from facechain.client.base.errors import (
    ClientError,
    ExitCode,
    NotFoundError,
    RefusedError,
    UnreachableError,
    UsageError,
)
from facechain.client.base.links import batch_link
from facechain.client.base.node_url import without_credentials
from facechain.client.base.versions import newer_version
from facechain.consensus.audit.audit_headlines import UNVOUCHED_TEXT
from facechain.consensus.audit.combine_registrations import Result, result_of
from facechain.consensus.audit.model_terms import batch_terms
from facechain.consensus.audit.registration_tally import RegistrationTally
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Command, Plan, Step, StepKind, joined
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.chain_labels import ChainLabels
from facechain.media.dataset.fetched_texts import FetchedTexts, fetched_texts, registration_of
from facechain.media.dataset.layout import (
    IMAGES,
    METADATA_FILE,
    PROOF_FILE,
    PUBLISHED_LABELS_FILE,
    REGISTRATION_FILE,
)
from facechain.media.dataset.link import BatchLink
from facechain.media.dataset.people import PERSON, PERSON_ID
from facechain.media.dataset.published_model import PublishedModel
from facechain.media.dataset.registration_file import read_registration
from facechain.media.dataset.table import image_stem, read_metadata
from facechain.media.dataset.title import title_of
from facechain.media.files.image_finder import join_names
from facechain.media.files.listed_paths import OWN_PROOF
from facechain.media.marks.generator_model import (
    common_model,
    model_label,
    name_for_programs,
    name_in,
    version_in,
)
from facechain.media.portraits.recipe import CannotRegenerate, names_portraits, portrait_recipe
from facechain.system.errors import FileRejected
from facechain.system.files.atomic_write import write_file
from facechain.system.files.temporary import remove_leftovers_of_all_hosts

from .authors_folder import AuthorsFolder, NoList, find_authors_folder, holds_tree
from .data_set_files import claim_folder, has_edited_registration, holds_fetched, save_texts
from .fetch_nodes import FetchNodes
from .folder_name import default_folder
from .image_files import ImageFiles, Match, Origin
from .image_sources import gather_images
from .labels_and_model import AuthorsLabels, gather_labels, with_model
from .readers_changes import ReadersChanges, loses_labels
from .results import WRONG_FILE, FetchedBatch
from .written_files import WrittenFiles

if TYPE_CHECKING:
    from facechain.client.auditing.trust.fetched_batches import BatchSource
    from facechain.client.submitting.request import Progress
    from facechain.consensus.audit.batch_evidence import BatchMember, RegisteredBatch
    from facechain.media.dataset.published_labels import PublishedLabels

_NAME_THE_NETWORK: Final = (
    "pass --trust-network with the batch's full link, or with the network's genesis file or id"
)
_CONTINUE: Final = Step("run the command again to continue", kind=StepKind.REPEATS)


class BatchWithdrawn(RefusedError):
    """The whole batch, its model or its training data was withdrawn."""

    exit_code = ExitCode.WITHDRAWN


async def fetch_and_remember(
    trust: NodeAndNetwork,
    batch: BatchLink | bytes | str,
    folder: Path | None,
    *,
    count: int | None,
    on_progress: Progress,
    include_model: bool = False,
    only: Sequence[str] = (),
    records: Path | None = None,
) -> FetchedBatch:
    """Fetch the batch that a link or an id names; see `AsyncNodeClient.fetch`.

    A request whose connection is dropped is repeated a few times. If a node stays unreachable or lacks files,
    the link's mirrors and the user's own node are asked, as the module `fetch_nodes` describes.
    `records` is the folder in which the written files are recorded, if not that of the data directory.
    """
    candidates = await find_nodes(replace(trust, client=trust.node.persistent()), batch)
    source, read = (
        candidates.source,
        read_with_other_parts if isinstance(batch, BatchLink) else read_registered_batch,
    )

    async def verify_at(there: NodeAndNetwork) -> RegisteredBatch:
        found = await read(
            there.node.persistent(),
            source.batch,
            trusted=there.trusted,
            trust_store=there.trust_store,
            on_progress=on_progress,
        )
        _check_available(found, advice=_NAME_THE_NETWORK if there.trusted is None else None)
        return found

    nodes = FetchNodes(candidates, verify_at)
    request = _Request(
        folder=folder,
        count=count,
        include_model=include_model,
        only=only,
        on_progress=on_progress,
        records=records or (None if trust.data_dir is None else trust.data_dir.fetched),
    )
    try:
        async with candidates:
            fetched = await nodes.run(partial(_fetch, nodes, trust, candidates.origin, request))
    except UnreachableError as error:
        if nodes.answered and has_local_remedy(error):
            error.advice = joined(", and ", advice_of(error), _CONTINUE)
        elif nodes.answered and type(error) is UnreachableError:
            error.advice = Step(_CONTINUE, ", or choose another node with --api")
        raise
    return replace(
        fetched,
        warnings=(*nodes.warnings(), *fetched.warnings),
        nodes=nodes.answered,
        is_from_further_node=nodes.answered != (without_credentials(source.node),),
        network_from_link=source.is_from_link,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class _Request:
    """What the caller has asked for. The fields are the arguments of `AsyncNodeClient.fetch`."""

    folder: Path | None
    count: int | None
    on_progress: Progress
    include_model: bool = False
    only: Sequence[str] = ()
    records: Path | None = None


async def _fetch(
    nodes: FetchNodes, trust: NodeAndNetwork, source: BatchSource, request: _Request
) -> FetchedBatch:
    """Fetch a batch whose registration is verified.

    1. Refuse a withdrawn batch. If the folder already has the batch, save the proof of withdrawal there.
    2. Get the batch's file list, if it has one, and prepare the folder.
    3. Remember the nodes and the network, for later audits of this batch.
    4. Get the images, and write the files that describe them. A batch with a file list keeps the paths
       of its author's folder.
    """
    # 1. Refuse what is withdrawn.
    folder = await in_thread(default_folder, nodes.batch) if request.folder is None else Path(request.folder)
    await nodes.add_earlier_proof(folder)
    batch, count, on_progress = nodes.batch, request.count, request.on_progress
    await _refuse_withdrawn(folder, batch, nodes)
    # 2. Claim the folder.
    link = str(await batch_link(nodes.client, batch.id))
    changes = ReadersChanges(folder)
    with closing(WrittenFiles(request.records, batch.id)) as written, changes.logged_on_failure():
        tree = await find_authors_folder(nodes, folder, written)
        if request.only:
            await in_thread(_choose, tree, request.only)
        claim = partial(tree.claim, on_progress=on_progress) if isinstance(tree, AuthorsFolder) else None
        await in_thread(_prepare, folder, batch, link, count, claim)
        # 3. Remember the source.
        warnings = await in_thread(_remember, trust, replace(source, batch=batch.id, folder=folder))
        # 4. Fill the folder.
        if isinstance(tree, AuthorsFolder):
            fetched = await _fill_tree(folder, nodes, tree, count=count, on_progress=on_progress)
        else:
            fetched = tree.added_to(
                await _fill(folder, batch, nodes, changes, link=link, count=count, on_progress=on_progress)
            )
        if request.include_model:
            fetched = await with_model(nodes, fetched, written, on_progress)
        newer = await newer_version(nodes.client, batch.parts[0].id)
    if written.error is not None:
        warnings.append(
            f"cannot record which files were written ({written.error.strerror}), so a later fetch will "
            "treat them as your own and will not delete withdrawn images. To avoid this, fetch into a new "
            "folder with a writable --data-dir"
        )
    return replace(fetched, warnings=(*fetched.warnings, *warnings), newer_version=newer)


def _choose(tree: AuthorsFolder | NoList, patterns: Sequence[str]) -> None:
    if isinstance(tree, AuthorsFolder):
        tree.choose(patterns)
    elif tree.is_missing:
        raise NotFoundError(
            "--only needs the author's paths, but no node sent the file list, or this folder was first fetched without it",
            advice="fetch from the author's node into a new folder",
        )
    else:
        raise UsageError(
            "--only selects paths in a published folder, but this batch is fetched as numbered images",
            advice="to fetch only some of the images, use --count",
        )


def _remember(trust: NodeAndNetwork, source: BatchSource) -> list[str]:
    """Store a batch's source for later audits, and return a warning if that fails.

    If the source names no mirrors, the mirrors that were stored earlier are kept.
    """
    if not source.mirrors and (known := trust.fetched.find(source.batch, source.network)) is not None:
        source = replace(source, mirrors=known.mirrors)
    try:
        trust.fetched.remember(source)
    except OSError as error:
        return [
            f"cannot write to {error.filename} ({error.strerror}), so audits will need --api and --trust-network"
        ]
    return []


async def _refuse_withdrawn(folder: Path, batch: RegisteredBatch, nodes: FetchNodes | None) -> None:
    """Raise BatchWithdrawn if the whole batch is. Its folder's proof is renewed first, so that `verify` says so too."""
    if not all(result_of(part.claim.reasons) is Result.WITHDRAWN for part in batch.parts):
        return
    steps: list[str | None] = []
    with suppress(FileRejected):
        is_tree = await in_thread(holds_tree, folder, batch)
        if is_tree or await in_thread(holds_fetched, folder, registration_of(batch)):
            await _save_proof(folder / (OWN_PROOF if is_tree else PROOF_FILE), batch, nodes)
            steps.append(
                f"the proof file in {folder} now records this result; delete the images in that folder"
            )
        if not is_tree and (changes := ReadersChanges(folder).folder / IMAGES).is_dir():
            steps.append(f"delete your changed versions in {changes}")
    reasons = "; ".join(reason.text for reason in batch.reasons)
    if newer := await newer_version(None if nodes is None else nodes.client, batch.parts[0].id):
        steps.append(f"the node reports a newer version: {newer.link}")
    advice = Plan(*steps, None if nodes is None else nodes.disagreement()) or None
    raise BatchWithdrawn(f"cannot fetch batch {batch.id.hex()}: {reasons}", advice=advice)


def restore_batch(
    proof: Path | bytes,
    folder: Path | None = None,
    *,
    count: int | None = None,
    network: Path | str | None = None,
    headers: Path | None = None,
    data_dir: Path | None = None,
    on_progress: Progress = lambda _step, _done, _total: None,
) -> FetchedBatch:
    """Regenerate a public batch of portraits from its proof file and save it as a data set, without a node.

    Images that the proof file lists as withdrawn or erased are left out, but withdrawals made after the file
    was written cannot be detected. The arguments are those of `NodeClient.fetch` and `verify_proof`. `proof`
    may also be an archive that holds the file.

    Raises:
        UsageError: the file is malformed.
        CheckFailedError: the proof is invalid, or you have no trust anchor for it.
        RefusedError: the batch is withdrawn or cannot be regenerated, or the folder contains unrelated files.
    """
    trust = NodeAndNetwork.offline(network, data_dir)
    reader = ProofReader(trust=trust, headers=headers)
    batch = reader.read_only_batch(proof)
    there = trust.of_proof(batch.id, batch.provenance.network_id)
    _check_available(batch, advice=_NAME_THE_NETWORK if there.trusted is None else None)
    folder = default_folder(batch) if folder is None else Path(folder)
    with suppress(ClientError):  # so that an older proof brings no withdrawn image back
        (batch,) = merge_proofs([batch], [replace(reader, remembers=False).read_one(folder / PROOF_FILE)])
    run_offline(_refuse_withdrawn(folder, batch, None))
    try:
        for part in batch.parts:
            portrait_recipe(part.provenance, part.seed)
    except CannotRegenerate as error:
        raise RefusedError(
            f"cannot regenerate batch {batch.id.hex()} from its proof: {error.message}",
            advice="fetch the batch from a node",
        ) from error
    link = _link_in(batch, [folder] if isinstance(proof, bytes) else [Path(proof).parent, folder])
    _prepare(folder, batch, link, count)
    changes = ReadersChanges(folder)
    with changes.logged_on_failure():
        found = run_offline(
            _fill(folder, batch, None, changes, link=link, count=count, on_progress=on_progress)
        )
    return replace(found, network_from_link=there.source is not None and there.source.is_from_link)


def _link_in(batch: RegisteredBatch, folders: Sequence[Path]) -> str | None:
    """Return the batch's link from the first of these folders that names it."""
    for folder in folders:
        with suppress(FileRejected, OSError):
            named = read_registration(folder)
            if named is not None and (link := registration_of(batch, named.link).link):
                return link
    return None


def _prepare(
    folder: Path,
    batch: RegisteredBatch,
    link: str | None,
    count: int | None,
    claim_tree: Callable[[str | None], None] | None = None,
) -> None:
    if count is not None and count < 1:
        raise UsageError(f"the number of images must be at least 1, not {count}")
    with _naming_bad_files():
        if claim_tree is None:
            claim_folder(folder, registration_of(batch, link))
        else:
            claim_tree(link)


@contextmanager
def _naming_bad_files() -> Iterator[None]:
    try:
        yield
    except FileRejected as error:
        raise UsageError(error.message, advice=advice_of(error) or "repair or delete that file") from error


async def _fill(
    folder: Path,
    batch: RegisteredBatch,
    nodes: FetchNodes | None,
    changes: ReadersChanges,
    *,
    link: str | None,
    count: int | None,
    on_progress: Progress,
) -> FetchedBatch:
    images = await in_thread(lambda: list(batch.images()))
    gone = {image.stem: image for image in images if image.is_withdrawn or image.is_erased}
    wanted = [image for image in images if image.stem not in gone]
    with _naming_bad_files():
        files = await in_thread(
            ImageFiles, folder / IMAGES, lambda done: on_progress("fetch", done, len(wanted)), changes
        )
        authors = await gather_labels(nodes, batch, folder, changes)
        if count is not None:
            first = _whole_people(batch, wanted, count)
            chosen = _with_same_people(wanted, first, authors.labels)
            wanted = [image for image in wanted if image.stem in chosen or image.stem in files.earlier]
        await _remove_gone(nodes, gone, files)
        saved = await _save_proof(folder / PROOF_FILE, batch, nodes)
        if await in_thread(has_edited_registration, folder, registration_of(saved)):
            await in_thread(changes.save, REGISTRATION_FILE)

        def texts_for(names: Mapping[str, str]) -> FetchedTexts:
            rows = list(read_metadata(folder))
            texts = fetched_texts(saved, names, link, published=authors.labels, earlier_rows=rows)
            table, removed = texts.files[METADATA_FILE], gone.keys() - names.keys()
            absent = {image.stem for image in images}.difference(names, removed)
            if dropped := absent.intersection(map(image_stem, rows)):
                # These rows return with their images, but without what the reader has put into them.
                later = {stem: f"{stem}.png" for stem in dropped}
                table += fetched_texts(saved, later, link, published=authors.labels).files[METADATA_FILE]
            if rows and loses_labels(rows, map(json.loads, table.splitlines()), removed, files.earlier):
                changes.save_table(rows, removed)
            return texts

        def describe() -> FetchedTexts:
            files.sync()
            texts = texts_for(files.present)
            changes.about_texts += save_texts(folder, texts)
            return texts

        # An audit calls a file without its row altered, so an existing table gets the new rows first.
        has_table, expected = (folder / METADATA_FILE).exists(), files.expected_names(wanted)
        try:
            with closing(files):
                if has_table and expected != files.present:
                    ahead = await in_thread(texts_for, expected)
                    await in_thread(write_file, folder / METADATA_FILE, ahead.files[METADATA_FILE])
                obstacles = await gather_images(nodes, wanted, files)
        except BaseException:
            with suppress(OSError, FileRejected):
                if has_table:  # `datasets` cannot load a row without its file
                    await in_thread(describe)
            raise
        texts = await in_thread(describe)
    for written in (folder, folder / IMAGES):
        await in_thread(remove_leftovers_of_all_hosts, str(written))
    found = _result(folder, batch, files, wanted=wanted, gone=gone, texts=texts, obstacles=obstacles)
    kept = await in_thread(lambda: list(changes.warnings(gone)))
    found = replace(found, warnings=(*found.warnings, *kept), awaits_checkpoint=not saved.evidence.is_final)
    return _with_outcome(found, authors)


async def _fill_tree(
    folder: Path,
    nodes: FetchNodes,
    tree: AuthorsFolder,
    *,
    count: int | None,
    on_progress: Progress,
) -> FetchedBatch:
    batch = nodes.batch
    images = await in_thread(lambda: list(batch.images()))
    gone = {image.stem: image for image in images if image.is_withdrawn or image.is_erased}
    remaining = [image for image in images if image.stem not in gone]
    wanted: list[BatchMember] = []
    files = await in_thread(tree.image_files, images, lambda done: on_progress("fetch", done, len(wanted)))
    wanted += [image for image in remaining if tree.is_chosen(files.name_of(image.stem))][:count]
    taken = {image.stem for image in wanted} if len(wanted) < len(remaining) else None
    rest = [] if taken is None else [image for image in remaining if image.stem not in taken]
    wanted += (image for image in rest if image.stem in files.earlier)
    await _remove_gone(nodes, gone, files)
    saved = await _save_proof(folder / OWN_PROOF, batch, nodes)
    with closing(files):
        obstacles = await gather_images(nodes, wanted, files)
    unwanted = (image for image in rest if image.stem not in files.earlier)
    others = await tree.finish(nodes, files, gone=gone.values(), unwanted=unwanted, on_progress=on_progress)
    texts = FetchedTexts(files={}, labels=(), missing_labels=())
    found = _result(folder, batch, files, wanted=wanted, gone=gone, texts=texts, obstacles=obstacles)
    return tree.added_to(replace(found, awaits_checkpoint=not saved.evidence.is_final), others)


async def _save_proof(path: Path, batch: RegisteredBatch, nodes: FetchNodes | None) -> RegisteredBatch:
    """Write the folder's proof file, and return the batch as that file shows it."""
    saved = batch if nodes is None else await nodes.proof_to_save()
    await in_thread(lambda: write_file(path, saved.evidence.encode()))
    return saved


def _with_outcome(found: FetchedBatch, authors: AuthorsLabels) -> FetchedBatch:
    if authors.is_forged:
        return replace(found, failed={**found.failed, PUBLISHED_LABELS_FILE: WRONG_FILE})
    if authors.is_missing:
        found = replace(found, missing_attachments=(PUBLISHED_LABELS_FILE,))
    return found if authors.warning is None else replace(found, warnings=(*found.warnings, authors.warning))


def _whole_people(batch: RegisteredBatch, images: Sequence[BatchMember], count: int) -> int:
    """Return `count`, increased so that the first that many images end with the last image of a person."""
    labels = ChainLabels(batch)
    person = labels.of(images[count - 1]).get(PERSON) if count < len(images) else None
    while person is not None and count < len(images) and labels.of(images[count]).get(PERSON) == person:
        count += 1
    return count


def _with_same_people(images: Sequence[BatchMember], count: int, labels: PublishedLabels | None) -> set[str]:
    """Name the first `count` images, and all others of their published people, which may be anywhere in the batch."""
    chosen = {image.stem for image in images[:count]}
    if labels is None:
        return chosen
    rows = ((image.stem, labels.labels_of(image.stem)) for image in images)
    people = {
        stem: json.dumps([row[PERSON], row.get(PERSON_ID)])
        for stem, row in rows
        if row.get(PERSON) is not None
    }
    wanted = {people[stem] for stem in chosen & people.keys()}
    return chosen | {stem for stem, person in people.items() if person in wanted}


def _result(
    folder: Path,
    batch: RegisteredBatch,
    files: ImageFiles,
    *,
    wanted: Sequence[BatchMember],
    gone: Mapping[str, BatchMember],
    texts: FetchedTexts,
    obstacles: Sequence[str],
) -> FetchedBatch:
    registration = registration_of(batch)
    model, missing = common_model(batch), [image.stem for image in files.lacking(wanted)]
    forged = {stem: WRONG_FILE for stem in missing if stem in files.rejected}
    saved = [image for image in wanted if image.stem in files.saved]
    return FetchedBatch(
        path=folder,
        batch=batch.id,
        network_id=registration.network_id,
        author=registration.author,
        author_name=batch.provenance.author_name,
        model=None if model is None else name_for_programs(model),
        model_label=None if model is None else model_label(name_in(model), version_in(model)),
        time_ms=batch.provenance.block_time_ms,
        is_model_published=PublishedModel.of(batch.provenance) is not None,
        names_portraits=all(names_portraits(part.provenance) for part in batch.parts),
        terms=batch_terms(batch),
        title=title_of(batch.provenance),
        registration=batch.result,
        registered=len(batch),
        downloaded=files.counts[Origin.DOWNLOADED],
        generated=files.counts[Origin.GENERATED],
        kept=files.counts[Origin.KEPT],
        matched_by_pixels=files.counts[Match.PIXELS],
        matched_by_file=files.counts[Match.FILE],
        withdrawn=tuple(files.name_of(stem) for stem, image in gone.items() if image.is_withdrawn),
        erased=tuple(files.name_of(stem) for stem, image in gone.items() if not image.is_withdrawn),
        missing=tuple(files.name_of(stem) for stem in missing if stem not in forged),
        failed={files.name_of(stem): why for stem, why in sorted((files.failed | forged).items())},
        labels=texts.labels,
        missing_labels=texts.missing_labels,
        warnings=tuple(_warnings(batch, files, obstacles)),
        not_requested=len(batch) - len(gone) - len(wanted),
        registrations=RegistrationTally.of_batch(batch, saved or batch.images()),
    )


def _check_available(batch: RegisteredBatch, *, advice: str | None) -> None:
    """Refuse a batch that is not published, or has no trust anchor. `advice` replaces the usual one for the latter."""
    for reason in batch.reasons:
        if reason.cause is Cause.UNVOUCHED:
            raise NoTrustAnchor(f"{UNVOUCHED_TEXT}: {reason.text}", advice=advice or reason.remedy)
    for part in batch.parts:
        if (publication := part.provenance.publication) is not Publication.PUBLISHED:
            raise NotPublished(
                f"batch {batch.id.hex()} is {publication}, so nodes do not serve its images",
                advice=Step(
                    "ask the author for the images. If the batch is encrypted and you are one of its viewers, use ",
                    Command("facechain view show"),
                ),
            )


async def _remove_gone(nodes: FetchNodes | None, gone: Mapping[str, BatchMember], files: ImageFiles) -> None:
    """Delete the files of withdrawn and erased images, but only where a node proves that status."""
    present = [gone[stem] for stem in sorted(gone.keys() & files.earlier.keys())]
    if nodes is None:
        files.undeleted += (name for image in present for name in files.earlier[image.stem])
        return
    # All are confirmed first. After a failure, no proof would record why a file went, and it could come back.
    for image, is_proven in [answer async for answer in nodes.confirm_each_gone(present)]:
        if is_proven:
            await in_thread(files.remove, image)
        else:
            files.undeleted += files.earlier[image.stem]


def _warnings(batch: RegisteredBatch, files: ImageFiles, obstacles: Sequence[str]) -> Iterator[str]:
    header = batch.provenance.header
    yield from (reason.text for reason in batch.reasons)
    if len(batch.parts) < header.part_count:
        whole = "at its link" if batch.is_version else header.group.hex()
        yield f"this is part {header.part_index + 1} of {header.part_count}; the complete batch is {whole}"
    for author in batch.authors[1:]:
        yield f"some parts were registered by another key: {author.hex()}"
    for names, text in (
        (list(map(files.name_of, files.rejected)), "the node sent incorrect files, which were discarded"),
        (
            files.replaced,
            "these files were changed or damaged, and have been replaced with the registered ones",
        ),
        (files.deleted, "these images were withdrawn or erased, and have been deleted from the folder"),
        (
            files.undeleted,
            "the proof file lists these images as withdrawn or erased, so you should delete them",
        ),
        (
            files.spared,
            (
                "these files are named after withdrawn or erased images, but were not deleted because their "
                "contents differ"
            ),
        ),
    ):
        if names:
            yield f"{text}: {join_names(sorted(names))}"
    unreadable = {stem: reason for stem, reason in files.unreadable.items() if stem not in files.saved}
    for reason in dict.fromkeys(unreadable.values()):
        names = sorted(files.name_of(stem) for stem in unreadable if unreadable[stem] == reason)
        yield f"the node could not send {join_names(names)} ({reason})"
    yield from (f"cannot generate the missing portraits: {obstacle}" for obstacle in obstacles)
