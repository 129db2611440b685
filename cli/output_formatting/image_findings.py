"""Collects what the audits of a set's images have found, so that the set's answer hides no caution of any image."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from facechain.client.auditing.data_set.results import severity_of
from facechain.consensus.audit.revocation import Cause, Reason

from .answer import remedy
from .audit import terminal_headline
from .short_texts import remark_lines

if TYPE_CHECKING:
    from facechain.client.auditing.image.audit import Audit
    from facechain.client.auditing.image.bulk_audit import Audited
    from facechain.consensus.base.steps import Step


class ImageFindings:
    """The findings on the images of one folder, archive or batch, whose names begin with `prefix`."""

    def __init__(self, prefix: str = "") -> None:
        self.may_be_withdrawn = False
        """Whether the node did not prove of some verified image that it has no withdrawal."""
        self.is_from_link = False
        self._steps: set[tuple[int, Step]] = set()
        self._prefix = prefix
        self._reasons: dict[str, str] = {}
        self._remarks: Counter[str] = Counter()

    def add(self, item: Audited) -> None:
        """Take the result for one image."""
        audit = item.audit
        if audit is None or audit.judgement is None:
            return
        provenance, reasons = audit.provenance, audit.judgement.reasons
        if provenance is not None and not item.exit_code:
            self.may_be_withdrawn |= provenance.attested_keys is None
        self.is_from_link |= item.network_from_link
        if not item.exit_code:
            self._remarks.update(_remarks(audit, reasons))
            return
        if step := remedy(reasons, is_trusted=audit.network_trusted):
            self._steps.add((severity_of(item.exit_code), step))
        told = (reason.text for reason in reasons if reason.cause is not Cause.FOLDER_DIFFERS)
        self._reasons[item.name.removeprefix(self._prefix)] = (
            terminal_headline(audit) if audit.is_copy else "; ".join(told)
        )

    @property
    def step(self) -> Step | None:
        """The remedy for the most serious failure that has one."""
        return max(self._steps)[1] if self._steps else None

    def notes(self, said: Sequence[Reason] = ()) -> Iterator[str]:
        """Return the remarks on images that passed, apart from those that were `said` about their whole batch."""
        texts = {reason.text for reason in said}
        return remark_lines(
            Counter({text: count for text, count in self._remarks.items() if text not in texts})
        )

    def problems(
        self, names: Mapping[str, Sequence[str]], causes: Mapping[str, str], said: Sequence[Reason] = ()
    ) -> dict[tuple[str, str], list[str]]:
        """Group the `names` of files by their problem and its cause. The other files with `causes` follow."""
        texts = {reason.text for reason in said}
        groups: dict[tuple[str, str], list[str]] = {}
        for problem, files in names.items():
            stated = ((self._reasons.get(name) or causes.get(name, ""), name) for name in files)
            for cause, name in sorted(stated, key=lambda pair: pair[0]):
                groups.setdefault((problem, "" if cause in texts else cause), []).append(name)
        named = {name for files in names.values() for name in files}
        for name, cause in causes.items():
            if name not in named:
                groups.setdefault(("cause", cause), []).append(name)
        return groups


def _remarks(audit: Audit, reasons: Sequence[Reason]) -> Iterator[str]:
    yield from (reason.text for reason in reasons)
    if audit.primary is not None and audit.primary.verdict.is_recoded:
        yield "same pixels, but the file was re-encoded"
    if audit.erased_by is not None:
        yield "the file was erased from the nodes, which does not withdraw its registration"
