"""Plans the repair of a chain whose newest blocks are dated in the future, as after mining with a clock that was ahead.

Waiting loses nothing, so the plan first says how long that would take. The alternative is to roll the blocks back.
If some are final, that needs `--force`, and the keys that voted for them must be released afterwards.
"""

import os
from bisect import bisect_right
from datetime import timedelta
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

from facechain.consensus.base.display import duration_text, time_text
from facechain.consensus.base.steps import Plan, Step, StepKind
from facechain.consensus.params import Genesis
from facechain.media.dataset.link import BatchLink
from facechain.node.base.clock_health import CLOCK_ADVICE
from facechain.node.index.chain_index import ChainReader
from facechain.node.repair_advice import DOCTOR, abandon_command, command_in
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.last_start import own_api
from facechain.node.settings.run_as_data_dir_owner import access_to
from facechain.node.store.interface import Reader
from facechain.node.store.meta_keys import GENESIS_KEY
from facechain.node.store.schema import Table

from .doctor_findings import DoctorFinding, good, problem
from .errors import MaintenanceRefused
from .lost_blocks import UNREADABLE, reading_store, record_of
from .rollback import lowest_target

LINKS_SHOWN_MAX: Final = 20
BACKUP_NAME: Final = "facechain-before-rollback"


def examine_clock(config: NodeConfig, now_ms: int) -> DoctorFinding:
    """Check that the local clock is not behind the newest stored block. The node may be running."""
    try:
        with reading_store(config.layout.store) as reader:
            found = _diagnose(config, reader, now_ms=now_ms)
    except MaintenanceRefused:
        return good("clock", "there are no blocks to compare it with yet")
    except UNREADABLE:
        return good("clock", "not compared with the newest block, which cannot be read")
    return found or good("clock", "not behind the newest block")


def _diagnose(config: NodeConfig, reader: Reader, *, now_ms: int) -> DoctorFinding | None:
    """Return what to do about a store's blocks from the future, or None if its newest block has a possible time."""
    genesis = Genesis.decode(reader.get(Table.META, GENESIS_KEY) or b"")
    tip, time_ms_at = reader.count(Table.ACTIVE) - 1, partial(_time_ms_at, ChainReader(reader))
    tip_ms, latest_ms = time_ms_at(tip) if tip else genesis.time_ms, now_ms + genesis.params.future_limit_ms
    if tip_ms <= latest_ms:
        return None
    wait = (
        f"if the clock is right, you can wait about {duration_text((tip_ms - latest_ms) / 1_000)}, until "
        f"{time_text(now_ms + tip_ms - latest_ms)}; nothing will be lost, but no blocks will be added in the meantime"
    )
    if genesis.time_ms > latest_ms:
        repair = Plan(
            "a rollback cannot shorten the wait, because the network's own creation time is in the future"
        )
    else:
        kept = bisect_right(range(1, tip + 1), latest_ms, key=time_ms_at)
        repair = _rollback_plan(config, reader, range(kept + 1, tip + 1), genesis.network_id)
    found = (
        f"the newest block is {timedelta(seconds=(tip_ms - now_ms) // 1_000)} ahead of this machine's clock"
    )
    return problem("clock", found, Plan(CLOCK_ADVICE, wait, repair))


def _rollback_plan(config: NodeConfig, reader: Reader, removed: range, network_id: bytes) -> Plan:
    """Return the steps that take the blocks at the heights `removed` off the chain, and let finality continue."""
    root, record, kept = config.data_dir, record_of(config.layout, reader), removed.start - 1
    final = range(removed.start, record.height_in(reader) + 1)
    loss = f"to continue sooner, remove {_blocks(removed)} by following the steps below. "
    loss += (
        f"This abandons the final {_blocks(final)} and all proofs that rely on them"
        if final
        else "No final blocks are affected"
    )
    if kept < lowest_target(reader):
        replace = command_in(root, "db", "restore", "BACKUP", "--replace", "--abandon-final-blocks")
        why = (
            f"this store cannot be rolled back that far, so choose a BACKUP whose height is at most {kept}, "
        )
        removal = Plan(Step(why, "stop the node and run ", replace))
    else:
        rollback = command_in(
            root, "db", "rollback", "--to", str(kept), "--refuse", *(["--force"] if final else [])
        )
        removal = Plan(Step("stop the node and run ", rollback))
        if final or record.highest_vote() > kept:
            removal = Plan(removal, Step("release the votes for those blocks with ", abandon_command(root)))
    resume = command_in(root, "submit", "--resume")
    elsewhere = Step(
        "run ",
        DOCTOR,
        " for every other node that has those blocks and every witness that has its own data directory, "
        "and tell your auditors that the chain has changed",
    )
    return Plan(
        loss,
        _links_in(config, ChainReader(reader), removed, network_id),
        Step("make a backup with ", command_in(root, "db", "backup", "--out", str(_new_backup_folder(root)))),
        removal,
        "start the node",
        Step(
            "before you publish anything else from this machine, run ",
            resume,
            ", and repeat any lost decisions that it lists",
            kind=StepKind.RESUMES,
        ),
        elsewhere if final else None,
    )


def _links_in(config: NodeConfig, chain: ChainReader, heights: range, network_id: bytes) -> str | None:
    """Name the links of the batches in the blocks at `heights`. A batch of several parts is named once."""
    batches: dict[tuple[bytes, bytes], bytes] = {}
    for height in heights:
        for place, batch, _ in chain.batches_at(height):
            statement, header = chain.header_at(place)
            batches.setdefault((header.author, batch.group if batch.part_count > 1 else statement), statement)
    if not batches:
        return None
    node = config.link_address or own_api(config.layout) or f"http://{config.api}"
    shown = list(batches.values())[:LINKS_SHOWN_MAX]
    links = " ".join(str(BatchLink(node=node, batch=batch, network=network_id)) for batch in shown)
    more = f" and {len(batches) - len(shown):,} more" if len(batches) > len(shown) else ""
    return f"these links would stop working until their batches are in a block again: {links}{more}"


def _new_backup_folder(data_dir: Path) -> Path:
    """Return an unused path beside the data directory, or inside it if only that is writable, as in a container."""
    place = data_dir.absolute().parent
    with access_to(place)():
        if not os.access(place, os.W_OK, effective_ids=os.access in os.supports_effective_ids):
            place = data_dir
    paths = (place / f"{BACKUP_NAME}-{number}" for number in count(1))
    return next(path for path in paths if not os.path.lexists(path))


def _time_ms_at(chain: ChainReader, height: int) -> int:
    sealed = chain.sealed_header(chain.block_hash(height) or b"")
    return 0 if sealed is None else sealed.header.time_ms


def _blocks(heights: range) -> str:
    return f"block {heights[0]}" if len(heights) == 1 else f"blocks {heights[0]} to {heights[-1]}"
