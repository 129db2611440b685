"""`facechain erase` submits a statement that makes every node delete the files of an image or a batch."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from ..common.keyring import Passphrases, open_key
from ..common.options import examples, signing_options
from ..common.output import emit, say
from ..common.submit_statement import read_target, receipt_json, receipt_lines

if TYPE_CHECKING:
    from ...node.settings.data_dir import DataDir


@click.command(
    epilog=examples("facechain erase image.png --key alice --wait 1", "facechain erase 9d3e…01 --key admin"),
)
@click.argument("target", metavar="IMAGE|HASH|BATCH")
@signing_options
def erase(
    *,
    target: str,
    key: str,
    passphrase_file: Path | None,
    data_dir: DataDir,
    api: str,
    wait: int,
    timeout: float,
    as_json: bool,
) -> None:
    """Delete the files of registered images from all nodes.

    Name one image or a whole batch. This cannot be undone. Nodes delete the file, its thumbnail, its C2PA
    manifest and the small copy used to recognise edits of it. They never accept or fetch the file again. The
    registration stays valid, and audits say that the file was erased. Sign with the key that first registered
    the file, or with an administrator's key.

    An image that still waits in the outbox of the data directory is never uploaded. It is registered all the
    same, and the erasure request is sent with it.
    """
    from ...node.client.base.api_tokens import ask_node
    from ...node.client.marking.backlog import queued_images
    from ...node.client.submitting import erasure
    from ...node.client.submitting.outbox import Outbox
    from ...node.client.submitting.statement_signing import Author, known_network

    wanted, outbox = read_target(target), Outbox.of(data_dir)
    opened = open_key(data_dir, key, Passphrases(file=passphrase_file))
    author = Author(key=opened, network_id=known_network(data_dir))
    queued = queued_images(outbox, wanted)
    done = ask_node(
        api,
        data_dir,
        lambda client: erasure.erase(
            client, outbox, author, wanted, wait=wait, timeout_seconds=timeout, queued=queued
        ),
    )
    for warning in done.warnings:
        say(f"warning: {warning}")
    receipts = [receipt_json(status) for status in done.statements]
    content = {
        **(receipts[-1] if receipts else {}),
        "statements": receipts,
        "files": done.files,
        "waiting": done.waiting,
        "warnings": list(done.warnings),
    }
    lines = [line for status in done.statements for line in receipt_lines("erasure", status)]
    files = f"{done.files:,} {'file' if done.files == 1 else 'files'}"
    if receipts:
        lines += ["", f"Each node deletes {files} when it has that block."]
    if done.waiting:
        lines.append(
            "The image waits in the outbox, and its file will not be uploaded. The erasure request is sent with "
            "its registration, by a marking client or by `facechain submit --resume`."
        )
    emit(content, as_json=as_json, lines=lines)
