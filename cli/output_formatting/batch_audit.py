"""Formats the audit of a whole batch as text and as JSON."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from ...consensus.audit.combine_registrations import Result
from ...consensus.audit.model_terms import registered_terms
from ...media.dataset.table import METADATA_FILE
from ...media.files.image_finder import SHOWN_MAX, join_names
from ...media.verdict.sentence_formatting import sentence
from ...node.client.auditing.batch_result import BatchAudit, ImageProblem
from ...node.client.auditing.regenerator import NOT_SAMPLED
from ..common.output import facts
from .audit import ONLY_A_CLAIM, batch_rows, remedy_lines
from .bulk_audit_lines import printable_name


def batch_json(found: BatchAudit) -> dict[str, Any]:
    """Return the audit of a batch as an object, for the summary that --json prints with --out."""
    provenance, labels = found.batch.provenance, found.labels
    return {
        "id": found.batch.id.hex(),
        "result": found.result.value,
        "headline": _headline(found),
        "proven": found.is_proven,
        "authors": [key.hex() for key in found.batch.authors],
        "model": None if provenance.model is None else provenance.model.stage.name,
        "terms": registered_terms(provenance),
        "registered": found.registered,
        "present": None if found.folder is None else found.present,
        "excused": found.excused,
        "tried": found.tried,
        "reproduced": found.reproduced,
        "problems": {problem.value: list(names) for problem, names in found.problems.items()},
        "labels": None
        if labels is None
        else {
            "checked": labels.checked,
            "not_checked": labels.not_checked,
            "problems": labels.problems,
            "missing": labels.is_missing,
        },
        "left_out": {"charts": found.charts, "hidden": found.hidden},
        "misnamed": found.is_misnamed,
        "withdrawals_proven": found.withdrawals_proven,
    }


def batch_lines(found: BatchAudit) -> list[str]:
    """Return the audit of a batch as text: the result, what is proven, the bad images, and the registration."""
    first = f"{found.result.value.upper().replace('-', ' ')}: {_headline(found)}"
    lines = [first, *_proof_lines(found)]
    lines += [sentence(reason.text) for reason in found.batch.reasons if reason.text not in first]
    if found.is_misnamed:
        lines.append(
            "Caution: the folder names another batch, network or author than the registered ones below."
        )
    lines += remedy_lines(found.batch.reasons, is_trusted=found.network_trusted)
    if problems := list(_problem_rows(found)):
        lines += ["", *facts(problems)]
    registration = batch_rows(found.batch, is_trusted=found.network_trusted)
    lines += ["", *facts((*_count_rows(found), *registration))]
    if not found.withdrawals_proven:
        lines += ["", "Withdrawals of single images rest on the node's word."]
    return lines


def _headline(found: BatchAudit) -> str:
    counts = {problem: len(names) for problem, names in found.problems.items()}
    faults = []
    if count := counts.pop(ImageProblem.NOT_REPRODUCED, 0):
        faults.append(f"the registered model does not give {_images(count)} of this batch")
    if count := counts.pop(ImageProblem.UNPROVEN, 0):
        faults.append(f"{_images(count)} could not be generated again")
    if found.labels is not None and found.labels.problems:
        counts.pop(ImageProblem.RELABELLED, 0)
        faults.append("the labels are not the registered ones")
    is_unvouched = counts.pop(ImageProblem.UNVOUCHED, 0) or found.batch.result is Result.UNVOUCHED
    faults += (f"{_images(count)} {'is' if count == 1 else 'are'} {kind}" for kind, count in counts.items())
    if found.labels is not None and found.labels.is_missing:
        faults.append(f"the table of labels, {METADATA_FILE}, is missing")
    if is_unvouched:
        faults.append("you have no trust anchor for this chain")
    if faults or found.result is not Result.VERIFIED:
        return "; ".join(faults) or f"the batch is {found.result.value}"
    header = found.batch.provenance.header
    what = "a batch of"
    if len(found.batch.parts) < header.part_count:
        what = f"part {header.part_index + 1} of {header.part_count} of a batch, with"
    claims = dict.fromkeys(part.provenance.claimed_as for part in found.batch.parts)
    return f"{what} {_images(found.registered)}, registered as {' or '.join(claims)}"


def _proof_lines(found: BatchAudit) -> Iterator[str]:
    if found.is_proven:
        which = (
            "every registered pixel hash"
            if found.folder is None
            else "every image of the batch in this folder"
        )
        yield f"Proven: for {which}, this machine generated the same pixels from the registered seed, so they are no photograph."
    elif found.result is Result.VERIFIED:
        yield ONLY_A_CLAIM
    for why in found.not_tried:
        if why == NOT_SAMPLED.text:
            yield f"Not proven: only a random sample of {_images(found.tried)} was generated again. --regenerate checks all."
        else:
            yield f"Not proven: {why}."
    if found.reproduced > found.proven:
        yield "A match with this generator does not rule out a photograph, because a generator can store one."
    if found.folder is None:
        yield "The files were not compared. For that, audit the batch's folder, which `facechain fetch` downloads."


def _problem_rows(found: BatchAudit) -> Iterator[tuple[str, object]]:
    for problem, names in found.problems.items():
        is_said = problem in {ImageProblem.UNVOUCHED, ImageProblem.UNPROVEN} and len(names) == found.present
        if not is_said and problem is not ImageProblem.RELABELLED:
            rest = " (--out lists all)" if len(names) > SHOWN_MAX else ""
            yield problem.value.replace("-", " "), printable_name(join_names(names)) + rest
    for text in () if found.labels is None else found.labels.problems[:SHOWN_MAX]:
        yield "changed labels", printable_name(text)


def _count_rows(found: BatchAudit) -> Iterator[tuple[str, object]]:
    present = "" if found.folder is None else f"{found.present:,} present, "
    excused = f"; {found.excused:,} withdrawn or erased, and absent" if found.excused else ""
    yield "images", f"{found.registered:,} registered, {present}{found.reproduced:,} reproduced{excused}"
    if found.labels is not None and found.labels.is_missing:
        yield "labels", "missing; `facechain fetch` writes those that follow from the chain"
    elif found.labels is not None:
        columns = {"checked": found.labels.checked, "not checked": found.labels.not_checked}
        said = "; ".join(f"{state}: {join_names(names)}" for state, names in columns.items() if names)
        yield "labels", printable_name(said) or "not checked"
    if found.folder is not None:
        hidden = f", and the hidden {printable_name(join_names(found.hidden))}" if found.hidden else ""
        charts = f"the charts {join_names(found.charts)}; " if found.charts else ""
        yield "left out", f"{charts}the card and other files that are no images{hidden}"


def _images(count: int) -> str:
    return f"{count:,} image{'' if count == 1 else 's'}"
