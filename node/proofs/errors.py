"""Defines the error for a proof that needs data which this node does not store."""

from facechain.consensus.base.exit_codes import CodedError


class EvidenceUnavailable(CodedError):
    """This node lacks data that a proof needs, usually because it was pruned."""

    code = "evidence-unavailable"

    def __init__(self, what: str) -> None:
        super().__init__(what)
        self.what = what

    def __str__(self) -> str:
        return f"this node does not have {self.what}; ask a node that keeps all block bodies"
