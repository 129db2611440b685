"""Lets a node audit an image itself, with the same code that auditors run on the node's proof files.

An auditor needs a trusted block to verify proofs against. The node uses its own tip, because it has validated
its whole chain.
"""

from collections.abc import Iterable
from itertools import islice
from typing import Final

from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import Judgement, TrustAnchors, judge
from facechain.consensus.audit.not_found_reliability import Search
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.node.index.chain_index import ChainReader, RecordPlace

from .errors import EvidenceUnavailable
from .evidence_collector import build_evidence

JUDGED_MAX: Final = 16
"""If an image was registered many times, an audit evaluates only this many of the registrations, the oldest."""


def judge_places(
    chain: ChainReader,
    places: Iterable[RecordPlace],
    subject: Subject,
    *,
    search: Search | None = None,
) -> tuple[Judgement, tuple[RecordPlace, ...]]:
    """Audit an image against this node's chain. Return the result and the registrations that were evaluated.

    `places` are the positions of the image's registrations, oldest first. The oldest decides the result, so
    if this node has pruned it, none is evaluated. Any later one that was pruned is just skipped.
    `search` says how up to date this node is.
    """
    found: dict[RecordPlace, Evidence] = {}
    for place in islice(places, JUDGED_MAX):
        try:
            found[place] = Evidence.decode(build_evidence(chain, place))
        except EvidenceUnavailable:
            if not found:
                break
    own = TrustAnchors(block=chain.tip_hash())
    judgement = judge(tuple(found.values()), subject, own, search=search)
    return judgement, tuple(found)
