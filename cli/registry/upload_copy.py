"""Implements `facechain submit --upload-only`, which uploads the files of an already registered batch."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from facechain.cli.common.output import emit, facts, say_note, say_warning
from facechain.cli.common.progress import bars
from facechain.cli.common.questions import require_yes
from facechain.cli.common.submit_image_batch import SubmissionTarget
from facechain.cli.errors import ExitCode
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.gate.checks import check_first_upload
from facechain.client.submitting.request import SubmitRequest
from facechain.client.submitting.uploads.copy_upload import UploadedBatch, UploadedCopy, upload_copy
from facechain.media.files.image_finder import join_names
from facechain.media.files.listed_paths import OWN_LIST


def upload_files(
    path: Path, request: SubmitRequest, target: SubmissionTarget, *, dry_run: bool, as_json: bool
) -> ExitCode:
    """Upload the files of the copy at `path`, print what the node has of each batch, and return the exit code."""
    shown: list[str] = []

    def ask(warnings: Sequence[str]) -> None:
        shown.extend(warnings)
        for warning in warnings:
            say_warning(warning)
        require_yes("Publish these files?", is_waived=False, undone="uploaded")

    async def upload(client: NodeApi) -> UploadedCopy:
        client, outbox = client.persistent_for(target.timeout), target.outbox
        return await upload_copy(
            client,
            outbox,
            path,
            request,
            gate=check_first_upload,
            dry_run=dry_run,
            on_progress=progress,
            before_publishing=ask,
        )

    with bars() as progress:
        result = target.ask(upload)
    for warning in result.warnings:
        if warning not in shown:
            say_warning(warning)
    for other in result.others:
        if other.lacking or other.refused:
            say_warning(
                f"this node is still missing files from another batch with these images: {other.link}"
            )
        elif other.uploaded:
            say_note(
                f"another batch with these images {'would receive' if dry_run else 'received'} files too: "
                f"{other.link}"
            )
    what = "the complete batch" if request.upload else "the file list"
    lines = [line for batch in result.batches for line in ("", *_lines(batch, path, what, dry_run=dry_run))]
    emit(result.to_json() | {"dry_run": dry_run}, as_json=as_json, lines=lines[1:])
    return result.exit_code


def _lines(batch: UploadedBatch, path: Path, what: str, *, dry_run: bool) -> Iterator[str]:
    if batch.exit_code is ExitCode.WITHDRAWN:
        yield "NOT UPLOADED: every file of this batch was erased or withdrawn"
    elif batch.exit_code is not ExitCode.OK:
        yield f"INCOMPLETE: the node {'would still be' if dry_run else 'is still'} missing files from this batch"
    elif dry_run:
        yield f"DRY RUN: the node would have {what}"
    else:
        yield f"UPLOADED: the node has {what}, and nothing was signed"
    rows: list[tuple[str, object]] = [] if batch.title is None else [("title", batch.title)]
    rows.append(("to send" if dry_run else "sent", f"{batch.uploaded:,} of {_total(batch):,} files"))
    rows += [("left out", what) for what in batch.gone]
    if batch.refused is not None:
        rows.append(("refused", batch.refused))
    if batch.lacking:
        rows.append(
            ("missing", f"{join_names(batch.lacking)}, which {path} does not contain in the signed form")
        )
        if OWN_LIST in batch.lacking:
            advice = "upload a fetched copy, or the folder exactly as it was published, with the same --register and --attach"
        else:
            advice = "upload another copy that has these files; `fetch` downloads a model only with --include-model"
        rows.append(("next", advice))
    yield from facts([*rows, ("link", batch.link)])


def _total(batch: UploadedBatch) -> int:
    return batch.uploaded + batch.held + len(batch.lacking)
