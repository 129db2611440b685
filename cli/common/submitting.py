"""Submits a batch of images to a node and reports the progress, for the commands `submit` and `produce`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..errors import CommandError, UsageError
from .keyring import Passphrases, ledger_key_info, open_key
from .options import gathered
from .output import say, say_left_out
from .progress import Progress
from .progress import bars as bars  # noqa: PLC0414 - exported

if TYPE_CHECKING:
    from ...consensus.base.signing import LedgerKey
    from ...media.marks.model import Model
    from ...node.client.base.api import NodeApi
    from ...node.client.batch.folder import BatchFolder
    from ...node.client.submitting.outbox import Group, Outbox
    from ...node.client.submitting.sequence import Submitter
    from ...node.client.submitting.submission import SubmissionReceipt
    from ...node.settings.data_dir import DataDir


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The node, data directory, passphrase source and timeout (in seconds) with which a batch is submitted."""

    data_dir: DataDir
    api: str
    passphrases: Passphrases
    timeout: float

    @classmethod
    def of(cls, *, data_dir: DataDir, api: str, passphrase_file: Path | None, timeout: float) -> Target:
        """Build an instance from the values of the command-line options."""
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
    unpublished: bool = False,
    with_objects: bool = True,
    skip_damaged: bool = False,
    model: Model | None = None,
    on_receipt: Callable[[SubmissionReceipt], object] = lambda _: None,
) -> SubmissionReceipt:
    """Submit a batch and return its receipt.

    With `encrypt` the batch is private, and its images are uploaded encrypted. `on_receipt` is also called if
    the submission fails after the node has acknowledged a part. The receipt then lists what is missing.

    Raises:
        BatchRejected: the batch is invalid.
        CommandError: the submission failed. The batch stays in the outbox.
    """
    from ...node.client.submitting.authoring import known_network
    from ...node.client.submitting.outbox import Outbox

    with bars() as progress:
        folder = read_folder(path, progress, skip_damaged=skip_damaged)
        opened = open_key(target.data_dir, key, target.passphrases) if encrypt else None
        author, network = ledger_key_info(target.data_dir, key).public, known_network(target.data_dir)
        return _run(
            lambda submitter: submitter.submit(
                folder,
                author=author,
                network=network,
                key_name=key,
                wait=wait,
                private=private,
                encrypt=encrypt,
                unpublished=unpublished,
                upload=with_objects,
                model=model,
            ),
            target,
            Outbox.of(target.data_dir),
            key=opened or key,
            progress=progress,
            on_receipt=on_receipt,
        )


def read_folder(path: Path, progress: Progress, *, skip_damaged: bool) -> BatchFolder:
    """Read a batch's images, and report on stderr which files were skipped."""
    from ...media.files.finder import LeftOut
    from ...node.client.batch.folder import read_batch

    folder = read_batch(
        path, on_progress=lambda done, total: progress("read", done, total), skip_damaged=skip_damaged
    )
    say_left_out(LeftOut(path=path, others=folder.left_out, litter=folder.litter))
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
    """Send a batch that is already in the outbox to the node. Pass `author` if `key` has already been decrypted."""
    return _run(
        lambda submitter: submitter.deliver(group, wait=wait, folder=folder, upload=with_objects),
        target,
        outbox,
        key=author or key,
        progress=progress,
        on_receipt=on_receipt,
    )


def _run(
    task: Callable[[Submitter], Awaitable[SubmissionReceipt]],
    target: Target,
    outbox: Outbox,
    *,
    key: LedgerKey | str,
    progress: Progress,
    on_receipt: Callable[[SubmissionReceipt], object],
) -> SubmissionReceipt:
    """Run `task` with a `Submitter` for the target node, then report its receipt and warnings.

    `key` is a decrypted key, or the name of a key that is decrypted when it is first needed.
    """
    from ...node.client.base.access import ask_node
    from ...node.client.submitting.delivery import kept_in_outbox
    from ...node.client.submitting.sequence import Submitter

    warned: set[str] = set()

    def warn(warning: str) -> None:
        if warning not in warned:
            warned.add(warning)
            say(f"warning: {warning}")

    def open_author() -> LedgerKey:
        if not key:
            raise UsageError(
                "this batch was submitted by a program, so its key is not known",
                advice="name the key with --key",
            )
        return open_key(target.data_dir, key, target.passphrases) if isinstance(key, str) else key

    def report_failure(error: CommandError, receipt: SubmissionReceipt | None) -> None:
        kept_in_outbox(error)
        if receipt is not None:
            progress("", 1, 1)
            on_receipt(receipt)

    def run(client: NodeApi) -> Awaitable[SubmissionReceipt]:
        submitter = Submitter(
            client=client,
            outbox=outbox,
            open_key=open_author,
            timeout_seconds=target.timeout,
            on_progress=progress,
            on_failure=report_failure,
            on_warning=warn,
        )
        return task(submitter)

    receipt = ask_node(target.api, target.data_dir, run)
    for warning in receipt.warnings:
        warn(warning)
    on_receipt(receipt)
    _warn_about_uploads(receipt.objects)
    return receipt


def _warn_about_uploads(objects: Mapping[str, Any]) -> None:
    if objects.get("failed"):
        say(
            f"warning: {objects['failed']} of the files were not uploaded: {objects['skipped']}. "
            "Their registration is not affected. To try again, run `facechain submit --resume`"
        )
    if objects.get("not_shared"):
        say(
            f"note: only this node will serve {objects['not_shared']} of the files: nodes do not pass on files over 4 MiB"
        )
