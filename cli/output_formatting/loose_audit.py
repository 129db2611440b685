"""Formats the audit of the images of a data set that are in no batch folder, as text and as JSON."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from facechain.cli.common.output import facts
from facechain.consensus.audit.model_terms import registered_terms
from facechain.media.dataset.layout import FETCHED_FILES
from facechain.media.dataset.title import title_of
from facechain.media.files.image_finder import SHOWN_MAX
from facechain.node.client.base.errors import ExitCode

from .audit import ONLY_A_CLAIM, batch_rows, brief_rows
from .data_set_statements import (
    FROM_LINK,
    LIST_REMOVED,
    ONLY_FROM_LINK,
    brief_proof_lines,
    cause_rows,
    completeness,
    fault_rows,
    files_json,
    found_images_proven,
    found_images_proven_briefly,
    label_lines,
    labels_text,
    missing_list_lines,
    names_text,
    not_exact_line,
    proof_age_line,
    proof_lines,
    unchecked_text,
)
from .short_texts import images_text

if TYPE_CHECKING:
    from facechain.node.client.auditing.data_set.results import BatchShare, LooseAudit

_RESULTS = {
    ExitCode.OK: "verified",
    ExitCode.NOT_FOUND: "not-found",
    ExitCode.USAGE: "unreadable",
    ExitCode.WITHDRAWN: "withdrawn",
    ExitCode.UNVOUCHED: "unvouched",
}


def loose_json(found: LooseAudit) -> dict[str, Any]:
    """Return the audit as an object, for the summary that --json prints with --out."""
    return {
        "path": str(found.path),
        "result": _result(found),
        "headline": _headline(found),
        "proven": found.is_proven,
        "exact": False,
        "file_list_erased": found.is_list_erased,
        "lacks_file_list": found.lacks_file_list,
        "network_from_link": any(share.network_from_link for share in found.shares),
        "images": found.images,
        "tried": found.tried,
        "reproduced": found.reproduced,
        "problems": {result: list(names) for result, names in found.failures.items()},
        **files_json(found),
        "batches": [_share_json(share) for share in found.shares],
        "unnamed_batches": found.unnamed_parts,
    }


def _share_json(share: BatchShare) -> dict[str, Any]:
    return {
        "id": share.batch.id.hex(),
        "title": title_of(share.batch.provenance),
        "authors": [key.hex() for key in share.batch.authors],
        "terms": registered_terms(share.batch.provenance),
        "registered": len(share.batch),
        "present": share.present,
        "excused": share.excused,
        "complete": share.is_complete,
        "network_from_link": share.network_from_link,
    }


def loose_lines(found: LooseAudit) -> list[str]:
    """Return the audit as text: the result, what is proven, the bad images, and each batch with its share."""
    if not found.images and found.exit_code is ExitCode.OK:
        others = {"checked": found.not_checked, "compared": found.not_compared}
        where = f"beside the batch folders in {found.path}"
        return [f"Not {what}, {where}: {names_text(names)}." for what, names in others.items() if names]
    lines = [f"{_result(found).upper().replace('-', ' ')}: {_headline(found)}"]
    if found.exit_code is ExitCode.OK and not found.is_proven:
        lines.append(ONLY_A_CLAIM)
    lines += [
        *proof_lines(found, proven=found_images_proven(found) if found.is_proven else None),
        *label_lines(found.labels),
        *missing_list_lines(found),
    ]
    if found.exit_code is ExitCode.UNVOUCHED and not found.network_trusted:
        lines.append("What to do: give the network that you trust with --trust-network")
    counts = ("images", f"{found.images:,} here, {found.reproduced:,} regenerated")
    lines += ["", *facts((*_problem_rows(found), counts, ("labels", labels_text(found.labels))))]
    for share in found.shares:
        rows = batch_rows(share.batch, is_trusted=found.network_trusted, is_from_link=share.network_from_link)
        lines += [
            "",
            _completeness(share),
            *([ONLY_FROM_LINK] if share.network_from_link else []),
            *facts(rows),
        ]
    if found.unnamed_parts:
        lines += ["", _more_batches(found)]
    return lines


def is_plain_success(found: LooseAudit) -> bool:
    """Return whether the audit of loose images found nothing that needs the whole report."""
    return bool(found.images) and found.exit_code is ExitCode.OK and not found.causes


def brief_loose_lines(found: LooseAudit, *, is_offline: bool) -> list[str]:
    """Return the short report on images that passed: what is proven and what is not, their authors and terms."""
    proven = found_images_proven_briefly(found.proven) if found.is_proven else None
    lines = [f"VERIFIED: {_headline(found)}", *brief_proof_lines(found, proven=proven)]
    if found.is_proven:
        lines.append(
            not_exact_line(
                [name for name in (*found.not_checked, *found.not_compared) if name not in FETCHED_FILES]
            )
        )
    lines += missing_list_lines(found)
    only = found.shares[0] if len(found.shares) == 1 else None
    if partial := sum(not share.is_complete for share in found.shares):
        of_several = f"Incomplete: images are missing from {partial:,} of the {len(found.shares):,} batches."
        lines.append(of_several if only is None else _completeness(only))
    if any(share.network_from_link for share in found.shares):
        lines.append(FROM_LINK)
    if is_offline:
        lines.append(proof_age_line((share.batch for share in found.shares), withdrawals_proven=False))
    if found.unnamed_parts:
        lines.append(_more_batches(found))
    provenances = [part.provenance for share in found.shares for part in share.batch.parts]
    batch = None if only is None else only.batch.id
    return [*lines, *facts(brief_rows(provenances, batch=batch, is_trusted=found.network_trusted))]


def _more_batches(found: LooseAudit) -> str:
    return f"The images are from {found.unnamed_parts:,} more batches, which --out names."


def _result(found: LooseAudit) -> str:
    if found.exit_code is ExitCode.UNVOUCHED and "unproven" in found.failures:
        return "cannot-tell"
    is_only_altered = found.failures.keys() <= {"relabelled", "altered", "unproven"}
    return _RESULTS.get(found.exit_code, "altered" if is_only_altered else "failed")


def _headline(found: LooseAudit) -> str:
    faults = [
        f"{images_text(len(names))} {'is' if len(names) == 1 else 'are'} {result.replace('-', ' ')}"
        for result, names in found.failures.items()
        if result not in {"relabelled", "unproven"}
    ]
    if found.labels.problems:
        faults.append("the labels are not the registered ones")
    if found.card.problems:
        faults.append("the card leads to data that was not checked")
    if found.is_list_removed:
        faults.append(LIST_REMOVED)
    if unchecked := found.failures.get("unproven"):
        faults.append(unchecked_text(len(unchecked), found.not_tried))
    if faults:
        return f"in {found.path}, {'; '.join(faults)}"
    claims = dict.fromkeys(part.provenance.claimed_as for share in found.shares for part in share.batch.parts)
    return f"{images_text(found.images)} in {found.path}, registered{' as ' if claims else ''}{' or '.join(claims)}"


def _problem_rows(found: LooseAudit) -> Iterator[tuple[str, object]]:
    for result, names in found.failures.items():
        if result != "relabelled":
            yield (
                result.replace("-", " "),
                names_text(names) + (" (--out lists all)" if len(names) > SHOWN_MAX else ""),
            )
    yield from cause_rows(found.causes)
    yield from fault_rows(found.labels, found.card)


def _completeness(share: BatchShare) -> str:
    batch = share.batch
    if len(batch.parts) < batch.provenance.header.part_count:
        return f"Incomplete: {images_text(share.present)} of one of the batch's {batch.provenance.header.part_count} parts."
    return completeness(present=share.present, registered=len(batch), excused=share.excused, is_signed=False)
