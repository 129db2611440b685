"""Somebody with the stolen key of an administrator, who runs from its revocation to one new key after another."""

from typing import TYPE_CHECKING, Final

from facechain.consensus.base.signing import LedgerKey
from support.chain import seed
from support.statements import rotation

if TYPE_CHECKING:
    from .nodes import SimNode
    from .world import World

RUNS_SECONDS: Final = 2.0
"""Mean time between two looks at the chain: no approval comes in between by chance."""


class Thief:
    """Rotates the key as soon as the last rotation counts."""

    def __init__(self, world: World, key: LedgerKey) -> None:
        """`key` is the stolen one."""
        self._world = world
        self._keys = [key]
        self._tip = b""
        """The last one on which it rotated."""

    @property
    def rotations(self) -> int:
        """How often it was tried."""
        return len(self._keys) - 1

    def act(self) -> None:
        """Hand the role over to a new key, by way of any node."""
        running = self._world.running
        if not running:
            return
        node = self._world.events.random.choice(running)
        held = self.held_on(node)
        if not held or node.tip == self._tip:
            return
        key, self._tip = held[-1], node.tip
        new = LedgerKey.from_seed(seed(f"thief {len(self._keys)}"))
        payload = rotation(key, new, self._world.genesis.network_id)
        self._keys.append(new)
        self._world.events.note("rotate", node.name, key.public.hex()[:16], new.public.hex()[:16])
        statement = self._world.register.sign(key, node.next_sequence(key.public), payload)
        node.submit(statement, lambda _answer: None)

    def held_on(self, node: SimNode) -> list[LedgerKey]:
        """Return the thief's keys that are administrators on a node's chain, the newest last."""
        with node.aside(), node.chain.view() as view:
            administrators = view.administrators()
        return [key for key in self._keys if key.public in administrators]
