"""A thief who keeps moving a stolen key's roles to new keys, on a network of `support.governance`."""

from facechain.consensus.state import StateView
from support.statements import rotation


class RotatingThief:
    def __init__(self, net, stolen, spare):
        self.net, self.node, self.keys = net, net.node.node, [stolen, *spare]

    @property
    def key(self):
        """The newest key that has had a role."""
        with self.node.chain.snapshot() as chain:
            state = StateView(chain.reader)
            return next(
                (key for key in self.keys if state.roles_at(key.public, self.net.height + 1)), self.keys[0]
            )

    def try_to_queue(self, payload):
        """Put a statement into the mempool without mining it, unless the node refuses it."""
        self.net.node._call(self._queue(payload))

    def queue_rotation(self):
        self.net.node._call(self._rotate())

    def rotate_in_every_block(self, *, unseen=False):
        """Queue a rotation as soon as a block is mined.

        With `unseen`, the rotation goes straight to the miner, and into the block before all other statements.
        """
        seal = self.node.seal

        async def seal_and_rotate(count=1):
            for _ in range(count):
                block = await seal()
                await self._rotate()
            return block

        def template_with_rotation(key):
            statements = [self._sign(self._rotation()), *self.node.chain_writer.mempool.select()]
            return self.node.chain.make_template(statements, producer=key.public, now_ms=self.node.now_ms())

        if unseen:
            self.node.template = template_with_rotation
        else:
            self.node.seal = seal_and_rotate
            self.queue_rotation()

    def _rotation(self):
        key = self.key
        return rotation(key, self.keys[self.keys.index(key) + 1], self.node.genesis.network_id)

    def _sign(self, payload):
        key = self.key
        with self.node.chain.snapshot() as chain:
            sequence = StateView(chain.reader).next_sequence(key.public)
        return self.node.sign(key, payload, sequence=sequence + len(self.node.pool.of_author(key.public)))

    async def _queue(self, payload):
        await self.node.chain_writer.submit([self._sign(payload)])

    async def _rotate(self):
        await self._queue(self._rotation())
