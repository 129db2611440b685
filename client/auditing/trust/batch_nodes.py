"""Tries the nodes of a batch in order: the node in its link, then its mirrors, then the user's node.

The next node is asked only if the previous one is unreachable, is not a node of the batch's network, lacks
the requested data, is behind, or is on another branch.
False evidence or a withdrawal ends the search, because it counts as an answer. No node is
contacted before it is needed.
"""

import os
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from typing import TYPE_CHECKING, Final, Self

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.connection_errors import has_local_remedy
from facechain.client.base.errors import (
    CheckFailedError,
    ClientError,
    NotFoundError,
    RefusedError,
    UnreachableError,
    UsageError,
)
from facechain.client.base.hash_parsing import parse_short_id
from facechain.client.base.links import read_batch_id
from facechain.client.base.node_requests import TOKEN_CODE, NotANode
from facechain.client.base.node_url import API_VARIABLE, base_url, without_credentials
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.revocation import Cause
from facechain.media.dataset.link import BatchLink

from .fetched_batches import BatchSource
from .untrusted_chain import NoTrustAnchor

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch

    from .node_and_network import NodeAndNetwork

NO_ANSWER: Final = (UnreachableError, NotFoundError, RefusedError, NoTrustAnchor)
"""The errors of a node that is gone, has not received the batch's blocks yet, has pruned them, or is on another branch."""

_NAME_ANOTHER: Final = "use --api to choose another node on the batch's network"
_REDIRECTS: Final = range(300, 400)


class NotPublished(RefusedError):
    """The batch is private or encrypted. This answer is final, so no other node is asked."""


class BatchNodes:
    """The nodes that may be asked about one batch, in order. Use it with `async with`."""

    def __init__(
        self,
        trust: NodeAndNetwork,
        sources: Sequence[BatchSource],
        *,
        checks_network: bool = True,
        is_link: bool = False,
        origin: BatchSource | None = None,
    ) -> None:
        """Prepare to ask the nodes of `sources` in order.

        `is_link` means that the author chose the first node. If that node demands a token, no other node is
        tried.
        """
        self._trust, self._sources = trust, sources
        self._checks_network, self._is_link = checks_network, is_link
        self.origin = origin or sources[0]
        """The source to remember for later audits.

        This is the first of `sources`, unless the user's own node is asked before the author's.
        """
        self._stack = AsyncExitStack()
        self._opened: dict[str, NodeAndNetwork] = {}
        self._doubts: list[str] = []
        self._errors: dict[str, ClientError] = {}
        """The error that caused each node to be dropped, by the node's address."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    @property
    def source(self) -> BatchSource:
        """The batch, its network, and the node that is asked first."""
        return self._sources[0]

    async def each(self) -> AsyncIterator[NodeAndNetwork]:
        """Yield each node that responds and belongs to the batch's network.

        The user's token is sent only to the user's own node.
        """
        for source in self._sources:
            if source not in self._sources:  # see `contact_no_more`
                return
            if source.node not in self._opened:
                await self._open(source)
            if source.node not in self._errors:
                yield self._opened[source.node]

    async def first(
        self, ask: Callable[[NodeAndNetwork], Awaitable[RegisteredBatch]]
    ) -> tuple[NodeAndNetwork, RegisteredBatch]:
        """Call `ask` with each node until one gives a current answer, and return that node and its answer.

        Without a current answer, return the newest one from a node that is behind, or else one from a chain that
        is not trusted. Raise the error from `failure` if no node answers.
        """
        answers: list[tuple[NodeAndNetwork, RegisteredBatch]] = []
        async for there in self.each():
            try:
                answers.append((there, await ask(there)))
            except NotPublished:
                raise
            except NO_ANSWER as error:
                self.drop(there, error)
                continue
            if there.trusted is None or _doubt(answers[-1][1]) is None:
                break
        if not answers:
            raise self.failure()
        best = max(
            answers, key=lambda item: (item[1].result is not Result.UNVOUCHED, item[1].provenance.tip_height)
        )
        self._doubts = [
            f"the node at {there.node.api} could not help: {_doubt(batch)}"
            for there, batch in answers
            if there is not best[0]
        ]
        return best

    def drop(self, there: NodeAndNetwork, error: ClientError) -> None:
        """Stop asking a node, and record `error` as the reason."""
        self._errors.setdefault(_address(there), error)

    def contact_no_more(self) -> None:
        """Remove the nodes that have not been contacted yet, so that they are never asked."""
        self._sources = [source for source in self._sources if source.node in self._opened]

    def is_first(self, there: NodeAndNetwork) -> bool:
        """Return whether this is the node that the user would expect to answer."""
        return _address(there) == self.source.node

    def has_more_after(self, there: NodeAndNetwork) -> bool:
        """Return whether any node is left to try after this one."""
        nodes = [source.node for source in self._sources]
        return any(node not in self._errors for node in nodes[nodes.index(_address(there)) + 1 :])

    def passed_over(self) -> list[str]:
        """Return a message for each dropped node that says why it was dropped."""
        return [*(_why_dropped(node, error) for node, error in self._errors.items()), *self._doubts]

    def notes(self, there: NodeAndNetwork) -> list[str]:
        """Return messages that say which node answered in place of the first one, and why.

        The list is empty if `there` is the first node.
        """
        return [] if self.is_first(there) else [*self.passed_over(), f"the node at {there.node.api} answered"]

    def failure(self) -> ClientError:
        """Return the error of the first dropped node, with the other nodes' reasons added to its message.

        Call this only once, because it modifies that error.
        """
        (_, error), *others = self._errors.items()
        if others:
            reasons = "; ".join(_why_dropped(node, other) for node, other in others)
            error.message += f", and no other node could help ({reasons})"
        return error

    async def _open(self, source: BatchSource) -> None:
        there = self._opened[source.node] = await self._stack.enter_async_context(self._trust.of(source))
        if not self._checks_network:
            return
        try:
            found = (await there.node.persistent().status()).network_id
        except ClientError as error:
            is_refused = error.code == TOKEN_CODE
            if source.node != self._trust.node.api and not (has_local_remedy(error) or _is_redirect(error)):
                error.advice = (
                    "to send your token to this node, specify the node with --api"
                    if is_refused
                    else _NAME_ANOTHER
                )
            if is_refused and self._is_link and self.is_first(there):
                raise
            self.drop(there, error)
            return
        if source.network is not None and found != source.network:
            message = (
                f"the node at {there.node.api} is on network {found.hex()}, not on {source.network.hex()}"
            )
            mismatch = CheckFailedError(message, advice=_NAME_ANOTHER)
            mismatch.names_node = True
            self.drop(there, mismatch)


async def find_nodes(trust: NodeAndNetwork, given: BatchLink | bytes | str) -> BatchNodes:
    """Return the nodes to ask about a batch. `given` is the batch's link, its id or a prefix of its id."""
    if isinstance(given, BatchLink):
        return _of_link(trust, given)
    start = parse_short_id(given) if isinstance(given, str) else None
    if start is not None and not trust.is_node_named:
        given = await in_thread(trust.fetched.complete, start, trust.trusted) or given
    batch = await read_batch_id(trust.node, given)
    # If the user has a network, an id means a batch there.
    remembered = await remembered_nodes(trust, batch, trust.trusted)
    own = BatchSource(batch=batch, node=trust.node.api, network=trust.trusted)
    return remembered or BatchNodes(trust, [own], checks_network=False)


def _of_link(trust: NodeAndNetwork, link: BatchLink) -> BatchNodes:
    """Return the nodes of a link's batch. Raise RefusedError if the user named another network."""
    network = link.network or trust.trusted
    is_other_network = network != trust.trusted
    if is_other_network and trust.is_network_named:
        raise RefusedError(
            f"the link is for network {(network or b'').hex()}, but you trust network {(trust.trusted or b'').hex()}",
            advice="check the link and --trust-network",
        )
    source = BatchSource(
        batch=link.batch,
        node=trust.node.api if trust.is_node_named else base_url(link.node),
        network=network,
        is_from_link=is_other_network,
        mirrors=link.mirrors,
    )
    return BatchNodes(trust, _in_turn(trust, source), is_link=True)


async def remembered_nodes(trust: NodeAndNetwork, batch: bytes, network: bytes | None) -> BatchNodes | None:
    """Return the nodes that were remembered when a batch was fetched, or None if none apply.

    If the batch is on the user's own network, the user's own node comes first.
    """
    source = await in_thread(trust.recorded, batch, network)
    if source is None:
        return None
    return BatchNodes(
        trust,
        _in_turn(trust, source, prefers_own=source.network == trust.trusted),
        origin=None if trust.is_node_named else source,
    )


def _in_turn(trust: NodeAndNetwork, source: BatchSource, *, prefers_own: bool = False) -> list[BatchSource]:
    """Return a copy of `source` for each node to try: the source's node, its mirrors and the user's node.

    If the user has named a node with `--api`, only that node is tried.
    """
    own, nodes = trust.node.api, [source.node, *filter(_is_valid, source.mirrors)]
    is_running = trust.data_dir is not None and trust.data_dir.run_file.exists()
    has_node = is_running or bool(os.environ.get(API_VARIABLE))
    if trust.is_node_named:
        nodes = [own]
    elif has_node and prefers_own:
        nodes.insert(0, own)
    elif has_node or source.network == trust.trusted:
        nodes.append(own)
    return [replace(source, node=node) for node in dict.fromkeys(nodes)]


def _doubt(batch: RegisteredBatch) -> str | None:
    """Return why another node may give a better answer, if it may."""
    return next(
        (item.text for item in batch.reasons if item.cause in {Cause.UNVOUCHED, Cause.NODE_BEHIND}), None
    )


def _is_valid(url: str) -> bool:
    try:
        base_url(url)
    except UsageError:
        return False
    return True


def _address(there: NodeAndNetwork) -> str:
    return there.node.api if there.source is None else there.source.node


def _is_redirect(error: ClientError) -> bool:
    """Return whether a server redirected the request. The error's advice then names the target."""
    return isinstance(error, NotANode) and error.status in _REDIRECTS


def _why_dropped(node: str, error: ClientError) -> str:
    text = error.message
    if not error.names_node:
        text = f"the node at {without_credentials(node)} could not help: {text}"
    return f"{text}; {error.advice}" if _is_redirect(error) else text
