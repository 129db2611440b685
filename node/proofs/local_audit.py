"""Computes a node's own audit result for an image, with the same code that auditors run on its evidence.

The node has validated its whole chain, so its tip serves as the trust anchor.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from ...consensus.audit.evidence_verification import Subject
from ...consensus.audit.judgement import Judgement, TrustAnchors, judge
from ...consensus.audit.proof_file_format import Evidence
from ...consensus.audit.search_coverage import Search
from ..index.chain_index import ChainReader, RecordPlace
from .errors import EvidenceUnavailable
from .evidence_collector import build_evidence

JUDGED_MAX: Final = 16
"""Maximum number of registrations of one image that are evaluated, oldest first, as in an audit."""


def judge_places(
    chain: ChainReader,
    places: Iterable[RecordPlace],
    subject: Subject,
    *,
    distance: int | None = None,
    change: str = "",
    search: Search | None = None,
) -> tuple[Judgement, tuple[RecordPlace, ...]]:
    """Audit an image against this node's chain. `places` are the image's registrations, oldest first.

    Returns the result and the registrations that were evaluated. Pruned ones are skipped. The oldest decides
    the result, so if that is pruned, none is evaluated. `distance`, `change` and `search` are passed on to
    `consensus.audit.judgement.judge`.
    """
    found: dict[RecordPlace, Evidence] = {}
    for place in islice(places, JUDGED_MAX):
        try:
            found[place] = Evidence.decode(build_evidence(chain, place))
        except EvidenceUnavailable:
            if not found:
                break
    own = TrustAnchors(block=chain.tip_hash())
    judgement = judge(tuple(found.values()), subject, own, distance=distance, change=change, search=search)
    return judgement, tuple(found)
