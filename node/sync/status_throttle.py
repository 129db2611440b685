"""Limits how often the node sends its peers a `Status` message after its tip changes.

The message is needed because some peers get no announcement of the newest block from this node: those that
sent the block, or got it from another node. They would otherwise not learn that this node has it too.
"""


class StatusThrottle:
    """Decides when to report a changed tip to peers in a new `Status` message."""

    def __init__(self, tip: bytes, least_seconds: float) -> None:
        """Start with `tip`, the hash of the newest block that peers know of.

        Later changes of the tip are reported at most once in `least_seconds`.
        """
        self.reported_tip = tip
        self._least_seconds = least_seconds
        self._next = 0.0

    def is_due(self, tip: bytes, now: float, *, has_left_branch: bool = False) -> bool:
        """Return whether to report `tip` to peers now, and if so record it as reported. `now` is monotonic.

        A node that has left the reported branch says so at once, or its peers would go on counting it there.
        """
        if tip == self.reported_tip or (now < self._next and not has_left_branch):
            return False
        self.reported_tip, self._next = tip, now + self._least_seconds
        return True
