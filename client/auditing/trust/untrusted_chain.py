"""The errors for a chain that the auditor does not trust.

If the auditor cannot confirm a node's chain, another node may be asked.

A proof may also be sound, but come from another network than the one that the user trusts. Anybody can create a
network and make sound proofs on it. The advice therefore never offers the proof's own id as a command to paste.
"""

from typing import TYPE_CHECKING

from facechain.client.base.errors import CheckFailedError, ExitCode
from facechain.consensus.base.steps import Step

if TYPE_CHECKING:
    from facechain.consensus.audit.chain_choice import TrustAnchors
    from facechain.consensus.audit.judgement import OtherNetwork


class NoTrustAnchor(CheckFailedError):
    """Nothing that the user trusts confirms the node's chain."""

    exit_code = ExitCode.UNVOUCHED


class HeaderFromFuture(NoTrustAnchor):
    """Block headers are valid, except that some are dated too far ahead of this machine's clock."""

    code = "time-too-new"


def refuse_conflict(own: TrustAnchors | None) -> None:
    """Raise NoTrustAnchor if the chain of the node that was asked conflicts with the auditor's checkpoint."""
    if own is not None and own.node is not None and (conflict := own.node.conflict) is not None:
        raise NoTrustAnchor(f"the node's chain is not trusted: {conflict.text}", advice=conflict.remedy)


def confirm_network_step() -> Step:
    """Return the advice for a proof from another network."""
    return Step(
        "ask the author to confirm their network's id, and repeat the command with --trust-network and that id"
    )


def other_network_error(name: str, networks: OtherNetwork) -> CheckFailedError:
    """Return the error for the proof that is called `name`."""
    return CheckFailedError(f"{name} {networks.text}", advice=confirm_network_step())
