"""Sums up the verified files of a plain folder, with the same caveats and terms that each would get alone."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from facechain.cli.common.output import facts

from .audit import ONLY_A_CLAIM, brief_rows, headline, plain_headline, reproduction_note
from .data_set_statements import FROM_LINK
from .short_texts import images_text

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.node.client.auditing.image.audit import Audit

_MAY_BE_WITHDRAWN: Final = "The node showed no withdrawal, but did not prove that the images have none."


class VerifiedFiles:
    """Counts files by their headlines. A caveat that applies to one of them is shown for all."""

    def __init__(self) -> None:
        self._headlines: Counter[str] = Counter()
        self._provenances: dict[bytes, Provenance] = {}
        """The provenance of one file of each batch. Batches of one author and model can differ in their terms."""
        self._caveats = dict.fromkeys((ONLY_A_CLAIM, _MAY_BE_WITHDRAWN, FROM_LINK), False)
        self._is_trusted = True

    def __bool__(self) -> bool:
        return bool(self._headlines)

    def add(self, audit: Audit, provenance: Provenance, *, is_from_link: bool) -> None:
        """Count a verified file, given the provenance of its registration."""
        found = audit.reproduction
        self._headlines[plain_headline(headline(audit)) + reproduction_note(found)] += 1
        self._provenances[provenance.batch] = provenance
        self._caveats[ONLY_A_CLAIM] |= found is None or not found.is_proven
        self._caveats[_MAY_BE_WITHDRAWN] |= provenance.attested_keys is None
        self._caveats[FROM_LINK] |= is_from_link
        self._is_trusted &= audit.network_trusted

    def lines(self) -> list[str]:
        """Return a line for each headline, the caveats, the authors and the terms."""
        return [
            *(f"VERIFIED  {images_text(count)}  {text}" for text, count in self._headlines.items()),
            *(caveat for caveat, applies in self._caveats.items() if applies),
            *facts(brief_rows(list(self._provenances.values()), batch=None, is_trusted=self._is_trusted)),
        ]
