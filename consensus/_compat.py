"""Keeps definitions from earlier releases that facechain itself no longer uses.

Programs can still import them by their old paths, which are listed in `facechain.moves`.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.chain_choice import Anchored, TrustAnchorKind, TrustAnchors
from facechain.consensus.audit.checkpoint_chain import MissingLinks, SeenLink
from facechain.consensus.audit.light_client import LightClient
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.params import read_known_genesis

if TYPE_CHECKING:
    from facechain.consensus.audit.combine_registrations import (
        AuthoredRegistration,
        Result,
    )

SUFFIX: Final = ".fcproof"
IMAGE_WITHDRAWAL_CAUSES: Final = frozenset({Cause.IMAGE_WITHDRAWN, Cause.BATCH_WITHDRAWN})
"""Causes that mean the image itself was withdrawn, as opposed to its model or training data."""


def common_result(registrations: Sequence[AuthoredRegistration]) -> Result:
    """Return the overall result for an image's registrations on a trusted chain, given oldest first."""
    from facechain.consensus.audit.combine_registrations import deciding_registration, result_of

    return result_of(deciding_registration(registrations).reasons)


def covering_trust_anchor(
    evidence: Anchored, own: TrustAnchors, headers: LightClient | None
) -> TrustAnchorKind | None:
    """Return how the auditor knows that a valid proof comes from the real chain, or None if it cannot know.

    `own` is what the auditor already trusts: a block hash, block headers or a network id. `headers` is the
    light client whose verified headers the proof was checked against. It must be None if no such check was
    made.
    """
    if own.block == evidence.anchor.hash:
        return TrustAnchorKind.BLOCK
    if headers is not None:
        return TrustAnchorKind.HEADERS
    return TrustAnchorKind.LINKS if has_trusted_checkpoints(evidence, own) else None


def has_trusted_checkpoints(evidence: Anchored, own: TrustAnchors) -> bool:
    """Return whether a valid proof's newest block was signed as final by administrators that the auditor trusts.

    `own` is what the auditor already trusts. The result is False unless it has a network id. If it also has a
    checkpoint from an earlier audit, the proof's checkpoints must continue from that one.
    """
    if not evidence.links or own.network_id is None:
        return False
    try:
        if own.seen is not None:
            newest_link(evidence, own)
    except MissingLinks:
        return False
    return True


def newest_link(evidence: Anchored, own: TrustAnchors) -> SeenLink:
    """Return the newest checkpoint that the auditor can trust after seeing the proof `evidence`.

    The proof must include checkpoints (`evidence.links`). Raises ProofError if they do not continue from
    `own.seen`, the checkpoint that the auditor verified before.
    """
    genesis = read_known_genesis(evidence.genesis)
    if own.seen is None:
        return SeenLink.of(genesis, evidence.links[-1])
    return own.seen.accept(genesis, evidence.links)


KEY_DIGITS: Final = 16
NAMED_DIGITS: Final = 16


def format_iso_time(time_ms: int) -> str:
    """Format a Unix time as ISO 8601 in UTC, or as milliseconds if it is out of the calendar's range."""
    try:
        return datetime.fromtimestamp(time_ms / 1_000, tz=UTC).isoformat(timespec="seconds")
    except (OverflowError, ValueError, OSError):
        return f"{time_ms} ms"
