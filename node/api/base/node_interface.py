"""Defines the interface through which the HTTP API reaches the running node.

The API reads the chain state and the mempool directly. `NodePort` adds what only the running node has: peers,
sync progress, mining status, events and the submission of statements.
"""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Any, Protocol

from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.statement import Statement
from facechain.node.base.clock_health import ClockTrouble
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.final_block import LostBlock
from facechain.node.chain.reorg_watch import ReorgWatch
from facechain.node.image_store.due.holdings import SetHoldings
from facechain.node.image_store.exchange.upkeep import MissingFiles
from facechain.node.mempool import Mempool, Submission
from facechain.node.peers.operator_commands import PeerAdmin
from facechain.node.peers.split_watch import Split
from facechain.node.settings.value_types import Endpoint
from facechain.node.sync.equivocation import Equivocations
from facechain.node.sync.relay_counts import RelayCounts

from .events import EventHub


class Registrar(Protocol):
    """A function that registers uploaded images as a batch and submits it to this same node."""

    async def __call__(
        self, content: bytes, *, key: LedgerKey, api: str, token: str, disclose: frozenset[str], yes: bool
    ) -> dict[str, Any]:
        """Register an uploaded image, or all images in a zip archive, and return the receipt as JSON.

        `key` signs the registration. It is submitted to this same node, whose URL is `api` and whose API
        token is `token`. The receipt's field `resubmission` says whether the same batch was submitted before.
        `disclose` and `yes` are the options of `facechain submit`. Errors for the client are raised as `ApiProblem`.
        """
        ...


class WitnessPort(Protocol):
    """A witness that runs in the node's process. It holds the administrator's key, and is a client of the node's API."""

    @property
    def status(self) -> dict[str, str]:
        """The `state` and the `text` of its last report."""
        ...

    def running(self, api: str, token: str) -> AbstractAsyncContextManager[None]:
        """Return a context in which it votes through the API at the URL `api`."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerInfo:
    """The details of one connected peer that the API reports."""

    node_key: bytes
    """The peer's 32-byte public key, authenticated in the handshake."""
    address: str
    """The peer's address, as HOST:PORT."""
    inbound: bool
    kind: str = "outbound"
    """The kind of connection: `inbound` if the peer opened it, and otherwise the reason why this node dialed.

    The reasons are the values of `DialKind`, such as `manual` or `block-relay`.
    """
    height: int
    """The chain height that the peer last announced."""
    user_agent: str
    connected_seconds: float
    bytes_received: int = 0
    bytes_sent: int = 0
    ping_ms: float | None = None
    announces_with_leaves: bool = False
    """Whether this node asked the peer to include the statements' hashes in its block announcements."""
    pruned_below: int = 0
    """Height below which the peer says that it has pruned block bodies."""
    split: Split | None = None
    """Set if the peer follows a branch that this node will not switch to."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RuntimeStatus:
    """The part of a node's status that only the running process knows: its version, sync progress and mining speed."""

    version: str
    node_key: bytes
    uptime_seconds: float
    best_known_height: int
    """Height of the best chain that can be downloaded from peers, or this node's own height if that is greater."""
    syncing: bool
    progress: float
    """How much of the best known chain has been downloaded, as a fraction of its blocks from 0 to 1."""
    blocks_per_second: float
    eta_seconds: float | None
    """Estimated time until the node has caught up, or None if it is not syncing or the rate is unknown."""
    catching_up: bool = False
    """Like `syncing`, but false while a new block is on its way, and for blocks that no known producer has signed."""
    behind_by: int = 0
    """Number of blocks by which the local tip is behind the best known chain."""
    bodies_missing: int = 0
    headers_checked: int = 0
    """Progress of the first pass over a peer's block headers, as the height reached, or 0 if no such pass is running.

    In this pass, the node checks that the peer's chain has enough proof of work. It stores the headers only
    afterwards.
    """
    mining: bool
    sole_producer: bool = False
    """Whether this node is mining and no key other than its own is allowed to produce the next block."""
    mined_recent_blocks: bool = False
    """Whether this node is mining, and no other key that may still mine has signed one of the recent blocks."""
    recent_peers: int = 0
    """How many nodes were connected in the last days while this one mined."""
    following_peers: int = 0
    """How many connected peers are on this node's chain, and at most a little behind or ahead."""
    witness: dict[str, str] | None = None
    """The last report of the witness in this node's process, or None if the node has none."""
    may_mine: bool = True
    """False if the miner found that its key may not sign the next block."""
    mining_key_without_role: bytes | None = None
    """The mining key, if mining is paused because that key does not have the producer role."""
    mining_waits: bool = False
    """Whether the miner waits for the node to catch up with a peer, after a restore or the loss of its store."""
    lost_final_block: LostBlock | None = None
    """The node's newest final block, while its store lacks it. The node then also counts as `syncing`."""
    hash_rate: float
    """Mining speed in hashes per second, or 0 when not mining."""
    mining_failure: str | None = None
    """Why the configured mining backend does not work, or None if it does."""
    relay: RelayCounts = field(default_factory=RelayCounts)
    data_sets: SetHoldings | None = None
    missing_files: MissingFiles | None = None
    """The published files that this node lacks, or None until they have been counted."""
    peer_address: Endpoint | None = None
    """The setting `advertise`, or else the address on which the node listens for peers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreFailure:
    """Why, and since when, the node cannot write to its store."""

    reason: str
    since_ms: int
    """Time at which the store began to fail, in Unix milliseconds."""


class NodePort(Protocol):
    """The interface through which the HTTP API reaches the running node. Use it only on the event loop's thread."""

    @property
    def chain(self) -> ActiveChain:
        """The node's chain state. Snapshots of its store may also be read in executor threads."""
        ...

    @property
    def pool(self) -> Mempool:
        """The mempool of unconfirmed statements. The API only reads it."""
        ...

    @property
    def events(self) -> EventHub:
        """The hub on which the node publishes events and the API subscribes to them."""
        ...

    @property
    def reorgs(self) -> ReorgWatch:
        """Statistics and alarms about chain reorganisations since the node started."""
        ...

    @property
    def equivocations(self) -> Equivocations:
        """Evidence of keys that signed conflicting blocks or statements since the node started."""
        ...

    def now_ms(self) -> int:
        """Return Unix time in milliseconds by the node's clock."""
        ...

    def status(self) -> RuntimeStatus:
        """Return the node's current version, sync progress and mining status."""
        ...

    def was_uploaded(self, batch: bytes) -> bool | None:
        """Return whether any node was given the files of the batch with this first part. None if that is not known."""
        ...

    def clock_trouble(self) -> ClockTrouble | None:
        """Return what is wrong with this machine's clock, or None if it seems correct."""
        ...

    def store_trouble(self) -> StoreFailure | None:
        """Return why the node cannot write to its store, or None if it can."""
        ...

    def peers(self) -> Sequence[PeerInfo]:
        """Return the connected peers."""
        ...

    @property
    def peer_control(self) -> PeerAdmin:
        """The operator's interface for adding, removing and banning peers."""
        ...

    def holders(self, leaf: bytes) -> int:
        """Return how many peers are known to have the mempool statement with Merkle leaf hash `leaf`.

        If there is at least one, the API reports the statement as `relayed`.
        """
        ...

    async def submit(self, statements: Sequence[Statement]) -> Sequence[Submission]:
        """Add statements to the mempool and pass them on to peers. Return one result per statement, in order.

        A statement that is reported as `queued` has been written to disk and survives a restart. If writing
        fails, the error is raised and no statement is reported as accepted.
        """
        ...

    async def settled(self) -> None:
        """Wait until no update of the chain and the mempool is in progress.

        During a reorganisation a statement may be in neither: it has left its block but is not back in the
        mempool yet.
        """
        ...
