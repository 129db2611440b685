"""Formats the audit of a whole batch as text."""

from collections.abc import Iterator
from typing import Final

from facechain.client.auditing.data_set.results import BatchAudit
from facechain.client.auditing.image.bulk_audit import ImageProblem
from facechain.client.auditing.image.evidence_json import printable_name
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.revocation import Reason
from facechain.consensus.base.display import counted
from facechain.consensus.base.steps import Step
from facechain.media.dataset.layout import PUBLISHED_LABELS_FILE
from facechain.media.verdict.sentence_formatting import sentence

from .answer import (
    FROM_LINK,
    Answer,
    Row,
    cut_off_lines,
    remedy,
)
from .audit import batch_rows
from .data_set_statements import (
    EXACT,
    HASHES_PROVEN,
    WITHDRAWALS_UNPROVEN,
    completeness,
    detail_lines,
    fault_rows,
    file_detail_rows,
    found_images_proven,
    images_here,
    missing_list_lines,
    names_text,
    not_exact_line,
    proof_age_line,
    proof_lines,
    set_step,
)
from .image_findings import ImageFindings
from .model_rows import set_model_rows
from .registration_rows import privacy_cautions, registration_rows, unconfirmed_network
from .short_texts import newer_version_lines

_REASON_CHARACTERS_MAX: Final = 86
"""A longer reason why a folder is not exact is shown only by `--verbose`."""
_PASS_SUBSET: Final = Step(
    "if you kept only part of the batch or moved its images yourself, pass --subset. Otherwise, fetch the "
    "batch again"
)
_NO_FILES: Final = "The files were not compared. To compare them, run `facechain fetch` and audit the folder."
_NO_LABELS: Final = f"Incomplete: the author's published labels, {PUBLISHED_LABELS_FILE}, are missing."


def batch_answer(found: BatchAudit, images: ImageFindings, *, is_offline: bool) -> Answer:
    """Return the answer about a batch. `images` has the findings on its single images."""
    first, batch, tally = _terminal_headline(found), found.batch, found.registrations
    names = {str(problem): files for problem, files in found.problems.items() if _needs_names(found, problem)}
    is_incomplete = found.result is Result.NOT_FOUND
    here = images_here(_images_here(found), found.registered)
    return Answer(
        result="incomplete" if is_incomplete else found.result,
        headline=f"{first} ({here})" if is_incomplete else first,
        notes=[
            *(_reason_line(found, reason) for reason in batch.reasons if reason.text not in first),
            *_statements(found),
            *images.notes(batch.reasons),
            *privacy_cautions(tally),
            *_cautions(found, is_offline=is_offline),
        ],
        problems=images.problems(names, found.causes, batch.reasons),
        rows=[
            *fault_rows(found.labels, found.card),
            *registration_rows(tally),
            *unconfirmed_network(tally, is_trusted=found.network_trusted),
        ],
        step=remedy(batch.reasons, is_trusted=found.network_trusted) or _step(found, images),
        detail_rows=[
            *_count_rows(found),
            *batch_rows(
                batch,
                set_model_rows(tally),
                is_trusted=found.network_trusted,
                is_from_link=found.network_from_link,
            ),
        ],
        details=[*detail_lines(found, is_proven_in_part=_is_proven_in_part(found)), *_presence_lines(found)],
    )


def _reason_line(found: BatchAudit, reason: Reason) -> str:
    """Word a problem of whole parts, and say how many images it affects unless those are all."""
    count = sum(len(part.records) for part in found.batch.parts if reason in part.claim.reasons)
    share = f" This applies to {count:,} of the batch's {found.registered:,} images."
    return sentence(reason.text) + (share if count < found.registered else "")


def _is_proven_in_part(found: BatchAudit) -> bool:
    return found.folder is not None and found.are_contents_proven and not found.is_exact


def _needs_names(found: BatchAudit, problem: ImageProblem) -> bool:
    """Return False for a problem that all images have, or that the rows on the labels describe."""
    if problem in {ImageProblem.UNVOUCHED, ImageProblem.UNPROVEN}:
        return len(found.problems[problem]) != found.present
    return problem is not ImageProblem.RELABELLED


def _step(found: BatchAudit, images: ImageFindings) -> Step | None:
    is_rearranged = found.problems.keys() <= {ImageProblem.MISSING, ImageProblem.MISPLACED}
    if found.problems and is_rearranged and not (found.causes or found.is_list_removed):
        return _PASS_SUBSET
    return set_step(found, found.result, found.problems.keys(), images.step)


def _statements(found: BatchAudit) -> Iterator[str]:
    """Yield what is proven about the images that are there, and apart from that whether they are all."""
    yield from proof_lines(found, proven=_proven(found))
    if found.folder is None:
        yield _NO_FILES
        return
    yield from _list_lines(found)
    if _is_proven_in_part(found):
        is_short = len(found.why_not_exact or "") <= _REASON_CHARACTERS_MAX
        yield not_exact_line(found.added, found.why_not_exact if is_short else None)
    is_notable = found.excused or found.is_exact or ((found.missing or found.moved) and not found.is_subset)
    if is_notable:
        yield from _presence_lines(found)


def _presence_lines(found: BatchAudit) -> Iterator[str]:
    """Yield whether a folder has all images, and in their places."""
    if found.folder is not None and found.result is not Result.NOT_FOUND:  # otherwise the headline says it
        yield _completeness(found)
    if found.moved:
        yield f"Moved: {counted(found.moved, 'image')} {'has' if found.moved == 1 else 'have'} been renamed or moved."


def _cautions(found: BatchAudit, *, is_offline: bool) -> Iterator[str]:
    if found.is_misnamed:
        yield "Caution: the batch, network or author named in the folder differs from the registration below."
    if found.network_from_link:
        yield FROM_LINK
    if is_offline:
        yield proof_age_line([found.batch], withdrawals_proven=found.withdrawals_proven)
    elif not found.withdrawals_proven:
        yield WITHDRAWALS_UNPROVEN
    yield from cut_off_lines(found.cut_off)
    yield from newer_version_lines(found.newer_version)


def _list_lines(found: BatchAudit) -> Iterator[str]:
    """Yield the lines that report how the folder compares with its author's file list.

    They say what the list confirms, and whether the list itself or the published labels are missing.
    """
    yield from missing_list_lines(found)
    if found.lacks_published_labels:
        yield _NO_LABELS
    if found.attachments is not None and not (found.problems or found.is_subset):
        if found.has_unknown_files:
            yield "The listed files are as the author signed them, but the folder also has hidden files."
        else:
            which = "listed file" if found.not_checked else "file"
            yield f"Unchanged: every {which} has the path and contents that the author signed."
    if found.is_subset and (moved := found.not_at_signed_paths):
        which = (
            "1 file is not at its signed path"
            if moved == 1
            else f"{moved:,} files are not at their signed paths"
        )
        yield f"Caution: {which}. Labels that come from folder names may be wrong."
    if count := found.attachments:
        which = "1 attachment was" if count == 1 else f"{count:,} attachments were"
        content = "it contains" if count == 1 else "they contain"
        yield f"{which} compared by hash alone. Nothing is claimed about what {content}."
    if count := found.shards:
        which = "1 shard has" if count == 1 else f"{count:,} shards have"
        yield f"{which} the contents that the author signed. Only the images inside were checked further."
    if count := found.unregistered_in_shards:
        yield f"Not registered: {counted(count, 'image')} in the shards. Nothing is claimed about what they show."
    if found.not_looked_into:
        yield f"Compared by hash only, without being opened: {names_text(found.not_looked_into)}."


def _images_here(found: BatchAudit) -> int:
    return found.registered - found.excused - found.missing


def _completeness(found: BatchAudit) -> str:
    """Say how many images are there. A folder that lacks any other file is not called complete."""
    here, excused, is_signed = _images_here(found), found.excused, found.withdrawals_proven
    others = (
        f"; the others {'were' if is_signed else 'are reported as'} withdrawn or erased" if excused else ""
    )
    images = f"{images_here(here, found.registered)}{others}"
    if found.attachments is not None and not found.missing and ImageProblem.MISSING in found.problems:
        return f"Incomplete: attachments are missing. {images}."
    if not found.missing and (found.lacks_file_list or found.lacks_published_labels):
        return f"{images}."
    return completeness(present=here, registered=found.registered, excused=excused, is_signed=is_signed)


def _terminal_headline(found: BatchAudit) -> str:
    """Return the summary for people. It differs from `_headline` only if images are missing."""
    here = 0 if found.folder is None else found.present + found.moved
    if not here or not found.missing or found.faults:
        return found.headline
    header = found.batch.provenance.header
    whole = "a batch"
    if len(found.batch.parts) < header.part_count:
        whole = f"part {header.part_index + 1} of {header.part_count} of a batch"
    return (
        f"{here:,} of the {counted(found.registered, 'image')} in {whole}, registered as {found.claimed_as}"
    )


def _proven(found: BatchAudit) -> str | None:
    if not found.are_contents_proven:
        return None
    if found.folder is None:
        return HASHES_PROVEN
    return EXACT if found.is_exact else found_images_proven(found.proven)


def _count_rows(found: BatchAudit) -> Iterator[Row]:
    present = "" if found.folder is None else f"{found.present + found.moved:,} present, "
    excused = f"; {found.excused:,} withdrawn or erased, and absent" if found.excused else ""
    yield "images", f"{found.registered:,} registered, {present}{found.reproduced:,} regenerated{excused}"
    if _is_proven_in_part(found):
        yield "not exact", printable_name(str(found.why_not_exact))
    yield from file_detail_rows(found)
    if found.hidden:
        yield "hidden", names_text(found.hidden)
