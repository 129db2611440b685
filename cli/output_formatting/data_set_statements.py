"""Words the statements that the audit of a data set makes: what is proven, what was not checked, and what is complete."""

import posixpath
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from facechain.client.auditing.data_set.results import BatchAudit, LooseAudit
from facechain.client.auditing.image.bulk_audit import ImageProblem
from facechain.client.auditing.image.evidence_json import printable_name
from facechain.client.auditing.image.regenerator import NOT_SAMPLED
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.lacking_blocks import REMEDY
from facechain.consensus.base.display import counted, date_text
from facechain.consensus.base.steps import Step
from facechain.media.dataset.layout import FETCHED_FILES, HASHES_FILE, PRODUCED_FILES, PUBLISHED_LABELS_FILE
from facechain.media.files.image_finder import SHOWN_MAX, join_names
from facechain.media.files.listed_paths import OWN_FILES
from facechain.system.files.file_names import SYSTEM_FOLDER_NAMES, is_junk_file

from .answer import ONLY_A_CLAIM, Row, offline_line
from .audit import claims_seed

if TYPE_CHECKING:
    from facechain.client.auditing.data_set.label_comparison import LabelCheck
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.media.dataset.card_check import CardCheck

WITHDRAWALS_UNPROVEN: Final = "The proof does not rule out withdrawals of individual images."

NO_LIST: Final = "Incomplete: the author's file list is missing, so paths and attachments were not compared."
LIST_ERASED: Final = (
    "The proof shows that the file list was erased, so paths and attachments were not compared."
)
RESTORE_THE_LIST: Final = Step("fetch the batch into a new folder. To check only the images, pass --subset")

_NAMES_CHARACTERS_MAX: Final = 50
_NAMED_OF_A_KIND_MAX: Final = 2
_OWN_NAMES: Final = frozenset({*FETCHED_FILES, *OWN_FILES, PUBLISHED_LABELS_FILE, HASHES_FILE})
_SAME_PIXELS: Final = "this machine generated the same pixels from the registered seed"
EXACT: Final = f"Proven: no image in this folder is a photograph. It contains only what `fetch` writes, and for every image {_SAME_PIXELS}."
HASHES_PROVEN: Final = f"Proven: for every registered pixel hash, {_SAME_PIXELS}."


def found_images_proven(count: int) -> str:
    """Say what is proven about a data set that is not exact."""
    which = "the image that was found" if count == 1 else f"the {count:,} images that were found"
    return f"Proven: for {which}, this machine generated the same pixels."


def _has_only_routine_limits(found: BatchAudit | LooseAudit) -> bool:
    """Return whether images were not generated again only because their registrations have no seed."""
    failures = found.problems if isinstance(found, BatchAudit) else found.failures
    if found.tried or ImageProblem.UNPROVEN in failures:
        return False
    return not any(claims_seed(part.provenance) for part in found.registrations.parts)


def _not_tried_lines(found: BatchAudit | LooseAudit) -> Iterator[str]:
    for why in sorted(found.not_tried):
        if why == NOT_SAMPLED.text:
            yield f"Not proven: only a random sample of {counted(found.tried, 'image')} was regenerated. Pass --regenerate to check them all."
        else:
            yield f"Not proven: {why}."


def _limit_lines(found: BatchAudit | LooseAudit) -> Iterator[str]:
    if not _has_only_routine_limits(found):
        yield from _not_tried_lines(found)
    for what in sorted(set(found.further_data.values()))[:SHOWN_MAX]:
        names = [name for name, data in found.further_data.items() if data == what]
        yield f"Not proven: {names_text(names)} also {'contains' if len(names) == 1 else 'contain'} {what}."
    if found.reproduced > found.proven and not found.further_data:
        yield f"Regenerated: the registered model reproduces {counted(found.reproduced, 'image')} in this data set."
        yield "A match with this generator does not rule out a photograph, because a generator can memorise one."
    if found.card is not None and found.card.changed_terms is not None:
        yield f"Caution: {found.card.changed_terms}."


def proof_lines(found: BatchAudit | LooseAudit, *, proven: str | None) -> Iterator[str]:
    """Yield what is proven and what is not, a line for each. `proven` is the sentence on the images, if all are."""
    if proven or not found.exit_code:
        yield proven or ONLY_A_CLAIM
    yield from _limit_lines(found)
    files = found.not_checked
    labels = () if found.labels is None else found.labels.not_checked
    parts = [_few_names(_by_kind(files), "file")] if files else []
    if labels:
        named = len(labels) == 1 and not files
        parts.append(f"the label {names_text(labels)}" if named else counted(len(labels), "label"))
    if parts:
        yield f"Not checked: {', and '.join(parts)}."
    tables = () if found.labels is None else found.labels.not_compared
    further = found.not_compared if proven else filter(_is_worth_naming, found.not_compared)
    # `tables` also names single columns, which must not be counted as files.
    other_files = _by_kind([name for name in further if name not in files and name not in tables])
    if names := [*(name for name in tables if name not in files), *other_files]:
        yield f"Not compared: {_few_names(names)}."


def _is_worth_naming(name: str) -> bool:
    """Return False for facechain's own files and for clutter that an operating system leaves behind."""
    file = posixpath.basename(name)
    is_own = name in PRODUCED_FILES or file in _OWN_NAMES or file.endswith(".fcproof")
    return not is_own and (not is_junk_file(file) or file.lower() in SYSTEM_FOLDER_NAMES)


def _by_kind(names: Sequence[str]) -> list[str]:
    """Shorten a list of file names by counting those with a frequent suffix, as in `1,000 .cls files`.

    The counts come first, in descending order, followed by the remaining names.
    """
    kinds: dict[str, list[str]] = {}
    for name in filter(_is_worth_naming, names):
        kinds.setdefault(posixpath.splitext(name)[1].lower(), []).append(name)
    large = {suffix: files for suffix, files in kinds.items() if suffix and len(files) > _NAMED_OF_A_KIND_MAX}
    largest = sorted(large, key=lambda suffix: -len(large[suffix]))
    grouped = {name for files in large.values() for name in files}
    others = (name for name in names if name not in grouped)
    return [*(f"{len(large[suffix]):,} {suffix} files" for suffix in largest), *others]


def missing_list_lines(found: BatchAudit | LooseAudit) -> Iterator[str]:
    """Yield a line if the data set lacks its author's file list."""
    if found.lacks_file_list:
        yield LIST_ERASED if found.is_list_erased else NO_LIST


def not_exact_line(added: Sequence[str], why: str | None = None) -> str:
    """Return one line that says why a data set is not exact.

    If there are `added` files, which facechain did not write, the line names them instead of `why`.
    """
    if added:
        return f"Not exact: the folder also contains {_few_names(added)}."
    return (
        f"Not exact: {printable_name(why or 'only the images are proven, and other programs may read more')}."
    )


def proof_age_line(batches: Iterable[RegisteredBatch], *, withdrawals_proven: bool) -> str:
    """Say of which date the proof files of `batches` are, and which withdrawals they cannot show."""
    as_of_ms = min((part.claim.as_of_ms for batch in batches for part in batch.parts), default=None)
    if as_of_ms is not None and withdrawals_proven:
        return offline_line(as_of_ms)
    start = "The proof" if as_of_ms is None else f"The proof is as of {date_text(as_of_ms)}. It"
    return f"{start} does not cover later withdrawals, or those of individual images."


def _few_names(names: Sequence[str], noun: str | None = None) -> str:
    """Join as many names as fit into a line, and count the others."""
    count = 1
    while count < min(len(names), SHOWN_MAX) and len(", ".join(names[: count + 1])) <= _NAMES_CHARACTERS_MAX:
        count += 1
    rest = len(names) - count
    more = f"{rest:,} more" if noun is None else counted(rest, f"more {noun}")
    return names_text(names[:count]) + (f" and {more}" if rest else "")


def detail_lines(found: BatchAudit | LooseAudit, *, is_proven_in_part: bool) -> Iterator[str]:
    """Yield the statements of `--verbose`. `is_proven_in_part` means that the images are proven, but not the whole."""
    yield from _not_tried_lines(found)
    labels = found.labels
    if labels is not None and labels.checked and not labels.problems:
        others = (*labels.not_checked, *labels.not_compared)
        limit = f", as far as they were checked. That leaves out {names_text(others)}" if others else ""
        yield f"The images have their registered labels{limit}."
        if labels.tables:
            yield f"The labels in {names_text(labels.tables)} were compared."
    if is_proven_in_part:
        yield "Only the images are proven; other programs may read more data from these files."


def images_here(present: int, registered: int) -> str:
    """Say how many of a batch's images a data set has."""
    return f"{present:,} of the {registered:,} registered images {'is' if present == 1 else 'are'} here"


def completeness(*, present: int, registered: int, excused: int, is_signed: bool) -> str:
    """Say whether a batch is complete. `is_signed` means that signed statements excuse the `excused` images."""
    here = images_here(present, registered)
    if present + excused < registered:
        return f"Incomplete: {here}."
    if not excused:
        return "Complete: every registered image is here."
    if is_signed:
        return f"Complete: {here}, and the others were withdrawn or erased."
    return f"Not known to be complete: {here}. The list that reports the others as withdrawn or erased is not signed."


def set_step(
    found: BatchAudit | LooseAudit, result: str, problems: Collection[str], remedy: Step | None
) -> Step | None:
    """Return the next step after a set's `result`. `remedy` is that of an image that did not pass, if there is one."""
    if not found.exit_code:
        return None
    if found.is_list_removed:
        return RESTORE_THE_LIST
    if ImageProblem.NOT_REPRODUCED in problems:
        return Step("do not treat these images as synthetic, and tell the network's operator")
    if remedy is not None:
        return remedy
    if result in {Result.WITHDRAWN, Result.DISPUTED}:
        return Step(f"stop using the {result} images, and ask their author for replacements")
    if result == Result.CANNOT_TELL:
        return _step_to_certainty(found, problems)
    originals = Step(
        "ask the author for the original files, or fetch them into a new folder, and check those"
    )
    if ImageProblem.FOREIGN in problems or Result.NOT_FOUND in problems:
        return Step(
            "move any previews or charts out of the data set. If it contains scaled or edited copies, ",
            originals,
        )
    return originals


def _step_to_certainty(found: BatchAudit | LooseAudit, problems: Collection[str]) -> Step:
    if found.labels is not None and found.labels.undecodable:
        return Step("save the table as UTF-8 ('CSV UTF-8' in Excel), and check again")
    if found.lacks_blocks and not problems:
        return Step(REMEDY)
    return Step("do not treat these images as proven until they can be regenerated")


def fault_rows(labels: LabelCheck | None, card: CardCheck | None) -> Iterator[Row]:
    """Yield a row for each fault of the tables and the card."""
    for text in () if labels is None else labels.problems[:SHOWN_MAX]:
        yield "changed labels", printable_name(text)
    for text in () if labels is None else list(labels.undecodable.values())[:SHOWN_MAX]:
        yield "table", printable_name(text)
    for text in () if card is None else card.problems[:SHOWN_MAX]:
        yield "changed card", printable_name(text)


def file_detail_rows(found: BatchAudit | LooseAudit) -> Iterator[Row]:
    """Yield the rows of `--verbose` on labels and further files."""
    if found.labels is not None and found.labels.is_missing:
        yield "labels", "missing; `facechain fetch` writes the labels that can be derived from the chain"
    elif found.labels is not None:
        yield "labels", _labels_text(found.labels)
    for label, names in (("not checked", found.not_checked), ("not compared", found.not_compared)):
        if names:
            yield label, names_text(names)


def _labels_text(labels: LabelCheck) -> str:
    """Say which columns and tables were compared, and which were not."""
    columns = {
        "checked": labels.checked,
        "not checked": labels.not_checked,
        "not compared": labels.not_compared,
    }
    return (
        "; ".join(f"{state}: {names_text(names)}" for state, names in columns.items() if names)
        or "not checked"
    )


def names_text(names: Sequence[str]) -> str:
    """Join the names of files for a line of text."""
    return printable_name(join_names(names))
