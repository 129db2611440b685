"""Formats the receipt of a submitted batch as text."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final

from ...node.client.base.links import is_local_link
from ...node.client.submitting.upload_result import UploadState
from ..common.output import columns, facts

if TYPE_CHECKING:
    from collections.abc import Iterator

    from ...node.client.submitting.batch_splitting_and_receipts import SubmissionReceipt

_PUBLISHED_AS: Final = {
    "published": "public: anyone may get the images",
    "unpublished": "unpublished: the hashes are public, and no node serves the images",
    "private": "private: only exact hashes are public",
    "encrypted": "encrypted: only the viewers that you choose can open the images",
}


def receipt_lines(receipt: SubmissionReceipt, *, verbose: bool = False) -> list[str]:
    """Return the receipt of a batch as lines of text, which end with its link and the command to fetch it.

    With `verbose`, a table of all statements comes first. It is also shown if a statement is missing, and for an
    encrypted batch of several parts, because viewers open it part by part.
    """
    lines = [*facts(_facts(receipt)), *_how_to_fetch(receipt)]
    if not (verbose or receipt.missing or (receipt.publication == "encrypted" and len(receipt.parts) > 1)):
        return lines
    table = [
        (item.label, item.level, "" if item.height is None else str(item.height), (item.id or b"").hex())
        for item in (*receipt.stages, *receipt.parts)
    ]
    return [*columns(("STATEMENT", "RECEIPT", "BLOCK", "ID"), table), "", *lines]


def _facts(receipt: SubmissionReceipt) -> Iterator[tuple[str, object]]:
    upload = receipt.upload
    if receipt.title is not None:
        key = f"key {receipt.author.hex()[:12]}…"
        yield "title", receipt.title
        yield "author", key if receipt.author_name is None else f"{receipt.author_name} ({key})"
    if receipt.batch is not None:
        yield "batch", receipt.batch.hex()
    yield "images", receipt.images
    if receipt.publication is not None:
        yield "published as", _PUBLISHED_AS[receipt.publication]
    yield "receipt", f"{receipt.level} (submitted before)" if receipt.is_resubmission else receipt.level
    yield "confirmations", receipt.confirmations
    skipped = f"{upload.failed} not uploaded" if upload.failed else upload.skipped
    yield "images held by the node", f"{upload.sent}{f' ({skipped})' if skipped else ''}"
    if upload.references is not None:
        yield "references held by the node", upload.references
    if upload.labels is not None:
        yield "labels held by the node", "yes" if upload.labels_state is UploadState.HELD else "no"
    if receipt.missing:
        yield "missing", ", ".join(receipt.missing)
    if receipt.link is not None:
        yield "link", receipt.link
        if is_local_link(receipt.link):
            yield (
                "note",
                "the link works on this machine only, until the node's setting public_url has a public address",
            )


def _how_to_fetch(receipt: SubmissionReceipt) -> list[str]:
    if receipt.link is None or receipt.publication != "published":
        return []
    needs = [] if receipt.confirmations else ["it is in a block"]
    if not (receipt.upload.sent or receipt.can_regenerate):
        needs.append("its files are uploaded")
    once = f", once {' and '.join(needs)}" if needs else ""
    return ["", f"To fetch it{once}:", f"  facechain fetch {shlex.quote(receipt.link)}"]
