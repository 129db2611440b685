"""`facechain outbox` lists and drops the batches that were submitted from this data directory."""

from contextlib import suppress
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.options import data_dir_option, examples, json_option
from facechain.cli.common.output import columns, emit, facts, plain, say, say_warning
from facechain.cli.errors import CheckFailedError, NotFoundError, describe
from facechain.client.base.hash_parsing import parse_hash
from facechain.consensus.base.steps import Command, Step, StepKind

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

    from facechain.client.marking.manage_queued_images import Backlog
    from facechain.client.submitting.outbox.store import OutboxBatch
    from facechain.system.data_dir import DataDir

_RESUME = Step("to send it, run ", Command("facechain submit --resume"), kind=StepKind.RESUMES)
_DIGITS_SHOWN = 12
_DAMAGED = "damaged"
_UNSENT = "unsent-"
"""Marks an id that only the outbox knows, because no node has the whole batch."""


@click.group()
def outbox() -> None:
    """List and drop the batches that you submitted."""


@outbox.command(name="list", epilog=examples("facechain outbox list", "facechain outbox list --json"))
@data_dir_option
@json_option
def list_command(*, data_dir: DataDir, as_json: bool) -> None:
    """List batches and their last known status, oldest first, followed by images queued by marking clients.

    `fetch`, `audit` and `retract` accept the ID of a batch that is in a block.
    """
    from facechain.client.marking.manage_queued_images import backlogs
    from facechain.client.submitting.outbox.store import Outbox

    damaged = warn_of_damaged(data_dir)
    content = [
        _damaged_summary(batch) if batch.path in damaged else _summary(batch)
        for batch in Outbox.of(data_dir).batches()
    ]
    content += [row for backlog in backlogs(data_dir.root) for row in _marking_rows(backlog)]
    rows = [
        (_shown_id(item), f"{item['images']:,}" if item["images"] else "?", item["state"], item["source"])
        for item in content
    ]
    lines = columns(("ID", "IMAGES", "STATE", "FROM"), rows) if rows else ["the outbox is empty"]
    emit(content, as_json=as_json, lines=lines)


@outbox.command(
    epilog=examples("facechain outbox receipt 3cfd01b2", "facechain outbox receipt 3cfd01b2 --json")
)
@click.argument("batch", metavar="ID|LINK")
@data_dir_option
@json_option
def receipt(*, batch: str, data_dir: DataDir, as_json: bool) -> None:
    """Show the last known receipt of a batch. The first few digits of its ID are enough."""
    content = _find(data_dir, batch).receipt()
    if content is None:
        raise NotFoundError(
            f"batch {batch} has no receipt yet",
            advice=_RESUME,
        )
    shown = {name: content[name] for name in ("images", "level", "confirmations", "missing", "batches")}
    if content.get("link"):
        shown["link"] = content.get("link_with_mirrors") or content["link"]
    emit(content, as_json=as_json, lines=facts((name, plain(value)) for name, value in shown.items()))


@outbox.command(epilog=examples("facechain outbox drop 3cfd01b2"))
@click.argument("batch", metavar="ID|LINK")
@data_dir_option
def drop(*, batch: str, data_dir: DataDir) -> None:
    """Remove a batch, a withdrawn stage or a lost decision from the outbox.

    Once you drop a batch, `submit --resume` no longer sends it. If a node has already received the batch, it still
    goes onto the chain; use `facechain retract` to withdraw it.

    New batches reuse the stages that you signed earlier, so they are refused if their model or its data was
    withdrawn. Drop the stage named in the error only if the reason for the withdrawal does not apply to new images.
    The next batch then registers the stage again, and earlier images stay withdrawn.

    `submit --resume` and `doctor` report any withdrawal, erasure, reinstatement or role change that the chain has
    lost. If you do not want to repeat one, drop its ID.
    """
    from facechain.client.marking.manage_queued_images import forget_stage
    from facechain.client.submitting.outbox.sent_decisions import dismiss_decision
    from facechain.client.submitting.outbox.store import Outbox

    if (stage := parse_hash(batch)) is not None and forget_stage(Outbox.of(data_dir), stage):
        say(f"dropped stage {stage.hex()}; the next batch that needs it will register it again")
        return
    if len(batch) >= _DIGITS_SHOWN and (decision := dismiss_decision(Outbox.of(data_dir), batch.lower())):
        say(f"dismissed {decision.hex()}; it will no longer be reported if it is missing from the chain")
        return
    saved = _find(data_dir, batch)
    state = _DAMAGED if saved.damage() else _summary(saved)["state"]
    saved.drop()
    say(f"dropped {saved.path.name}, which was {state}")
    warn_of_damaged(data_dir, with_statements=False)


def warn_of_damaged(data_dir: DataDir, *, with_statements: bool = True) -> Collection[Path]:
    """Print a warning with advice for each damaged batch in the outbox, and return their folders."""
    from facechain.client.submitting.outbox.store import Outbox

    damaged = Outbox.of(data_dir).damaged(with_statements=with_statements)
    for error in damaged.values():
        say_warning(describe(error))
    return damaged.keys()


def _shown_id(row: dict[str, Any]) -> str:
    if row["batch"] is not None:
        return str(row["batch"][:_DIGITS_SHOWN])
    if row["state"] == _DAMAGED:
        return str(row["id"][:_DIGITS_SHOWN])
    return "-" if row.get("marking") else f"{_UNSENT}{row['id'][:_DIGITS_SHOWN]}"


def _summary(batch: OutboxBatch) -> dict[str, Any]:
    draft, known = batch.draft(), batch.receipt()
    return {
        "id": batch.path.name,
        "batch": batch.batch_id(),
        "title": draft.title,
        "link": None if known is None else known.get("link"),
        "images": len(batch.records()),
        "state": "not sent" if known is None else str(known["level"]),
        "path": draft.path,
        "source": draft.source,
        "key": draft.key,
        "network": None if draft.network is None else draft.network.hex(),
    }


def _damaged_summary(batch: OutboxBatch) -> dict[str, Any]:
    return {
        "id": batch.path.name,
        **dict.fromkeys(("batch", "title", "link", "network")),
        "images": 0,
        "state": _DAMAGED,
        "path": "",
        "source": str(batch.path),
        "key": "",
    }


def _marking_rows(backlog: Backlog) -> list[dict[str, Any]]:
    """Return the rows of `facechain outbox list` for images that were marked as AI-generated and await registration.

    `backlog` counts those of one signing key. There is one row for the images that are not sent yet, and one
    for those that are sent but unconfirmed. Empty rows are left out.
    """
    key = backlog.key.hex()
    row = {
        "id": key,
        **dict.fromkeys(("batch", "title", "link")),
        "path": "",
        "source": f"marking client of key {key}",
        "key": key,
        "network": None,
    }
    states = {"not sent": backlog.unsent, "unconfirmed": backlog.unconfirmed}
    return [
        {**row, "images": images, "state": state, "marking": True}
        for state, images in states.items()
        if images
    ]


def _names(batch: OutboxBatch) -> tuple[str, ...]:
    """Return a batch's name in the outbox, and its id on the chain if it has one."""
    with suppress(CheckFailedError, OSError, LookupError, TypeError):
        return tuple(filter(None, (batch.path.name, batch.batch_id())))
    return (batch.path.name,)


def _is_named(batch: OutboxBatch, start: str) -> bool:
    """Return whether a name of the batch has this start, or its link has this id, which may be its first part's."""
    if any(name.startswith(start) for name in _names(batch)):
        return True
    with suppress(CheckFailedError, OSError):
        return f"/{start}?" in str((batch.receipt() or {}).get("link"))
    return False


def _may_be_on(batch: OutboxBatch, network: bytes | None) -> bool:
    with suppress(CheckFailedError, OSError):
        return network in {None, batch.draft().network}
    return True


def _find(data_dir: DataDir, batch: str) -> OutboxBatch:
    from facechain.client.base.links import read_link
    from facechain.client.marking.queue import keys_with_backlog
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.media.dataset.link import is_web_address

    batches, start = tuple(Outbox.of(data_dir).batches()), batch.lower().removeprefix(_UNSENT)
    if is_web_address(batch):
        link = read_link(batch)
        batches = tuple(saved for saved in batches if _may_be_on(saved, link.network))
        start = batch = link.batch.hex()
    matches = [saved for saved in batches if _is_named(saved, start)]
    if not matches and any(key.hex().startswith(batch.lower()) for key in keys_with_backlog(data_dir.root)):
        raise NotFoundError(
            f"{batch} is not a batch but a marking client's queue, and customers may already have its images",
            advice=_RESUME,
        )
    if len(matches) != 1:
        is_shared = len({_names(saved)[-1] for saved in matches}) == 1
        names = ", ".join(saved.path.name for saved in matches)
        raise NotFoundError(
            f"{batch} matches {len(matches)} batches in the outbox, but must match exactly one",
            advice=f"use one of their outbox names instead: {names}"
            if is_shared
            else Step("to see their IDs, run ", Command("facechain outbox list")),
        )
    return matches[0]
