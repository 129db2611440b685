"""Limits how many inbound sockets can be in the handshake at once, so that idle ones cannot lock peers out.

Sockets are grouped by the address range that they come from, such as an IPv4 /16. One range may use only some
of the slots. When all slots are taken, a newcomer from a range with few sockets replaces the oldest socket of
the range with the most.
"""

from collections import Counter

from .address_groups import network_group


class PendingSockets:
    """Limits how many inbound sockets can be in the handshake at once, in total and per address range.

    Each admitted socket gets a ticket number, with which the caller later frees its slot.
    """

    def __init__(self, *, total: int, per_source: int) -> None:
        """Allow at most `total` sockets in the handshake, and `per_source` from one address range (such as a /16)."""
        self._total = total
        self._per_source = per_source
        self._groups: dict[int, str] = {}
        self._next = 0

    def __len__(self) -> int:
        return len(self._groups)

    def admit(self, host: str) -> tuple[int | None, int | None]:
        """Request a handshake slot for a new socket from `host`, and return (ticket, evicted).

        `ticket` is the number that identifies the new slot, or None if the socket is refused. `evicted` is
        the ticket of a socket that the caller must close to make space, or None.
        """
        group = network_group(host)
        counts = Counter(self._groups.values())
        if counts[group] >= self._per_source:
            return None, None
        victim = None
        if len(self._groups) >= self._total:
            crowd, size = max(counts.items(), key=lambda item: item[1], default=("", 0))
            if size <= counts[group] + 1:
                return None, None
            victim = next(ticket for ticket, owner in self._groups.items() if owner == crowd)
            del self._groups[victim]
        self._next += 1
        self._groups[self._next] = group
        return self._next, victim

    def release(self, ticket: int) -> None:
        """Free a socket's slot. Does nothing if the socket was already evicted."""
        self._groups.pop(ticket, None)
