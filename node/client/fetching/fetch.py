"""Fetches a published batch: verifies its registration, gathers its images, and writes its table and card."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from ....consensus.audit.combine_registrations import Result
from ....consensus.audit.judgement import UNVOUCHED_TEXT
from ....consensus.audit.revocation import Cause
from ....consensus.withhold_or_erase_requests import Publication
from ....media.dataset.table import IMAGES
from ....media.errors import FileRejected
from ....media.files.image_finder import join_names
from ....media.portraits.recipe import names_portraits
from ..auditing.audit import audit_hash
from ..auditing.batch_member_audit import is_proven_gone
from ..auditing.registered_batch import read_registered_batch
from ..base.asyncio_bridge import in_thread
from ..base.errors import CheckFailedError, ExitCode, RefusedError, UsageError
from .data_set_files import claim_folder, registration_of, write_data_set
from .image_files import ImageFiles, Match, Origin
from .image_sources import gather_images
from .results import FetchedBatch

if TYPE_CHECKING:
    from ....consensus.audit.batch_evidence import BatchMember, RegisteredBatch
    from ..auditing.trust_store import TrustStore
    from ..base.low_level_client import NodeApi
    from ..submitting.delivery import Progress


class NoTrustAnchor(CheckFailedError):
    """Nothing that the user trusts confirms the node's chain."""

    exit_code = ExitCode.UNVOUCHED


class BatchWithdrawn(RefusedError):
    """The whole batch, its model or its training data was withdrawn."""

    exit_code = ExitCode.WITHDRAWN


async def fetch_batch(
    client: NodeApi, batch_id: bytes, folder: Path, *, keeper: TrustStore | None, on_progress: Progress
) -> FetchedBatch:
    """Fetch a batch into `folder`; see `AsyncNodeClient.fetch`. `keeper` is the store of the trusted network."""
    trusted = None if keeper is None else keeper.network_id
    batch = await read_registered_batch(client, batch_id, trusted=trusted, keeper=keeper)
    _check_available(batch)
    images, registration = await in_thread(lambda: list(batch.images())), registration_of(batch)
    gone = {image.stem: image for image in images if image.is_withdrawn or image.is_erased}
    wanted = [image for image in images if image.stem not in gone]
    try:
        await in_thread(claim_folder, folder, registration)
        files = await in_thread(
            ImageFiles, folder / IMAGES, lambda done: on_progress("fetch", done, len(wanted))
        )
        for stem in sorted(gone.keys() & files.earlier.keys()):
            await _confirm_gone(client, gone[stem], keeper)
            await in_thread(files.remove, gone[stem])
        obstacles = await gather_images(client, wanted, files)
        labels, missing_labels = await in_thread(write_data_set, folder, batch, wanted, files.saved)
    except FileRejected as error:
        raise UsageError(error.message, advice=error.hint or "repair or delete that file") from error
    model, missing = batch.provenance.model, [image.stem for image in files.lacking(wanted)]
    forged = {
        stem: "the node sent another file than the registered one"
        for stem in missing
        if stem in files.rejected
    }
    return FetchedBatch(
        path=folder,
        batch=batch.id,
        network_id=registration.network_id,
        author=registration.author,
        author_name=batch.provenance.author_name,
        model=None if model is None else model.stage.name,
        names_portraits=names_portraits(batch.provenance),
        terms=registration.terms,
        registration=batch.result,
        registered=len(batch),
        downloaded=files.counts[Origin.DOWNLOADED],
        generated=files.counts[Origin.GENERATED],
        kept=files.counts[Origin.KEPT],
        matched_by_pixels=files.counts[Match.PIXELS],
        matched_by_file=files.counts[Match.FILE],
        withdrawn=tuple(stem for stem, image in gone.items() if image.is_withdrawn),
        erased=tuple(stem for stem, image in gone.items() if not image.is_withdrawn),
        missing=tuple(stem for stem in missing if stem not in forged),
        failed=dict(sorted((files.failed | forged).items())),
        labels=labels,
        missing_labels=missing_labels,
        warnings=tuple(_warnings(batch, files, obstacles)),
    )


def _check_available(batch: RegisteredBatch) -> None:
    for reason in batch.reasons:
        if reason.cause is Cause.UNVOUCHED:
            raise NoTrustAnchor(
                f"{UNVOUCHED_TEXT}: {reason.text}",
                advice="name the network's genesis file or id with --trust-network; if you did, ask another node",
            )
    for part in batch.parts:
        if (publication := part.provenance.publication) is not Publication.PUBLISHED:
            raise RefusedError(
                f"batch {batch.id.hex()} is {publication}, so nodes do not hand out its images",
                advice="ask its author; viewers of an encrypted batch use `facechain view show`",
            )
    if all(part.claim.result is Result.WITHDRAWN for part in batch.parts):
        reasons = "; ".join(reason.text for reason in batch.reasons)
        raise BatchWithdrawn(f"no image of batch {batch.id.hex()} is fetched, because {reasons}")


async def _confirm_gone(client: NodeApi, image: BatchMember, keeper: TrustStore | None) -> None:
    """Demand the proof of a withdrawal or erasure, so that a node's word alone deletes no file."""
    if image.part.claim.result is Result.WITHDRAWN:
        return
    found = await audit_hash(
        client, image.record.pixel_hash, trusted=image.part.provenance.network_id, keeper=keeper
    )
    if not await is_proven_gone(client, image, found, keeper):
        raise CheckFailedError(
            f"the node says that image {image.stem} was withdrawn or erased, but does not prove it",
            advice="ask another node",
        )


def _warnings(batch: RegisteredBatch, files: ImageFiles, obstacles: Sequence[str]) -> Iterator[str]:
    header = batch.provenance.header
    yield from (reason.text for reason in batch.reasons)
    if len(batch.parts) < header.part_count:
        yield f"this is part {header.part_index + 1} of {header.part_count}; the whole batch is {header.group.hex()}"
    for author in batch.authors[1:]:
        yield f"some parts were registered by another key: {author.hex()}"
    for names, text in (
        (files.rejected, "the node sent wrong files, which were discarded"),
        (files.replaced, "these files were changed or damaged, and are now the registered ones again"),
        (files.deleted, "these images were withdrawn or erased, and are now deleted from the folder"),
        (
            files.spared,
            "these files are named after withdrawn or erased images, but differ and were not deleted",
        ),
    ):
        if names:
            yield f"{text}: {join_names(sorted(names))}"
    yield from (f"the missing portraits cannot be generated: {obstacle}" for obstacle in obstacles)
