"""The errors for a node whose chain the auditor cannot confirm. Another node may then be asked."""

from typing import TYPE_CHECKING

from facechain.client.base.errors import CheckFailedError, ExitCode

if TYPE_CHECKING:
    from facechain.consensus.audit.chain_choice import TrustAnchors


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
