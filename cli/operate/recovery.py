"""Abandons lost blocks, and says what a restored node still waits for.

A node that has lost final blocks is held back in three ways. Its record of the newest final block stops mining and new
statements (`chain.final_block`). Its miner waits for its former peers (`mining.catch_up`). And each key that has voted
for a lost block refuses to vote for another (`client.witnessing.lost_votes`). `give_up` ends all of that, and nothing
else releases a vote. The chain itself stays as it is.

A witness may have a data directory of its own, without a store. There, the votes are compared with the running node.

This module needs both the client and the node's internals, so it lives above them, with the commands.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial

from facechain.client.auditing.trust.trust_store import TrustStore
from facechain.client.base.api_tokens import ask_node
from facechain.client.base.default_node import default_address
from facechain.client.base.errors import CheckFailedError, ClientError, UnreachableError
from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.node_url import without_credentials
from facechain.client.submitting.outbox.statement_signing import check_network
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.upkeep.lost_batches import forget_finality
from facechain.client.witnessing.lost_votes import (
    KeyVotes,
    ask_for_lost_votes,
    describe_refusal,
    lost_votes,
    read_votes,
)
from facechain.client.witnessing.vote_file import FOLDER
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Plan, Step, StepKind
from facechain.node.chain.final_block import LostBlock
from facechain.node.index.block_store import operator_refusals
from facechain.node.index.chain_index import ChainReader
from facechain.node.maintenance.backups.backup import Backup
from facechain.node.maintenance.backups.loss_plan import backups_near, describe_loss, find_backup
from facechain.node.maintenance.errors import MaintenanceRefused
from facechain.node.maintenance.lost_blocks import empty_chain, keep_uploads, reading_store, record_of
from facechain.node.maintenance.open_store import check_mounted, exclusive_access
from facechain.node.maintenance.stored_chain import StoredChain, chain_in
from facechain.node.mining.recent_peers import RecentPeers
from facechain.node.repair_advice import (
    DOCTOR,
    Notice,
    abandon_command,
    absent_peers,
    command_in,
    restore_store,
)
from facechain.node.settings.genesis_file import read_genesis
from facechain.node.settings.last_start import belongs_to_node, running_api
from facechain.node.store.catch_up_marker import CATCH_UP_NAME
from facechain.node.store.interface import Reader
from facechain.system.data_dir import DataDir
from facechain.system.files.atomic_write import sync_folder
from facechain.system.files.synced import sync_files


@dataclass(frozen=True, slots=True, kw_only=True)
class Loss:
    """What a data directory loses by abandoning its lost blocks. It is falsy if there are none."""

    height: int
    """The height of the chain, which stays."""
    block: LostBlock | None = None
    votes: tuple[KeyVotes, ...] = ()
    """Each key's votes for blocks that the chain lacks, lowest first."""
    waits_for_peers: bool = False
    is_refused: bool = False
    """Whether the operator has refused the next block with `db rollback --refuse`, so that the loss is intended."""
    node: str | None = None
    """In a witness's directory, the URL of the node whose chain the votes were compared with."""
    notes: tuple[str, ...] = ()
    """What the operator must know afterwards."""

    def __bool__(self) -> bool:
        return bool(self.block or self.votes or self.waits_for_peers)

    def describe(self) -> list[str]:
        """Return a phrase for each thing that is given up."""
        phrases = []
        if self.block is not None:
            phrases.append(f"the final blocks up to {self.block.height}")
        for file, votes in self.votes:
            first, last = votes[0].height, votes[-1].height
            blocks = f"block {last}" if first == last else f"blocks {first} to {last}"
            count = "the vote" if len(votes) == 1 else f"the {len(votes):,} votes"
            phrases.append(f"{count} of key {file.key_prefix} for {blocks}")
        if self.waits_for_peers and not phrases:
            phrases.append(f"any blocks above {self.height} that the node's peers may have")
        return phrases


Confirm = Callable[[Loss], object]
"""Called before anything is given up. If it raises, nothing is changed."""


def give_up(layout: DataDir, confirm: Confirm | None = None) -> Loss:
    """Give up the final blocks that a data directory's chain lacks, and release its keys from their votes for them.

    Pass None for `confirm` only after the operator has named the backup to go on from. No other backup is looked for
    then, and the miner still waits for its configured peers. An interrupted call is finished by the next one.

    Raises:
        MaintenanceRefused: a backup has some of the blocks, the store's disk is not mounted, the node still runs on
            a renamed store, or the witness's node may still get the blocks.
        StoreLocked: the directory's node is running.
        UnreachableError: the directory is a witness's, and no node answers.
    """
    if not belongs_to_node(layout):
        loss = _loss_of_witness(layout)
        if loss and confirm is not None:
            confirm(loss)
        return replace(loss, notes=_release(loss))
    with _stopped_store(layout) as reader:
        chain, record, marker = chain_in(reader), record_of(layout, reader), layout.store / CATCH_UP_NAME
        loss = Loss(
            height=chain.height,
            block=record.lost_in(reader),
            votes=_lost_votes(layout, chain),
            waits_for_peers=marker.exists(),
            is_refused=_has_refused_next_block(reader, chain.height),
        )
        if confirm is not None:
            if not loss:  # a forced rollback leaves nothing to give up on a node without votes
                keep_uploads(layout)
                return replace(loss, notes=_forget_audits(layout, chain)) if loss.is_refused else loss
            _check_backups(layout, loss.block, reader)
            confirm(loss)
        keep_uploads(layout)
        forget_finality(Outbox.of(layout))
        notes = _forget_audits(layout, chain)
        RecentPeers(layout.root).forget()
        if loss.block is not None:
            record.reset(reader)
        sync_folder(layout.root)
        notes += _release(loss)
        if confirm is not None and loss.waits_for_peers:
            marker.unlink()
            sync_folder(layout.store)
    return replace(loss, notes=notes)


@contextmanager
def _stopped_store(layout: DataDir) -> Iterator[Reader]:
    """Yield a stopped node's store, or an empty chain if the store is lost. No store is created, because a disk may be mounted there again."""
    check_mounted(layout.store)
    with ExitStack() as stack:
        try:
            stack.enter_context(exclusive_access(layout.store))
            reader = stack.enter_context(reading_store(layout.store))
        except MaintenanceRefused:
            _check_stopped(layout)
            reader = stack.enter_context(empty_chain(read_genesis(layout.genesis_file)))
        yield reader


def _check_stopped(layout: DataDir) -> None:
    """Raise MaintenanceRefused if the node still runs on a store that was renamed or deleted, together with its lock."""
    if (api := running_api(layout)) is None:
        return
    with suppress(ClientError):  # the node has crashed, and another process has its id now
        height = ask_node(api, layout, NodeApi.status).height
        raise MaintenanceRefused(
            f"no blocks were abandoned, because the node is still running at {api} and has the blocks up to "
            f"{height}",
            advice=f"if you have renamed {layout.store}, rename it back, and stop the node before any repair",
        )


def _has_refused_next_block(reader: Reader, tip: int) -> bool:
    refused = map(ChainReader(reader).sealed_header, operator_refusals(reader))
    return any(header is not None and header.height == tip + 1 for header in refused)


def _lost_votes(layout: DataDir, chain: StoredChain) -> tuple[KeyVotes, ...]:
    return tuple(lost_votes(read_votes(layout, chain.network_id), chain.final_height, chain.block_hash))


def stored_refusals(layout: DataDir, reader: Reader) -> list[Notice]:
    """Return what keeps each administrator's key of a stopped node from voting on the chain of its store.

    While the store lacks final blocks, the list is empty, because the plan for those blocks covers their votes too.
    """
    if record_of(layout, reader).lost_in(reader):
        return []
    chain = chain_in(reader)
    try:
        lost = _lost_votes(layout, chain)
    except CheckFailedError as error:
        return [Notice(error.message, advice_of(error) or "")]
    if lost and _has_refused_next_block(reader, chain.height):
        release = Step("release the key with ", abandon_command(layout.root))
        return [
            Notice(
                f"key {file.key_prefix} cannot vote for new blocks, because it voted for the removed block "
                f"{vote.height}",
                release,
            )
            for file, (*_, vote) in lost
        ]
    describe = partial(describe_refusal, tip=chain.height, administrators=chain.administrators)
    return [
        Notice(*refusal)
        for file, (*_, vote) in lost
        for refusal in describe(file, vote, chain.block_hash(vote.height))
    ]


def _check_backups(layout: DataDir, lost: LostBlock | None, reader: Reader) -> None:
    """Raise MaintenanceRefused if a backup can bring lost blocks back. Blocks that others have replaced stay lost."""
    if lost is None or lost.is_replaced:
        return
    if backup := find_backup(lost, reader, backups_near(layout)):
        raise MaintenanceRefused(
            f"no blocks were abandoned, because the backup {backup} contains final blocks that the store "
            "has lost",
            advice=Plan(
                restore_store(backup, layout.root),
                "if that backup cannot be restored, move it into a new subfolder and run this command again",
            ),
        )


def _loss_of_witness(layout: DataDir) -> Loss:
    if not (layout.root / FOLDER).is_dir():
        raise MaintenanceRefused(
            f"{layout.root} does not contain a node's files or any votes",
            advice="check --data-dir, and make sure that its disk is mounted",
        )
    api = default_address(layout)
    try:
        loss = ask_node(api, layout, partial(_loss_at_node, layout))
    except UnreachableError as error:
        raise UnreachableError(
            f"nothing was changed, because the witness's node is unavailable: {error.without_advice()}",
            advice=Step(
                "start that node or set FACECHAIN_API to its address, then run this command again",
                kind=StepKind.REPEATS,
            ),
        ) from error
    return replace(loss, node=without_credentials(api))


async def _loss_at_node(layout: DataDir, client: NodeApi) -> Loss:
    """Return the votes for blocks that the node lacks. Raises MaintenanceRefused if those blocks may still arrive."""
    network_id = read_genesis(layout.genesis_file).network_id if layout.genesis_file.exists() else None
    status = await check_network(client, network_id)
    awaits_peers = status.content.get("mining_waits") and status.content.get("recent_peers")
    if status.syncing or awaits_peers:
        raise MaintenanceRefused(
            f"nothing was changed, because the node at {client.api} is behind and may still receive the "
            "blocks",
            advice=Plan(
                Step("run ", DOCTOR, " on the node"), "once the node is up to date, run this command again"
            ),
        )
    votes = await ask_for_lost_votes(client, layout, status.network_id)
    return Loss(height=status.height, votes=tuple(votes))


def _release(loss: Loss) -> tuple[str, ...]:
    for file, votes in loss.votes:
        file.abandon(frozenset(votes).__contains__)
    return tuple(
        f"abandoned the lost blocks up to {votes[-1].height}, for which key {file.key_prefix} had voted, "
        f"and kept those votes in {file.abandoned_path}"
        for file, votes in loss.votes
    )


def _forget_audits(layout: DataDir, chain: StoredChain) -> tuple[str, ...]:
    """Set aside what this data directory's own audits remember of the lost blocks."""
    seen = TrustStore(layout.audits, chain.network_id).own().seen
    headers = layout.audits / f"{chain.network_id.hex()}.headers"
    headers.unlink(missing_ok=True)
    sync_files([headers])
    if seen is None or chain.block_hash(seen.height) == seen.block_hash:
        return ()
    link = layout.audits / f"{chain.network_id.hex()}.link"
    record = link.replace(link.with_suffix(f".abandoned-{seen.height}"))
    sync_files([record])
    return (
        f"your own audits had recorded the lost checkpoint {seen.height}; that record was moved to {record}",
    )


def steps_after(layout: DataDir, loss: Loss) -> Plan | None:
    """Return what the operator of a node does after giving blocks up. A witness goes on by itself."""
    if loss.node is not None or not loss:
        return None
    if not Outbox.of(layout).batches():
        return Plan("start the node")
    resume = Step(
        "before you publish anything else, run ",
        command_in(layout.root, "submit", "--resume"),
        ", which resends the lost batches under their original links and lists the lost withdrawals, "
        "erasures and role changes",
        kind=StepKind.RESUMES,
    )
    return Plan("start the node", resume)


def review_restore(layout: DataDir, done: Backup, *, abandons: bool) -> tuple[Backup, Loss | None]:
    """Bring the other files of a data directory into line with its restored store.

    Return `done` with what the operator must know before starting the node, and what was given up with `abandons`.
    """
    loss = give_up(layout) if abandons else None
    if loss is None:
        forget_finality(Outbox.of(layout))
    notes = [*(loss.notes if loss else ()), *_waits(layout, has_old_votes=done.has_old_votes)]
    return replace(done, warnings=(*done.warnings, *notes)), loss


def _waits(layout: DataDir, *, has_old_votes: bool) -> list[Notice]:
    """Return what a restored node will wait for. Lost final blocks explain the rest, so they are named alone."""
    with _stopped_store(layout) as reader:
        if lost := describe_loss(layout, reader):
            return [lost]
        if refusals := stored_refusals(layout, reader):
            return refusals
        height = chain_in(reader).height
    notices = []
    if RecentPeers(layout.root).keys:
        found = "this node had peers before, so it will not mine until they have reconnected"
        notices.append(Notice(found, absent_peers(layout.root)))
    if has_old_votes:
        found = (
            "votes/ dates from the backup, so this server cannot tell whether its keys made blocks above "
            f"{height} final. If they did, and the server mines without those blocks, different blocks will become "
            "final in their place"
        )
        advice = Plan(
            "never start the old server again",
            "if another node may have newer blocks, start that node first, then start this one with "
            "--peers HOST:PORT",
        )
        notices.append(Notice(found, advice))
    return notices
