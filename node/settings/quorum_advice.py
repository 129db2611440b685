"""Advises on a quorum that is no majority or has yet to vote, for the role commands and for `facechain doctor`."""

from __future__ import annotations

from facechain.consensus.upgrade import has_v2_rules

from .network_presets import RECOMMENDED_VERSION


def describe_not_final(height: int) -> tuple[str, str]:
    """Return the warning and the advice for the revocation of a stolen key in a block that is not final."""
    return (
        f"the revocation in block {height} is not final, so a longer branch could still undo it",
        f"each administrator of a quorum runs, with their --key: facechain checkpoint create {height} --wait 1",
    )


def minority_warning(quorum: int, administrators: int, version: int) -> tuple[str, str] | None:
    """Return a warning and a remedy if the quorum is not a majority, and otherwise None.

    `version` is the protocol version in force.
    """
    majority = administrators // 2 + 1
    if quorum >= majority:
        return None
    risk = f"{quorum} of {administrators} is no majority, so administrators who lose contact can make conflicting blocks final"
    remedy = f"run `facechain role quorum {majority} --key ADMIN --wait 1`"
    if not has_v2_rules(version):
        upgrade = f"facechain network upgrade propose --version {RECOMMENDED_VERSION} --height HEIGHT"
        remedy = f"leave protocol version 1 with `{upgrade}`, and then {remedy}"
    if majority == administrators:
        remedy += "; add a third administrator too, or one lost key ends all grants and checkpoints"
    return risk, remedy
