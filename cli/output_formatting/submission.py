"""Formats the receipt of a submitted batch as text."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final

from ...media.verdict.sentence_formatting import sentence
from ...node.client.base.links import is_local_link
from ...node.client.submitting.upload_result import UploadState
from ..common.output import columns, facts
from .short_texts import author_text, images_text

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

    from ...node.client.submitting.batch_splitting_and_receipts import SubmissionReceipt

_LOCAL_LINK: Final = (
    "the link works on this machine only, until the node's setting public_url has a public address"
)
_PUBLISHED_AS: Final = {
    "published": "public: anyone may get the images",
    "unpublished": "unpublished: the hashes are public, and no node serves the images",
    "private": "private: only exact hashes are public",
    "encrypted": "encrypted: only the viewers that you choose can open the images",
}


def receipt_lines(receipt: SubmissionReceipt, *, verbose: bool = False) -> list[str]:
    """Return the receipt of a batch as lines of text: in brief, or in full with `verbose` or if anything is missing."""
    if not (verbose or receipt.missing or receipt.upload.failed):
        return brief_receipt_lines(receipt, rows=[("terms", _terms(receipt))])
    return [*_statement_table(receipt), "", *facts(_facts(receipt)), *_how_to_fetch(receipt)]


def brief_receipt_lines(
    receipt: SubmissionReceipt, *, folder: Path | None = None, rows: Iterable[tuple[str, object]] = ()
) -> list[str]:
    """Return what became of a batch, by whom it is, and its link. `rows` are shown before the link."""
    is_public = receipt.publication == "published"
    has_files = not receipt.upload.failed and (receipt.upload.sent or receipt.can_regenerate)
    word = "PUBLISHED" if is_public and has_files else "REGISTERED"
    first = f"{word if receipt.confirmations else 'SUBMITTED'}: {images_text(receipt.images)}"
    first += "" if folder is None else f" from the folder {folder}"
    first += "" if receipt.confirmations else ", waiting for a block"
    first += " (submitted before)" if receipt.is_resubmission else ""
    shown: list[tuple[str, object]] = [] if receipt.title is None else [("title", receipt.title)]
    shown += [("author", author_text(receipt.author, receipt.author_name)), *rows]
    if is_public and not has_files and receipt.upload.files_state is UploadState.NOT_TAKEN:
        shown.append(("files", "not uploaded, so the batch cannot be fetched"))
        shown.append(("cause", receipt.upload.skipped))
    elif is_public and not has_files:
        shown.append(("files", "not all uploaded, so the batch cannot be fetched yet"))
    elif receipt.publication is not None and not is_public:
        shown.append(("files", _PUBLISHED_AS[receipt.publication]))
    if receipt.link is not None:
        shown.append(("link", receipt.link))
    elif receipt.batch is not None:
        shown.append(("batch", receipt.batch.hex()))
    lines = [first, *facts(shown)]
    if is_public and receipt.link is not None and is_local_link(receipt.link):
        lines.insert(1, sentence(_LOCAL_LINK))  # scripts take the link from the last line
    return lines


def _terms(receipt: SubmissionReceipt) -> str:
    if receipt.has_earlier_model:
        return "those of the model that was registered before; `facechain audit` shows them"
    return receipt.terms or "not stated"


def _statement_table(receipt: SubmissionReceipt) -> list[str]:
    table = [
        (item.label, item.level, "" if item.height is None else str(item.height), (item.id or b"").hex())
        for item in (*receipt.stages, *receipt.parts)
    ]
    return columns(("STATEMENT", "RECEIPT", "BLOCK", "ID"), table)


def _facts(receipt: SubmissionReceipt) -> Iterator[tuple[str, object]]:
    upload = receipt.upload
    if receipt.title is not None:
        yield "title", receipt.title
        yield "author", author_text(receipt.author, receipt.author_name)
    if receipt.batch is not None:
        yield "batch", receipt.batch.hex()
    yield "images", receipt.images
    if receipt.terms is not None:
        yield "terms", receipt.terms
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
        if is_local_link(receipt.link):
            yield "note", _LOCAL_LINK
        yield "link", receipt.link


def _how_to_fetch(receipt: SubmissionReceipt) -> list[str]:
    if receipt.link is None or receipt.publication != "published":
        return []
    needs = [] if receipt.confirmations else ["it is in a block"]
    if not (receipt.upload.sent or receipt.can_regenerate):
        needs.append("its files are uploaded")
    once = f", once {' and '.join(needs)}" if needs else ""
    return ["", f"To fetch it{once}:", f"  facechain fetch {shlex.quote(receipt.link)}"]
