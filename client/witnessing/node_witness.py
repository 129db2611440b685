"""Runs the witness inside a node's process, so that one server makes its own blocks final.

It is the witness of `facechain checkpoint witness`, and reaches the node through the HTTP API like any client. It has
a thread of its own, because it waits for the disk, and for a `checkpoint create` that has locked the vote file and is
itself waiting for the node.

On a single server, the administrator's key has one more task: it gives the publisher's key its name, which a genesis
cannot do.
"""

import asyncio
import logging
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from facechain.client.base.asyncio_bridge import LoopThread, in_thread
from facechain.client.base.checkpoint_status import BLOCKS_BETWEEN
from facechain.client.base.errors import UsageError
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.confusable_key_names import note_with_key_name
from facechain.client.submitting.outbox.store import Outbox
from facechain.consensus.enums_and_permissions import Kind, Role, RoleAction
from facechain.consensus.payloads import RoleProposal
from facechain.node.repair_advice import lost_vote
from facechain.node.settings.config import DEFAULT_WITNESS_DEPTH

from .witness import Witness, WitnessReport

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from facechain.client.submitting.outbox.statement_signing import Author
    from facechain.system.data_dir import DataDir

RESTART_SECONDS: Final = 5.0
"""The delay before the witness starts again after a failure of its own, such as a full disk."""

_log = logging.getLogger(__name__)


class NodeWitness:
    """The witness that a node runs with the setting `witness_key`."""

    def __init__(
        self, admin: Author, data_dir: DataDir, *, depth: int, publisher: bytes | None, publisher_name: str
    ) -> None:
        """Prepare to vote with the key of `admin`, and to name the key `publisher` unless the name is empty."""
        self._new_witness = partial(
            _OwnWitness,
            author=replace(admin, outbox=Outbox.of(data_dir).root),
            data_dir=data_dir,
            every=BLOCKS_BETWEEN,
            depth=depth,
            notify=self._on_report,
            naming=(publisher, publisher_name) if publisher and publisher_name else None,
        )
        self.status = {"state": "waiting", "text": "the node is starting"}
        """The state and the text of the last report, for the node's status."""

    @asynccontextmanager
    async def running(self, api: str, token: str) -> AsyncIterator[None]:
        """Vote through the node's API at the URL `api` until the context ends."""
        thread = await in_thread(LoopThread, self._in_task(api, token))
        try:
            yield
        finally:
            await in_thread(thread.close)

    @asynccontextmanager
    async def _in_task(self, api: str, token: str) -> AsyncIterator[None]:
        task = asyncio.create_task(self._run(api, token), name="witness")
        try:
            yield
        finally:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task

    async def _run(self, api: str, token: str) -> None:
        """Run the witness until cancelled. No failure of it stops the node, which must go on serving proofs."""
        new_client = partial(NodeApi, api, token=token)
        while True:
            try:
                await self._new_witness(new_client()).run(new_client)
            except Exception as error:  # noqa: BLE001 - it is reported, and the witness starts again
                self._on_report(WitnessReport(state="refused", text=f"cannot vote: {error}"))
            await asyncio.sleep(RESTART_SECONDS)

    def _on_report(self, report: WitnessReport) -> None:
        # Anybody can read the status, so only the log gets the advice with this machine's paths.
        text = report.text if report.cause is None else f"{report.cause}; {lost_vote(None)}"
        self.status = {"state": report.state, "text": text}
        level = logging.WARNING if report.state == "refused" else logging.INFO
        _log.log(level, "%s: %s", report.state, report.text)


class _OwnWitness(Witness):
    """A node's own witness. It first proposes a name for a key, once the node has the whole chain."""

    def __init__(self, client: NodeApi, *, naming: tuple[bytes, str] | None, **options: Any) -> None:
        super().__init__(client, **options)
        self._naming = naming

    async def cast_due_votes(self) -> None:
        if self._naming is not None:
            status = await self._client.status()
            if not status.syncing and not status.content.get("mining_waits"):
                await _propose_name(self._client, self._author, *self._naming)
                self._naming = None
        await super().cast_due_votes()

    async def _required_depth(self) -> int:
        """Vote at once only while no other key could mine a block that replaces the newest one."""
        if self._depth:
            return self._depth
        roles = (await self._client.roles()).entries
        producers = sum(entry.held and entry.role == Role.PRODUCER.label for entry in roles)
        return DEFAULT_WITNESS_DEPTH if producers > 1 else 0


async def _propose_name(client: NodeApi, admin: Author, key: bytes, name: str) -> None:
    """Propose `name` for a producer's key, unless it has a name or one is proposed for it."""
    held = [entry for entry in (await client.roles()).entries if entry.held]
    roles = {(entry.role, entry.key) for entry in held}
    if (Role.ADMIN.label, admin.key.public) not in roles:
        return
    if (Role.PRODUCER.label, key) not in roles:  # a revoked key must not get a role back
        return
    if any(entry.key == key and entry.name for entry in held):
        return
    proposals = await client.proposals()
    if any(item.subject == key and item.name for item in (*proposals.entries, *proposals.pending)):
        return
    try:
        note = await note_with_key_name(client, name, "", role=Role.SUBMITTER.label, subject=key)
    except UsageError as error:
        _log.warning("cannot set author_name for key %s: %s", key.hex(), error.diagnostics())
        return
    grant = RoleProposal(
        action=RoleAction.GRANT,
        role=Role.SUBMITTER,
        subject=key,
        suspect_since=None,
        encryption_key=None,
        note=note,
    )
    await admin.say(client, Kind.ROLE_PROPOSAL, grant, wait=0, timeout=0)
    _log.info("proposed the name %r for key %s", name, key.hex())
