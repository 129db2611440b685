"""Formats the receipt of a submitted batch as text."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..common.output import columns, facts

if TYPE_CHECKING:
    from ...node.client.submitting.batch_splitting_and_receipts import SubmissionReceipt


def receipt_lines(receipt: SubmissionReceipt) -> list[str]:
    """Return the receipt for a submitted batch of images as lines of text.

    A batch that fits in one statement is shown with that statement's id, which other commands accept. A
    larger batch is split into several statements, and is shown with the id of that group of statements.
    """
    ids = [item.id for item in receipt.parts if item.id is not None]
    rows: list[tuple[str, object]] = [
        ("batch", ids[0].hex()) if len(ids) == len(receipt.parts) == 1 else ("group", receipt.group.hex()),
        ("images", receipt.images),
        ("receipt", f"{receipt.level} (submitted before)" if receipt.is_resubmission else receipt.level),
        ("confirmations", receipt.confirmations),
    ]
    failed = receipt.objects.get("failed")
    skipped = f"{failed} not uploaded" if failed else receipt.objects.get("skipped")
    rows.append(("images held by the node", f"{receipt.objects['sent']}{f' ({skipped})' if skipped else ''}"))
    if "references" in receipt.objects:
        rows.append(("references held by the node", receipt.objects["references"]))
    if "labels" in receipt.objects:
        rows.append(("labels held by the node", "yes" if receipt.objects["labels"] == "held" else "no"))
    if receipt.missing:
        rows.append(("missing", ", ".join(receipt.missing)))
    table = [
        (item.label, item.level, "" if item.height is None else str(item.height), (item.id or b"").hex())
        for item in (*receipt.stages, *receipt.parts)
    ]
    return [*facts(rows), "", *columns(("STATEMENT", "RECEIPT", "BLOCK", "ID"), table)]
