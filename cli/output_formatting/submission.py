"""Formats the receipt of a submitted batch as text, and the plan of a dry run in the same layout."""

from typing import TYPE_CHECKING, Final

from facechain.cli.common.output import columns, facts, plain
from facechain.client.base.node_url import is_local_link
from facechain.client.submitting.uploads.upload_result import ONLY_LIST_HELD, UploadState
from facechain.consensus.base.display import counted
from facechain.system.command_lines import quote_url

from .short_texts import author_text

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence
    from pathlib import Path

    from facechain.client.submitting.preparing.batch_plan import BatchPlan
    from facechain.client.submitting.receipts import SubmissionReceipt
    from facechain.client.submitting.request import SubmitRequest
    from facechain.media.dataset.file_list import FolderSummary

_LOCAL_LINK: Final = (
    "the link works on this machine only, until the node's public_url is set to a public address"
)
_NOTHING_LEFT: Final = "no images are left, so nobody can fetch this batch"
_PUBLISHED_EARLIER: Final = "public: they were registered as public before, so nodes may serve them"
_PUBLISHED_AS: Final = {
    "published": "public: anyone can download the images",
    "unpublished": "unpublished: the hashes are public, and no node serves the images",
    "private": "private: only exact hashes and the batch's description are public",
    "encrypted": "encrypted: only viewers you choose can open the images",
}


def receipt_lines(receipt: SubmissionReceipt, *, verbose: bool = False) -> list[str]:
    """Return the receipt of a batch as lines of text: in brief, or in full with `verbose` or if anything is missing."""
    if (cause := receipt.upload.transfer_error) is not None:
        return [f"UPLOAD FAILED: {cause}", "", *_statement_table(receipt), "", *facts(_facts(receipt))]
    if not (verbose or receipt.missing or receipt.upload.failed):
        terms = _terms_text(receipt.terms, has_earlier_model=receipt.has_earlier_model)
        return brief_receipt_lines(receipt, rows=[("terms", terms)])
    return [*_statement_table(receipt), "", *facts(_facts(receipt)), *_how_to_fetch(receipt)]


def brief_receipt_lines(
    receipt: SubmissionReceipt, *, folder: Path | None = None, rows: Iterable[tuple[str, object]] = ()
) -> list[str]:
    """Return what became of a batch, by whom it is, and its link. `rows` are shown before the link."""
    is_public = receipt.publication == "published"
    has_files = not receipt.upload.failed and (receipt.upload.sent or receipt.can_regenerate)
    has_files = has_files and not receipt.upload.lacks_attachments
    word = "PUBLISHED" if is_public and has_files and not _is_empty(receipt) else "REGISTERED"
    first = f"{word if receipt.confirmations else 'SUBMITTED'}: {counted(receipt.images, 'image')}"
    first += "" if folder is None else f" from the folder {folder}"
    first += "" if receipt.confirmations else ", waiting for a block"
    first += " (submitted before)" if receipt.is_resubmission else ""
    shown: list[tuple[str, object]] = [] if receipt.title is None else [("title", receipt.title)]
    shown += [("author", author_text(receipt.author, receipt.author_name)), *rows]
    shown += [*_version_rows(receipt), *_folder_rows(receipt)]
    if _is_empty(receipt):
        shown.append(("files", _NOTHING_LEFT))
    elif receipt.upload.attachments == ONLY_LIST_HELD:
        shown.append(
            (
                "files",
                "not uploaded; to add the proof to your folder, run `facechain fetch LINK --out FOLDER`",
            )
        )
    elif is_public and receipt.upload.files_state is UploadState.NONE_DUE:
        shown.append(("files", _PUBLISHED_EARLIER))
    elif is_public and not has_files and receipt.upload.files_state is UploadState.NOT_TAKEN:
        shown.append(("files", "not uploaded, so the batch cannot be fetched"))
        shown.append(("cause", receipt.upload.skipped))
    elif is_public and not has_files:
        shown.append(("files", "not all uploaded, so the batch cannot be fetched yet"))
    elif receipt.publication is not None and not is_public:
        shown.append(("files", _PUBLISHED_AS[receipt.publication]))
    if receipt.confirmations and (blocks := _blocks_text(receipt)):
        shown.append(("block", blocks))
    if receipt.link is not None:
        shown.append(("link", receipt.link_with_mirrors or receipt.link))
    elif receipt.batch is not None:
        shown.append(("batch", receipt.batch.hex()))
    return [first, *facts(shown)]  # scripts take the link from the last line


def plan_lines(
    plan: BatchPlan,
    request: SubmitRequest,
    *,
    author_name: str | None,
    listed: Sequence[tuple[str, str]],
    verbose: bool,
) -> list[str]:
    """Return what a submission would publish, by whom, on which terms and how publicly.

    `listed` has the rows that name the registered and the attached files.
    """
    is_public = plan.publication == "published" and not plan.already_public
    files = _PUBLISHED_AS["encrypted" if request.encrypt else plan.publication]
    if plan.already_public == plan.images:
        files = _PUBLISHED_EARLIER if plan.publication == "published" else _PUBLISHED_AS[plan.publication]
    elif plan.already_public:
        files += f", except for {counted(plan.already_public, 'image')} of which more is public already"
    if is_public and not request.upload:
        files = "not uploaded: the hashes are public, and the files may be uploaded later"
    author = author_text(request.author, author_name) if request.author else "not chosen yet; pass --key"
    from facechain.media.dataset.stage_records import is_statement_id

    has_earlier_model = plan.model is not None and is_statement_id(plan.model)
    rows: list[tuple[str, object]] = [] if plan.title is None else [("title", plan.title)]
    rows += [("author", author), ("terms", _terms_text(plan.terms, has_earlier_model=has_earlier_model))]
    rows += [(name, text) for name, text in (("model", plan.model), ("replaces", plan.replaces)) if text]
    rows.append(("files", files))
    if plan.registered:
        rows.append(registered_row(plan.registered))
    if plan.folder is not None:
        summary = public_folder_rows(plan.folder, is_uploaded=request.upload)
        rows += [row for row in summary if row[0] not in {name for name, _ in listed}]
    if plan.published_labels:
        rows.append(("labels", f"these columns become public: {', '.join(plan.published_labels)}"))
    if plan.questions and not request.yes:
        rows.append(("asks", f"about {len(plan.questions)} of the warnings, so a script needs --yes"))
    rows += [("not checked", subject) for subject in plan.unchecked]
    if verbose:
        rows += _plan_details(plan)
    word = "PUBLISH" if is_public and request.upload else "REGISTER"
    return [f"WOULD {word}: {counted(plan.images, 'image')}", *facts([*rows, *listed])]


def _plan_details(plan: BatchPlan) -> Iterator[tuple[str, object]]:
    sizes = plan.sizes or ((plan.images, plan.width, plan.height),)
    yield (
        "sizes",
        ", ".join(f"{width} x {height} ({counted(count, 'image')})" for count, width, height in sizes),
    )
    yield "stages", plain(plan.stages)
    yield "parts", f"{len(plan.parts)} ({plan.payload_bytes:,} bytes)"
    yield "network", plan.network_id.hex()


def public_folder_rows(folder: FolderSummary, *, is_uploaded: bool) -> Iterator[tuple[str, object]]:
    """Yield the output rows that list what a published folder makes public besides its images."""
    yield (
        "public",
        f"the path, size and hash of each file ({folder.files:,})"
        + (", and the files" if is_uploaded else ""),
    )
    if folder.shards:
        yield (
            "shards",
            f"{folder.shards:,} ({folder.shard_bytes:,} bytes), which you host; the names of their images are public too",
        )
    if folder.attachments:
        more = folder.attachments - len(folder.examples)
        names = ", ".join(folder.examples) + (f" and {more:,} more" if more else "")
        yield "attached", f"{names} ({folder.attachment_bytes:,} bytes)"


def registered_row(counted: Sequence[tuple[str, int]]) -> tuple[str, str]:
    """Return the output row that says which images of a folder are registered as AI-generated."""
    from facechain.media.dataset.image_groups import describe_groups

    return "claim", f"registered as AI-generated: {describe_groups(counted)}"


def _folder_rows(receipt: SubmissionReceipt) -> Iterator[tuple[str, object]]:
    if receipt.registered:
        yield registered_row(receipt.registered)
    if receipt.model_file is not None:
        state = (
            "not uploaded"
            if receipt.upload.lacks_attachments
            else "public; `facechain fetch --include-model` downloads it"
        )
        yield "model", f"{receipt.model_file} is {state}"
    if receipt.folder is not None:
        yield from public_folder_rows(
            receipt.folder, is_uploaded=receipt.upload.files_state is not UploadState.KEPT_BACK
        )


def _blocks_text(receipt: SubmissionReceipt) -> str:
    """Return the height of the batch's block, or the range of heights of a batch that has several parts."""
    heights = sorted({part.height for part in receipt.parts if part.height is not None})
    return f"{heights[0]} to {heights[-1]}" if len(heights) > 1 else "".join(map(str, heights))


def _is_empty(receipt: SubmissionReceipt) -> bool:
    return receipt.withdrawn + receipt.erased >= receipt.images


def _version_rows(receipt: SubmissionReceipt) -> Iterator[tuple[str, object]]:
    if receipt.replaces is not None:
        yield "replaces", receipt.replaces.hex()
    for name, count in (("withdrawn", receipt.withdrawn), ("erased", receipt.erased)):
        if count:
            yield (
                "left out",
                (
                    f"{count:,} of {counted(receipt.images, 'image')} {'is' if count == 1 else 'are'} already "
                    f"{name}, and registering an image again does not restore it"
                ),
            )


def _terms_text(terms: str | None, *, has_earlier_model: bool) -> str:
    if has_earlier_model:
        return "same as the previously registered model; `facechain audit` shows them"
    return terms or "not stated"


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
    yield from _version_rows(receipt)
    if receipt.terms is not None:
        yield "terms", receipt.terms
    if _is_empty(receipt):
        yield "files", _NOTHING_LEFT
    elif receipt.publication is not None:
        yield "published as", _PUBLISHED_AS[receipt.publication]
    yield "receipt", _receipt_status(receipt)
    yield "confirmations", receipt.confirmations
    skipped = f"{upload.failed} not uploaded" if upload.failed else upload.skipped
    yield "images held by the node", f"{upload.sent}{f' ({skipped})' if skipped else ''}"
    if upload.references is not None:
        yield "references held by the node", upload.references
    yield from _folder_rows(receipt)
    if upload.attachments is not None:
        yield "attachments held by the node", "no" if upload.lacks_attachments else "yes"
    if upload.labels is not None:
        yield "labels held by the node", "yes" if upload.labels_state is UploadState.HELD else "no"
    if receipt.missing:
        yield "missing", ", ".join(receipt.missing)
    if receipt.link is not None:
        if is_local_link(receipt.link):
            yield "note", _LOCAL_LINK
        yield "link", receipt.link_with_mirrors or receipt.link


def _receipt_status(receipt: SubmissionReceipt) -> str:
    """Return the receipt's level, with the block that completed the batch once all of its parts are in blocks."""
    heights = [part.height for part in receipt.parts if part.height is not None]
    block = f", in block {max(heights)}" if heights and len(heights) == len(receipt.parts) else ""
    return f"{receipt.level}{block}{' (submitted before)' if receipt.is_resubmission else ''}"


def _how_to_fetch(receipt: SubmissionReceipt) -> list[str]:
    if receipt.link is None or receipt.publication != "published" or _is_empty(receipt):
        return []
    if receipt.upload.files_state is UploadState.NONE_DUE:  # only an earlier registration is public
        return []
    needs = [] if receipt.confirmations else ["it is in a block"]
    if not (receipt.upload.sent or receipt.can_regenerate):
        needs.append("its files are uploaded")
    once = f", once {' and '.join(needs)}" if needs else ""
    return [
        "",
        f"To fetch it{once}:",
        f"  facechain fetch {quote_url(receipt.link_with_mirrors or receipt.link)}",
    ]
