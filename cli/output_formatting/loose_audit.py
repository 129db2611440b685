"""Formats the audit of the images of a data set that are in no batch folder, as text."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.display import counted
from facechain.media.dataset.layout import FETCHED_FILES

from .answer import (
    FROM_LINK,
    Answer,
    Row,
)
from .audit import batch_rows
from .data_set_statements import (
    completeness,
    detail_lines,
    fault_rows,
    file_detail_rows,
    found_images_proven,
    missing_list_lines,
    names_text,
    not_exact_line,
    proof_age_line,
    proof_lines,
    set_step,
)
from .model_rows import set_model_rows
from .registration_rows import privacy_cautions, registration_rows, unconfirmed_network

if TYPE_CHECKING:
    from facechain.client.auditing.data_set.results import BatchShare, LooseAudit

    from .image_findings import ImageFindings

_MAY_BE_WITHDRAWN: Final = (
    "The node reported no withdrawals of these images, but did not prove that there are none."
)


def beside_batches_lines(found: LooseAudit) -> list[str]:
    """Name the files beside a data set's batch folders, if there is no image among them and nothing is wrong."""
    others = {"checked": found.not_checked, "compared": found.not_compared}
    where = f"next to the batch folders in {found.path}"
    return [f"Not {what}, {where}: {names_text(names)}." for what, names in others.items() if names]


def loose_answer(found: LooseAudit, images: ImageFindings, *, is_offline: bool) -> Answer:
    """Return the answer about images that are in no batch folder. `images` has the findings on each."""
    tally = found.registrations
    names = {result: files for result, files in found.failures.items() if result != "relabelled"}
    return Answer(
        result=found.result,
        headline=found.headline,
        notes=[
            *_statements(found),
            *images.notes(),
            *privacy_cautions(tally),
            *_cautions(found, images, is_offline=is_offline),
        ],
        problems=images.problems(names, found.causes),
        rows=[
            *fault_rows(found.labels, found.card),
            *registration_rows(tally),
            *unconfirmed_network(tally, is_trusted=found.network_trusted),
        ],
        step=set_step(found, found.result, found.failures.keys(), images.step),
        detail_rows=list(_detail_rows(found)),
        details=list(detail_lines(found, is_proven_in_part=found.is_proven)),
    )


def _statements(found: LooseAudit) -> Iterator[str]:
    yield from proof_lines(found, proven=found_images_proven(found.proven) if found.is_proven else None)
    if found.is_proven and not found.is_plain:
        others = (*found.not_checked, *found.not_compared)
        yield not_exact_line([name for name in others if name not in FETCHED_FILES])
    yield from missing_list_lines(found)
    yield from _incomplete_lines(found)
    if found.unnamed_parts:
        yield f"Batches not shown here: {found.unnamed_parts:,}. Use --out to list them all."


def _incomplete_lines(found: LooseAudit) -> Iterator[str]:
    """Say which batches lack images. A batch can have several shares, if its parts were read one by one."""
    batch_ids = found.registrations.batch_ids()

    def batches_of(shares: Iterable[BatchShare]) -> set[bytes]:
        return {batch_ids[part.id] for share in shares for part in share.batch.parts if part.id in batch_ids}

    partial = [share for share in found.shares if not share.is_complete]
    if (total := len(batches_of(found.shares))) == 1:
        yield from map(_completeness, partial)
    elif partial:
        yield f"Incomplete: images are missing from {len(batches_of(partial)):,} of the {total:,} batches."


def _cautions(found: LooseAudit, images: ImageFindings, *, is_offline: bool) -> Iterator[str]:
    if images.is_from_link or any(share.network_from_link for share in found.shares):
        yield FROM_LINK
    if is_offline:
        yield proof_age_line((share.batch for share in found.shares), withdrawals_proven=False)
    elif images.may_be_withdrawn:
        yield _MAY_BE_WITHDRAWN
    if 0 < (count := found.registrations.images) < found.images:
        yield f"The details below describe only the {counted(count, 'image')} with a registration."


def _detail_rows(found: LooseAudit) -> Iterator[Row]:
    yield "images", f"{found.images:,} here, {found.reproduced:,} regenerated"
    yield from file_detail_rows(found)
    yield from set_model_rows(found.registrations)
    for share in found.shares:
        yield from batch_rows(
            share.batch, is_trusted=found.network_trusted, is_from_link=share.network_from_link
        )
        yield "share", _completeness(share)


def _completeness(share: BatchShare) -> str:
    batch = share.batch
    if len(batch.parts) < batch.provenance.header.part_count:
        return f"Incomplete: {counted(share.present, 'image')} from one of the batch's {batch.provenance.header.part_count} parts."
    return completeness(present=share.present, registered=len(batch), excused=share.excused, is_signed=False)
