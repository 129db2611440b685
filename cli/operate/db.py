"""`facechain db` checks, repairs, backs up and prunes a node's store.

The work is done in `facechain.node.maintenance`. `verify` and the commands that change the store refuse to
run while a node uses it, and name that node's process.
"""

import os
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.common.options import (
    examples,
    file_option,
    folder_option,
    json_option,
    maintained_data_dir_option,
)
from facechain.cli.common.output import (
    advise,
    columns,
    emit,
    emit_report,
    facts,
    say_note,
    say_warning,
    warn_of,
)
from facechain.cli.common.path_types import PathType
from facechain.cli.common.progress import bars
from facechain.cli.common.questions import confirm, require_yes, yes_option
from facechain.cli.errors import CheckFailedError, RefusedError, UsageError, changed_command
from facechain.consensus.base.display import counted, size_text
from facechain.consensus.base.steps import Step
from facechain.node.repair_advice import Notice, command_in

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from facechain.node.maintenance.backups.backup import Backup
    from facechain.node.maintenance.lost_blocks import BeforeDrop, DroppedBlocks
    from facechain.node.maintenance.progress import Progress
    from facechain.node.maintenance.verify_report import Check, VerifyReport
    from facechain.system.data_dir import DataDir

    from .recovery import Loss

MISSING_SHOWN_MAX: Final = 30
_LABELS: Final = {
    "tip": "newest block",
    "bytes": "size",
    "bodies": "complete blocks",
    "records": "image records",
    "runs": "index runs",
    "base_height": "snapshot height",
    "schema": "store format",
    "file_bytes": "file size",
    "used_bytes": "used",
    "free_bytes": "free in the file",
    "map_bytes": "reserved addresses",
    "dropped_bytes": "deleted",
    "blocks": "blocks affected",
    "statements": "statements waiting",
    "chainwork": "total work",
}
"""The labels of the JSON fields whose names do not explain themselves."""


@click.group()
def db() -> None:
    """Check, repair, back up and prune a node's store."""


@db.command(epilog=examples("facechain db verify", "facechain db verify --level 4 --json"))
@click.option(
    "--level",
    type=click.IntRange(0, 4),
    default=3,
    help="How much to check. Level 0 only opens the store; 1 adds pages and headers; 2 adds bodies, "
    "signatures and image files; 3 adds indexes, the catalogue, undo data and state; 4 replays all "
    "blocks.",
)
@click.option(
    "--require-uploads",
    is_flag=True,
    help="Exit with code 2 if the node has lost uploads, even if the backup recovered them from an earlier "
    "backup.",
)
@maintained_data_dir_option
@json_option
def verify(*, level: int, data_dir: DataDir, as_json: bool, require_uploads: bool = False) -> None:
    """Check the store and the image files for damage. The node must be stopped.

    If there is damage, the command reports the first problem it finds and exits with code 2. If --data-dir is
    a backup, the command also checks that it was finished, and that none of its files is missing or changed.

    Damaged image files are set aside, and the node fetches good copies when it next starts. Missing uploads
    are listed, but affect the exit code only with --require-uploads.
    """
    from facechain.node.maintenance.errors import StoreDamage
    from facechain.node.maintenance.verify import Level, verify_data_dir
    from facechain.node.maintenance.verify_images import ImageDamage
    from facechain.node.store.backup_marker import BackupUnusable
    from facechain.node.store.errors import StoreCorrupt

    try:
        with bars() as progress:
            report = verify_data_dir(data_dir, Level(level), progress)
    except (StoreDamage, StoreCorrupt, BackupUnusable, ImageDamage) as damage:
        if as_json:
            emit({"level": level, "damage": str(damage)}, as_json=True, lines=())
        raise
    emit(_verified(report), as_json=as_json, lines=_verified_lines(report))
    if report.lost and require_uploads:
        raise CheckFailedError(report.lost.describe(), advice=report.lost.advice())
    if report.lost:
        _warn([Notice(report.lost.describe(), report.lost.advice())])


def _verified(report: VerifyReport) -> dict[str, object]:
    return {
        "level": int(report.level),
        **_fields(report, "network", "height", "tip", "pruned_below", "base_height"),
        "checks": [
            {"level": item.level, "what": item.what, "count": item.count, "bytes": item.size_bytes}
            for item in _in_order(report)
        ],
        "not_checked": report.not_checked,
        "missing_uploads": list(report.lost.missing if report.lost else ()),
        "uploads_from_earlier_backup": list(report.lost.taken if report.lost else ()),
        "damage": None,
    }


def _fields(result: object, *names: str) -> dict[str, object]:
    """Return the attributes `names` of `result` as a JSON object, with bytes in hex."""
    values = {name: getattr(result, name) for name in names}
    return {name: value.hex() if isinstance(value, bytes) else value for name, value in values.items()}


def _answer(headline: str, content: Mapping[str, object], *rows: tuple[str, object]) -> list[str]:
    """Return the lines of an answer: its headline, a labelled row for each JSON field in `content`, and more `rows`."""
    labelled = [
        (_LABELS.get(name, name.replace("_", " ")), f"{value:,} bytes" if name.endswith("bytes") else value)
        for name, value in content.items()
    ]
    return [headline, *facts([*labelled, *rows])]


def _warn(warnings: Iterable[str]) -> None:
    """Print each warning, and below it the next steps if it has any."""
    from facechain.node.settings.quorum_advice import Concern

    warn_of(
        Concern(item.found, item.advice) if isinstance(item, Notice) else Concern(item) for item in warnings
    )


def _in_order(report: VerifyReport) -> list[Check]:
    """Return the checks that `facechain db verify` ran, sorted by their level of thoroughness, lowest first."""
    return sorted(report.checks, key=lambda item: item.level)


def _verified_lines(report: VerifyReport) -> list[str]:
    lines = columns(
        ("LEVEL", "CHECKED", "COUNT", "BYTES"),
        [
            (
                str(item.level),
                item.what,
                f"{item.count:,}",
                "" if item.size_bytes is None else f"{item.size_bytes:,}",
            )
            for item in _in_order(report)
        ],
    )
    lines += [f"not checked: {item}" for item in report.not_checked]
    missing = report.lost.missing if report.lost else ()
    lines += [f"missing upload: {path}" for path in missing[:MISSING_SHOWN_MAX]]
    if len(missing) > MISSING_SHOWN_MAX:
        lines.append(f"{len(missing) - MISSING_SHOWN_MAX:,} more uploads are missing; --json lists them all")
    word, other = ("INCOMPLETE", "uploads are missing, but no other") if missing else ("INTACT", "no")
    headline = f"{word}: {other} damage found up to level {int(report.level)}"
    return [*_answer(headline, _fields(report, "height", "tip")), "", *lines]


@db.command(epilog=examples("facechain db stats", "facechain db stats --json"))
@maintained_data_dir_option
@json_option
def stats(*, data_dir: DataDir, as_json: bool) -> None:
    """Show each table's size, even while the node is running."""
    from facechain.node.maintenance.stats import read_stats
    from facechain.node.maintenance.unique_reader_pid import take_free_id

    take_free_id(data_dir.store)
    store_stats = read_stats(data_dir.store)
    numbers = _fields(
        store_stats, "height", "tip", "bodies", "records", "runs", "pruned_below", "base_height"
    )
    numbers |= _fields(
        store_stats, "schema", "file_bytes", "used_bytes", "free_bytes", "map_bytes", "readers"
    )
    tables = [
        {"name": item.name, "rows": item.rows, "bytes": item.size_bytes, "depth": item.depth}
        for item in store_stats.tables
    ]
    rows = [
        (item.name, f"{item.rows:,}", f"{item.size_bytes:,}", str(item.depth)) for item in store_stats.tables
    ]
    headline = f"STORED: the chain up to height {store_stats.height}, in {size_text(store_stats.file_bytes)}"
    lines = [*_answer(headline, numbers), "", *columns(("TABLE", "ROWS", "BYTES", "DEPTH"), rows)]
    emit({**numbers, "tables": tables}, as_json=as_json, lines=lines)


@db.command(
    epilog=examples(
        "facechain db backup --out /backup/facechain-2026-11-23",
        "facechain db backup --out /backup/facechain-2026-11-23 --with-keys",
    )
)
@folder_option("--out", required=True, help="New or empty folder for the backup.")
@click.option(
    "--with-keys",
    is_flag=True,
    help="Also copy the seeds, the keys without a passphrase, and everything else that a new server needs. Keep this backup "
    "secret.",
)
@maintained_data_dir_option
@json_option
def backup(*, out: Path, data_dir: DataDir, as_json: bool, with_keys: bool = False) -> None:
    """Back up a data directory, even while the node is running.

    The backup contains a consistent copy of the store, the image files, the list of hidden images, tokens,
    settings, the outbox and the record of your checkpoint votes. It also contains the keys that
    have a passphrase. Seeds and other keys need --with-keys. The command lists what it copied and what it left out. If it is interrupted, run it again: the
    unfinished backup is recognised and replaced.

    Uploads that the node has lost are copied from a backup named `latest` or `previous` next to --out, unless
    they were erased or discarded. If that backup contains final blocks that the node has lost, the command
    fails, so that the backup timer does not rotate that backup out.
    """
    from facechain.node.maintenance.backups.backup import back_up
    from facechain.node.maintenance.unique_reader_pid import take_free_id

    take_free_id(data_dir.store)
    with bars() as progress:
        done = back_up(data_dir, out, progress, with_keys=with_keys)
    headline = f"BACKED UP: the node's data is in the folder {done.out}"
    _emit_copy(headline, {"out": str(done.out)}, done, others="left_out", as_json=as_json)


def _emit_copy(headline: str, place: dict[str, str], done: Backup, *, others: str, as_json: bool) -> None:
    """Print what a backup or a restore copied. The items that it did not copy are listed under the JSON key `others`.

    `place` has the JSON field for the backup's folder, which the headline names.
    """
    shown: dict[str, object] = {"height": done.height, "tip": done.tip.hex(), "bytes": done.size_bytes}
    if done.former_store is not None:
        shown["former_store"] = str(done.former_store)
    content = {**place, **shown}
    rows = [
        *((item.name, f"{counted(item.files, 'file')}, {item.size_bytes:,} bytes") for item in done.files),
    ]
    if done.left_out:
        rows.append((others.replace("_", " "), ", ".join(done.left_out)))
    if done.image_store:
        rows.append(
            ("not copied", f"the uploaded images in {done.image_store}; back up the bucket separately")
        )
        content = {**content, "image_store": done.image_store}
    files = [{"name": item.name, "files": item.files, "bytes": item.size_bytes} for item in done.files]
    content = {**content, "files": files, others: list(done.left_out), "warnings": list(done.warnings)}
    emit_report(content, as_json=as_json, lines=_answer(headline, shown, *rows))
    _warn(done.warnings)


@db.command(
    epilog=examples(
        "facechain db restore /backup/today",
        "facechain db restore /backup/today --replace",
        "facechain db restore /backup/today --uploads-only",
        "facechain db restore --abandon-final-blocks",
    )
)
@click.argument("backup", required=False, type=PathType(exists=True, file_okay=False))
@click.option(
    "--replace",
    is_flag=True,
    help="Replace an existing store. It is kept in store/former if it has blocks that are not in the backup.",
)
@click.option(
    "--uploads-only",
    is_flag=True,
    help="Restore only the uploads that the node has lost, leaving its chain and everything else unchanged.",
)
@click.option(
    "--allow-damaged", is_flag=True, help="Restore the intact files of an unfinished or damaged backup."
)
@click.option(
    "--abandon-final-blocks",
    is_flag=True,
    help="Abandon the final blocks that are missing from the chain, so that the node can mine and your "
    "keys can vote again. Use this only if no other node has those blocks. BACKUP is optional. Without "
    "--replace, an earlier restore of BACKUP is kept.",
)
@yes_option
@maintained_data_dir_option
@json_option
def restore(
    *,
    backup: Path | None,
    replace: bool,
    allow_damaged: bool,
    data_dir: DataDir,
    as_json: bool,
    abandon_final_blocks: bool = False,
    uploads_only: bool = False,
    yes: bool = False,
) -> None:
    """Restore BACKUP, a folder written by `db backup`. The node must be stopped.

    Missing and damaged image files are restored, and images that were hidden in the backup are hidden again.
    Keys, settings, tokens, the outbox and the record of your checkpoint votes are restored only if they are
    missing. The command warns you if your keys voted for blocks that are not in the backup.

    If the backup is unfinished or damaged, nothing is changed and the exit code is 2.

    Before dropping final blocks, the command counts them and asks you to confirm, unless you pass --yes. The node
    then waits for those blocks, unless you pass --abandon-final-blocks. A miner that had peers also waits
    until it has caught up.

    Without BACKUP, --abandon-final-blocks leaves the chain as it is. The command lists the blocks and votes, and
    requires confirmation or --yes. It fails if it finds a backup with some of the blocks, unless you removed
    them with `db rollback --refuse`. In a witness's own data directory, it compares the votes with the
    running node that your other commands use.
    """
    from facechain.node.maintenance.backups.restore import restore as put_back
    from facechain.node.maintenance.backups.restore import restore_only_uploads

    from .recovery import review_restore, steps_after

    if uploads_only and (replace or abandon_final_blocks):
        raise UsageError(
            "--uploads-only keeps the chain, but --replace and --abandon-final-blocks change it",
            advice="use only one of them",
        )
    if backup is None:
        if not abandon_final_blocks or replace or allow_damaged:
            raise UsageError(
                "BACKUP is missing",
                advice=Step("specify a folder written by ", command_in(None, "db", "backup")),
            )
        _give_up(data_dir, is_waived=yes, as_json=as_json)
        return
    emit_restored = partial(_emit_copy, place={"from": str(backup)}, others="kept", as_json=as_json)
    if uploads_only:
        with bars() as progress:
            done = restore_only_uploads(backup, data_dir, allow_damaged=allow_damaged, progress=progress)
        emit_restored(f"RESTORED: the uploads from {backup}; the chain is unchanged", done=done)
        return
    with _bars_until_drop("restore", is_waived=yes or abandon_final_blocks) as (progress, before_drop):
        done = put_back(
            backup,
            data_dir,
            replace=replace,
            allow_damaged=allow_damaged,
            abandons=abandon_final_blocks,
            before_drop=before_drop,
            progress=progress,
        )
    done, loss = review_restore(data_dir, done, abandons=abandon_final_blocks)
    emit_restored(f"RESTORED: the chain up to height {done.height}, using the backup {backup}", done=done)
    if loss is not None:
        advise(steps_after(data_dir, loss) or "")


def _give_up(data_dir: DataDir, *, is_waived: bool, as_json: bool) -> None:
    """Abandon the lost final blocks without a backup, after listing them and asking for confirmation."""
    from .recovery import give_up, steps_after

    def ask(loss: Loss) -> None:
        compared = f", which the node at {loss.node} does not have" if loss.node else ""
        say_warning(f"this abandons {', and '.join(loss.describe())}{compared}")
        if loss.node is None and not loss.height and not loss.is_refused:
            say_warning(
                "the store has no blocks, so the whole chain will be abandoned; if its disk is just "
                "unmounted, mount it instead"
            )
        condition = "no other node and no backup has these blocks"
        if loss.is_refused:
            condition = "you do not want to undo your rollback"
        if not is_waived and not confirm(f"Continue only if {condition}. Abandon the blocks permanently?"):
            raise RefusedError(
                "not confirmed; nothing was abandoned",
                advice=Step(f"if {condition}, ", changed_command({"--yes": None})),
            )

    loss = give_up(data_dir, ask)
    shown: dict[str, object] = {"height": loss.height} | ({"node": loss.node} if loss.node else {})
    content = shown | {
        "lost_final_height": loss.block.height if loss.block else None,
        "released_votes": sum(len(votes) for _, votes in loss.votes),
        "warnings": list(loss.notes),
    }
    headline = f"ABANDONED: {', and '.join(loss.describe())}"
    if not loss:
        headline = "UNCHANGED: no final blocks are missing, and no key has voted for a missing block"
    lines = [*_answer(headline, shown), *(f"note: {note}" for note in loss.notes)]
    emit_report(content, as_json=as_json, lines=lines)
    advise(steps_after(data_dir, loss) or "")


@contextmanager
def _bars_until_drop(action: str, *, is_waived: bool) -> Iterator[tuple[Progress, BeforeDrop]]:
    """Yield progress bars, and a callback that ends them to warn and ask before final blocks are dropped."""
    with ExitStack() as stack:

        def before_drop(dropped: DroppedBlocks) -> None:
            stack.close()
            say_warning(f"this {action} drops {dropped}")
            require_yes("Drop these blocks?", is_waived=is_waived)

        yield stack.enter_context(bars()), before_drop


@db.command(epilog=examples("facechain db rollback --to 1200", "facechain db rollback --to 1200 --refuse"))
@click.option("--to", "to", required=True, type=int, metavar="HEIGHT", help="Height of the new tip.")
@click.option(
    "--refuse",
    is_flag=True,
    help="Never accept the first removed block again, and drop the administrators' decisions in it.",
)
@click.option(
    "--drop",
    multiple=True,
    metavar="ID",
    help="Drop this statement instead of keeping it in the mempool. Repeatable.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Allow rolling back past an accepted checkpoint, dropping the final blocks above the new tip. "
    "This does not release any votes.",
)
@maintained_data_dir_option
@json_option
def rollback(
    *, to: int, refuse: bool, drop: tuple[str, ...], force: bool, data_dir: DataDir, as_json: bool
) -> None:
    """Remove the newest blocks, and return their statements to the mempool.

    Without --refuse, the node fetches and checks these blocks again when it starts. With --refuse it never
    accepts the oldest removed block again. The administrators' decisions in that block (proposals to change
    roles, approvals and upgrade requests) are then dropped, so that the next block does not repeat them.
    Peers that have the refused block are not banned, and switch to this node's chain when it has more work.
    """
    from facechain.cli.common.hexadecimal import read_hash
    from facechain.node.maintenance.lost_blocks import stop_waiting
    from facechain.node.maintenance.rollback import roll_back

    ids = [read_hash("--drop", text) for text in drop]
    with bars() as progress:
        done = roll_back(data_dir.store, to, refuse=refuse, force=force, drop=ids, progress=progress)
    if force:
        stop_waiting(data_dir)
    content = _fields(done, "height", "tip", "blocks", "statements")
    dropped = [item.hex() for item in done.dropped]
    lines = _answer(f"ROLLED BACK: the chain now ends at height {done.height}", content)
    lines += [f"dropped: {item}" for item in dropped]
    refused = None if done.refused is None else done.refused.hex()
    lines += [f"refused: {refused}"] if refused else []
    emit({**content, "dropped": dropped, "refused": refused}, as_json=as_json, lines=lines)
    if refused:
        _say_what_follows_a_refusal(done.height)
    elif refuse:
        say_note(f"block {done.height} was already the tip, so no block was refused")
    if force or refused:
        _warn_of_votes(data_dir)


def _warn_of_votes(data_dir: DataDir) -> None:
    """Say how to release the keys that have voted for blocks which were just dropped."""
    from facechain.node.maintenance.lost_blocks import reading_store

    from .recovery import stored_refusals

    with reading_store(data_dir.store) as reader:
        _warn(stored_refusals(data_dir, reader))


def _say_what_follows_a_refusal(height: int) -> None:
    say_note(
        f"this node will not follow any chain that contains the refused block {height + 1}, so it stays "
        f"at height {height} until another one is mined"
    )
    say_note(
        "peers that have the refused block are not banned; they will switch once the new chain has more "
        f"work, unless they have a checkpoint above height {height} or would undo more than max_reorg "
        "blocks; in those cases their operators must run this command too"
    )
    say_note(
        "if the same key mines this height again, peers will list the key in `facechain peers equivocations`"
    )


@db.command(epilog=examples("facechain db reindex"))
@click.option(
    "--force",
    is_flag=True,
    help="Drop the final blocks that cannot be rebuilt, and do not wait for peers to bring any blocks back. This does "
    "not release any votes.",
)
@yes_option
@maintained_data_dir_option
@json_option
def reindex(*, data_dir: DataDir, as_json: bool, force: bool = False, yes: bool = False) -> None:
    """Rebuild the state and indexes from the stored blocks.

    This needs as much free disk space as the store occupies. Blocks that cannot be read are left out and
    listed. If the command is interrupted, the store stays as it was. If the store contains blocks from a
    protocol version that this release does not support, the command changes nothing and exits with code 6.

    If blocks are left out, the old store is kept in store/former. A node without configured peers drops final
    blocks only with --force. The command first reports how many there are, and without --force it asks for
    confirmation.
    """
    from facechain.node.configured_peers import has_configured_peers
    from facechain.node.maintenance.lost_blocks import describe_former_store
    from facechain.node.maintenance.reindex import reindex_node

    has_peers = partial(has_configured_peers, data_dir, os.environ)
    with _bars_until_drop("reindex", is_waived=yes or force) as (progress, before_drop):
        done = reindex_node(data_dir, progress, force=force, has_peers=has_peers, before_drop=before_drop)
    content = _fields(done, "height", "tip", "side_blocks", "left_out")
    if done.former_store is not None:
        content["former_store"] = str(done.former_store)
    lines = _answer(f"REINDEXED: the chain up to height {done.height}", content)
    lines += [f"left out: {item}" for item in done.named]
    emit({**content, "named": done.named}, as_json=as_json, lines=lines)
    _warn([describe_former_store(done.former_store)] if done.former_store else [])
    if force:
        _warn_of_votes(data_dir)


@db.command(epilog=examples("facechain db prune --keep 2000", "facechain db prune --keep 2000 --compact"))
@click.option(
    "--keep",
    required=True,
    type=click.IntRange(min=1),
    metavar="N",
    help="Number of recent blocks to keep in full.",
)
@click.option(
    "--compact", is_flag=True, help="Also rewrite the store, to return the freed space to the file system."
)
@yes_option
@maintained_data_dir_option
@json_option
def prune(*, keep: int, compact: bool, data_dir: DataDir, as_json: bool, yes: bool = False) -> None:
    """Delete the per-image records of old batches to save disk space.

    Headers, state, indexes and signed statements are kept. The node can no longer serve the pruned blocks,
    build proofs from them, or switch to a branch that would replace them. If those blocks contain data sets,
    the command says how many, and requires confirmation or --yes.
    """
    from facechain.node.maintenance.prune import check_not_a_mirror, describe_pruning
    from facechain.node.maintenance.prune import prune as drop
    from facechain.node.settings.config import NodeConfig

    check_not_a_mirror(data_dir)
    if keep < NodeConfig().max_reorg:
        say_note(f"after pruning, the node can follow reorganisations of at most {keep} blocks")
    if loss := describe_pruning(data_dir.store, keep):
        say_warning(f"{loss}")
        require_yes("Continue only if another node has these blocks in full. Prune them?", is_waived=yes)
    with bars() as progress:
        done = drop(data_dir.store, keep, shrink=compact, progress=progress)
    content = _fields(done, "height", "pruned_below", "blocks", "dropped_bytes", "file_bytes")
    headline = f"PRUNED: the blocks below height {done.pruned_below} have no image records"
    emit(
        content,
        as_json=as_json,
        lines=_answer(headline if done.blocks else "UNCHANGED: there are no blocks left to prune", content),
    )


@db.group()
def snapshot() -> None:
    """Copy a chain to a new node using a single file."""


@snapshot.command(name="export", epilog=examples("facechain db snapshot export --out chain.snapshot"))
@file_option("--out", required=True, help="New file to write.")
@maintained_data_dir_option
@json_option
def export_command(*, out: Path, data_dir: DataDir, as_json: bool) -> None:
    """Write the chain to a snapshot file.

    The file contains the headers, the state and the block bodies up to the tip. You do not need to stop the
    node.
    """
    from facechain.node.maintenance.snapshot import export_snapshot
    from facechain.node.maintenance.unique_reader_pid import take_free_id

    take_free_id(data_dir.store)
    with bars() as progress:
        done = export_snapshot(data_dir.store, out, progress)
    content = {
        "network": done.network.hex(),
        "height": done.height,
        "hash": done.block_hash.hex(),
        "state_root": done.state_root.hex(),
        "bytes": done.size_bytes,
    }
    lines = _answer(f"EXPORTED: the chain up to height {done.height} is in the file {out}", content)
    emit({"out": str(out), **content}, as_json=as_json, lines=lines)


@snapshot.command(
    name="import",
    epilog=examples(
        "facechain db snapshot import chain.snapshot --expect 00ab…  # hash from a node you trust"
    ),
)
@click.argument("file", type=PathType(exists=True, dir_okay=False))
@click.option(
    "--expect",
    required=True,
    metavar="HASH",
    help="Hash of the snapshot's block, from a node or a person that you trust.",
)
@maintained_data_dir_option
@json_option
def import_command(*, file: Path, expect: str, data_dir: DataDir, as_json: bool) -> None:
    """Create the store of a new node from a snapshot.

    The snapshot must end at the block whose hash you pass with --expect. Its proof of work, block signatures
    and state are checked. The command also writes genesis.json, unless the data directory already has one.
    """
    from facechain.cli.common.hexadecimal import read_hash
    from facechain.node.maintenance.snapshot import import_into_node

    data_dir.create()
    with bars() as progress:
        done, concern = import_into_node(
            data_dir, file, expected=read_hash("--expect", expect), progress=progress
        )
    content = {
        "network": done.network.hex(),
        "height": done.height,
        "hash": done.block_hash.hex(),
        "state_root": done.state_root.hex(),
        "chainwork": f"{done.chainwork:x}",
    }
    emit(content, as_json=as_json, lines=_answer(f"IMPORTED: the chain up to height {done.height}", content))
    warn_of([concern] if concern else [])
