"""What the commands share that submit a batch: where it goes, who signs it, and how far it is."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import click

from ..errors import CommandError, UsageError
from .keyring import Passphrases, ledger_key_info, open_key
from .options import gathered
from .output import say

if TYPE_CHECKING:
    from ...consensus.base.signing import LedgerKey
    from ...node.client.batch.folder import BatchFolder
    from ...node.client.submitting.outbox import Group, Outbox
    from ...node.client.submitting.submission import SubmissionReceipt
    from ...node.settings.data_dir import DataDir

Progress = Callable[[str, int, int], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """Where a batch goes, and who signs it."""

    data_dir: DataDir
    api: str
    passphrases: Passphrases
    timeout: float

    @classmethod
    def of(cls, *, data_dir: DataDir, api: str, passphrase_file: Path | None, timeout: float) -> Target:
        """What the options of these names say."""
        return cls(data_dir=data_dir, api=api, passphrases=Passphrases(file=passphrase_file), timeout=timeout)


target_options = gathered("target", Target.of, "data_dir", "api", "passphrase_file", "timeout")


def submit_batch_folder(
    path: Path,
    *,
    key: str,
    target: Target,
    wait: int = 0,
    private: bool = False,
    encrypt: bool = False,
    with_objects: bool = True,
    skip_damaged: bool = False,
    on_receipt: Callable[[SubmissionReceipt], object] = lambda _: None,
) -> SubmissionReceipt:
    """Submit a batch and return its receipt.

    With `encrypt` it is private, and its images are uploaded encrypted.

    `on_receipt` is also called when something fails after a part was acknowledged: the receipt then says what is
    missing.

    Raises:
        BatchRejected: the batch is not what it should be.
        CommandError: as in the exit codes of the command; the batch is then in the outbox.
    """
    from ...node.client.batch.sealing import sealed_records
    from ...node.client.submitting.authoring import known_network
    from ...node.client.submitting.outbox import Outbox
    from ...node.client.submitting.submission import make_draft

    with bars() as progress:
        folder = read_folder(path, progress, skip_damaged=skip_damaged)
        author = open_key(target.data_dir, key, target.passphrases) if encrypt else None
        records = folder.records
        if author is not None:
            records = sealed_records(folder, author)
        draft = make_draft(
            folder,
            author=ledger_key_info(target.data_dir, key).public,
            network=known_network(target.data_dir),
            key=key,
            private=private,
            wait=wait,
            with_objects=with_objects,
            sealed=encrypt,
        )
        outbox = Outbox.of(target.data_dir)
        group = outbox.keep(draft, records, folder.looks)
        return deliver(
            target,
            outbox,
            group,
            key=key,
            wait=wait,
            folder=folder,
            with_objects=with_objects,
            progress=progress,
            on_receipt=on_receipt,
            author=author,
        )


def read_folder(path: Path, progress: Progress, *, skip_damaged: bool) -> BatchFolder:
    """Read a batch, and say which files are not in it."""
    from ...node.client.batch.folder import read_batch
    from ...node.client.batch.plain import listed

    folder = read_batch(
        path, on_progress=lambda done, total: progress("read", done, total), skip_damaged=skip_damaged
    )
    if folder.left_out:
        say(f"left out: {listed(folder.left_out)}")
    if folder.litter:
        say(f"left out as hidden or made by a system: {listed(folder.litter)}")
    for item in folder.damaged:
        say(f"skipped: {item.diagnostics()}")
    return folder


def deliver(
    target: Target,
    outbox: Outbox,
    group: Group,
    *,
    key: str,
    wait: int,
    folder: BatchFolder | None,
    with_objects: bool | None,
    progress: Progress,
    on_receipt: Callable[[SubmissionReceipt], object],
    author: LedgerKey | None = None,
) -> SubmissionReceipt:
    """Take a batch from the outbox to the node; see `submit_batch_folder`. `author`: the key, where it is open already."""
    from ...node.client.base.access import ask_node
    from ...node.client.base.api import NodeApi
    from ...node.client.submitting.delivery import Delivery, kept_in_outbox

    started: list[Delivery] = []

    def open_author() -> LedgerKey:
        if author is not None:
            return author
        if not key:
            raise UsageError(
                "option --key", expected="the key of a batch that a program submitted", got="none"
            )
        return open_key(target.data_dir, key, target.passphrases)

    async def run(client: NodeApi) -> SubmissionReceipt:
        delivery = Delivery(
            client,
            outbox,
            group,
            open_key=open_author,
            timeout_seconds=target.timeout,
            folder=folder,
            with_objects=with_objects,
            on_progress=progress,
        )
        started.append(delivery)
        return await delivery.run(wait=wait)

    with group.locked():
        try:
            receipt = ask_node(target.api, target.data_dir, run)
        except CommandError as error:
            known = started[0].receipt if started else None
            if known is not None and any(item.id is not None for item in known.parts):
                progress("", 1, 1)
                on_receipt(known)
            raise kept_in_outbox(error) from error.__cause__
    on_receipt(receipt)
    return receipt


@contextmanager
def bars() -> Iterator[Progress]:
    """One progress line on stderr, on a terminal only; it goes when its step is done, so that nothing sticks to it."""
    shown = sys.stderr.isatty()

    def report(step: str, done: int, total: int) -> None:
        if shown:
            line = f"{step} {done} of {total}" if done < total else ""
            click.echo(f"\r\x1b[K{line}", nl=False, err=True)

    try:
        yield report
    finally:
        if shown:
            click.echo("\r\x1b[K", nl=False, err=True)
