"""Collects what the audits of a set's images have found, so that the set's answer hides no caution of any image."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from facechain.consensus.audit.revocation import Cause, Reason

from .answer import remedy
from .audit import terminal_headline
from .short_texts import remark_lines

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.consensus.base.steps import Step
    from facechain.node.client.auditing.image.audit import Audit
    from facechain.node.client.auditing.image.bulk_audit import Audited


class ImageFindings:
    """The findings on the images of one folder, archive or batch, whose names begin with `prefix`."""

    def __init__(self, prefix: str = "") -> None:
        self.provenances: dict[bytes, Provenance] = {}
        """The provenance of one image of each batch. Batches of one author and model can differ in their terms."""
        self.may_be_withdrawn = False
        """Whether the node did not prove of some verified image that it has no withdrawal."""
        self.is_from_link = False
        self.step: Step | None = None
        """The remedy for the first image that did not pass and has one."""
        self._prefix = prefix
        self._reasons: dict[str, str] = {}
        self._remarks: Counter[str] = Counter()

    def add(self, item: Audited) -> None:
        """Take the result for one image."""
        audit = item.audit
        if audit is None or audit.judgement is None:
            return
        claim, reasons = audit.primary, audit.judgement.reasons
        is_copy = audit.lookup is not None and audit.lookup.match is not None
        if claim is not None and claim.story is not None and not is_copy:
            self.provenances.setdefault(claim.story.batch, claim.story)
            self.may_be_withdrawn |= not item.exit_code and claim.story.attested_keys is None
        self.is_from_link |= item.network_from_link
        if not item.exit_code:
            self._remarks.update(_remarks(audit, reasons))
            return
        self.step = self.step or remedy(reasons, is_trusted=audit.network_trusted)
        told = (reason.text for reason in reasons if reason.cause is not Cause.FOLDER_DIFFERS)
        self._reasons[item.name.removeprefix(self._prefix)] = (
            terminal_headline(audit) if is_copy else "; ".join(told)
        )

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
            for name in files:
                cause = self._reasons.get(name) or causes.get(name, "")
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
