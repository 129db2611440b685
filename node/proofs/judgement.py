"""What a node says of an image on its own chain: the same judgement that auditors reach from its evidence.

Owns nothing but the way there. The node checked every block of its chain, so its tip vouches.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from ...consensus.audit.evidence import Evidence
from ...consensus.audit.judgement import Judgement, Own, judge
from ...consensus.audit.proofs import Subject
from ...consensus.audit.search import Search
from ..blocks.index import ChainReader, RecordPlace
from .evidence import build_evidence
from .unavailable import EvidenceUnavailable

JUDGED_MAX: Final = 16
"""Registrations of one image that are judged, the oldest first, as an audit does."""


def judge_places(
    chain: ChainReader,
    places: Iterable[RecordPlace],
    subject: Subject,
    *,
    distance: int | None = None,
    change: str = "",
    search: Search | None = None,
) -> tuple[Judgement, tuple[RecordPlace, ...]]:
    """Judge an image by the places of its registrations, the oldest first; return also those that were judged.

    The others lie in bodies that this node no longer keeps. The oldest decides, so without it none is judged.
    ``distance``, ``change`` and ``search`` are as in `consensus.audit.judgement.judge`.
    """
    found: dict[RecordPlace, Evidence] = {}
    for place in islice(places, JUDGED_MAX):
        try:
            found[place] = Evidence.decode(build_evidence(chain, place))
        except EvidenceUnavailable:
            if not found:
                break
    own = Own(block=chain.tip_hash())
    judgement = judge(tuple(found.values()), subject, own, distance=distance, change=change, search=search)
    return judgement, tuple(found)
