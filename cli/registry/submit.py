"""`facechain submit` signs a batch of images and sends it to a node. An interrupted submission can be resumed."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypedDict, TypeVar

import click

from facechain.cli.common.declared_model_options import model_options
from facechain.cli.common.final_wait import await_final
from facechain.cli.common.key_files_and_passphrases import default_key, ledger_key_info, usual_key
from facechain.cli.common.options import (
    ListOption,
    LongNameOption,
    Wait,
    api_option,
    data_dir_option,
    examples,
    is_typed,
    json_option,
    passphrase_file_option,
    path_option,
    wait_options,
)
from facechain.cli.common.output import emit, facts, plain, say
from facechain.cli.common.path_types import PATH_OR_TEXT
from facechain.cli.common.progress import bars
from facechain.cli.common.questions import yes_option
from facechain.cli.common.submit_image_batch import (
    SubmissionTarget,
    find_mistakes,
    listing_rows,
    read_folder,
    read_predecessor,
    say_meant_command,
    submit_batch_folder,
    target_options,
)
from facechain.cli.common.submit_options import replaces_option, title_option, verbose_receipt_option
from facechain.cli.errors import CommandError, ExitCode, UsageError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.cli.output_formatting.submission import public_folder_rows, receipt_lines, registered_row
from facechain.consensus.base.exit_codes import ReportedError

from .resume_submissions import resume_all
from .upload_copy import upload_files

if TYPE_CHECKING:
    from collections.abc import Coroutine

    from facechain.consensus.params import Genesis
    from facechain.media.marks.generator_model import Model
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.batch.batch_reader import BatchFolder
    from facechain.node.client.submitting.batch_splitting_and_receipts import SubmissionReceipt
    from facechain.node.client.submitting.planning import BatchPlan, DraftOptions

T = TypeVar("T")


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: [
            "--batch",
            "--title",
            "--replaces",
            "--key",
            "--wait",
            "--resume",
            "--dry-run",
            "--skip-damaged",
        ],
        "Your own data set": ["--publish-folder", "--ask", "--register", "--attach", "--terms", "--yes"],
        "Privacy": ["--unpublished", "--private", "--encrypt", "--no-objects"],
        "Model": ["--model", "--model-version", "--model-weights"],
        "Node": ["--upload-only", "--api", "--timeout", "--passphrase-file", "--verbose"],
    },
    epilog=examples(
        "facechain submit --batch faces/ --title 'Test people' --wait 1",
        "facechain submit --batch outputs/ --key alice --unpublished --model sdxl --model-version 1.0",
        "facechain submit --batch our-faces/ --publish-folder --ask --register faces --terms 'CC BY 4.0'",
    ),
)
@path_option("--batch", help="Folder, zip archive or image, or a folder that `facechain produce` wrote.")
@title_option
@replaces_option
@click.option(
    "--publish-folder",
    is_flag=True,
    help="Publish the folder as it is: also its paths, and its files that are no images. Hidden files stay out.",
)
@click.option(
    "--ask",
    is_flag=True,
    help="List what would be registered and attached, and ask before signing. Use it with --publish-folder. "
    "Without a terminal, it signs only with --yes.",
)
@click.option(
    "--register",
    cls=ListOption,
    metavar="PATTERN",
    help="With --publish-folder: register only these images as AI-generated, such as 'faces' or '*.jpg', and attach "
    "the others. Repeatable.",
)
@click.option(
    "--attach",
    cls=ListOption,
    metavar="PATTERN",
    help="With --publish-folder: publish these images without registering them, such as 'masks' or '*_seg.png'. Repeatable.",
)
@click.option(
    "--terms",
    cls=LongNameOption,
    metavar="TEXT",
    help="Terms of use of the images, in one line. They go on the chain.",
)
@click.option(
    "--resume",
    is_flag=True,
    help="Continue the batches in the outbox that are unfinished or that the node has lost, and send the images that marking clients left there.",
)
@click.option(
    "--upload-only",
    is_flag=True,
    help="Give the node the files that it lacks of a batch that is already registered, from a fetched copy or the "
    "author's folder. This needs no key, and signs nothing. With --no-objects, it sends only the file list.",
)
@click.option(
    "--key",
    metavar="NAME",
    type=PATH_OR_TEXT,
    envvar="FACECHAIN_KEY",
    show_envvar=True,
    help="Key to sign with: its name, or the path of a key file.  [default: the only key, or the one that publishes]",
)
@click.option(
    "--unpublished",
    is_flag=True,
    help="Keep the files off all nodes. Copies are still found by watermark and perceptual hash.",
)
@click.option(
    "--private", is_flag=True, help="As --unpublished, and keep seed and perceptual hashes off the chain."
)
@click.option(
    "--encrypt",
    is_flag=True,
    help="As --private, and upload the images encrypted, for viewers that you choose with `facechain view grant`.",
)
@click.option(
    "--skip-damaged",
    is_flag=True,
    help="Skip and list the files that cannot be registered, instead of stopping.",
)
@click.option(
    "--no-objects",
    is_flag=True,
    help="Upload nothing but a file list, and let anyone who has the files publish them. With --unpublished, "
    "keep back the small copies with which your node would confirm visual matches.",
)
@click.option(
    "--dry-run",
    cls=LongNameOption,
    is_flag=True,
    help="Read and check the batch without signing or sending it. With --verbose, list every path.",
)
@yes_option
@model_options
@api_option
@wait_options
@passphrase_file_option
@data_dir_option
@verbose_receipt_option
@json_option
@target_options
def submit(
    *,
    batch: Path | None,
    resume: bool,
    key: str | None,
    unpublished: bool,
    private: bool,
    encrypt: bool,
    skip_damaged: bool,
    no_objects: bool,
    dry_run: bool,
    model: Model | None,
    target: SubmissionTarget,
    wait: int,
    as_json: bool,
    title: str | None = None,
    replaces: str | None = None,
    terms: str | None = None,
    publish_folder: bool = False,
    attach: tuple[str, ...] = (),
    verbose: bool = False,
    upload_only: bool = False,
    register: tuple[str, ...] = (),
    yes: bool = False,
    ask: bool = False,
) -> ExitCode | None:
    """Register a batch of images on the chain.

    Give --batch, and --key if you have several. The key needs the role submitter or producer. The images
    become public, with their metadata, unless you choose one of the privacy options. They are registered as
    AI-generated, which cannot be undone, so at a terminal you are asked before a likely mistake.

    The batch is saved in the outbox of the data directory before it is sent. If the node is down or the
    command is interrupted, continue with --resume. Submitting the same images again returns the existing
    receipt.

    The node requires its API token, which is read from FACECHAIN_API_TOKEN or from the data directory.
    """
    options: DraftOptions = {"private": private or encrypt, "unpublished": unpublished}
    options |= {"upload": not no_objects, "model": model, "title": title, "terms": terms}
    reading = _Reading(
        skip_damaged=skip_damaged, publish_folder=publish_folder, attach=attach, register=register
    )
    if upload_only:
        copy = _check_upload_only(batch, options, resume=resume)
        send = partial(upload_files, copy, target, attach=attach, register=register)
        return send(dry_run=dry_run, as_json=as_json, list_only=no_objects, yes=yes)
    _check_mode(batch, options, reading, resume=resume, dry_run=dry_run, replaces=replaces)
    options["replaces"] = read_predecessor(replaces, target)
    if batch is None:
        resume_all(target, wait=wait, key=key, as_json=as_json, verbose=verbose)
    elif dry_run:
        plan, folder = _plan(batch, key, target, options, reading)
        _emit_plan(plan, folder, is_uploaded=not no_objects, as_json=as_json, verbose=verbose)
    else:
        options |= {"encrypt": encrypt, "wait": wait}
        show = partial(_emit, as_json=as_json, verbose=verbose)
        _send(
            batch,
            key,
            target,
            options,
            reading,
            show=show,
            may_ask=not yes and (ask or not as_json),
            must_ask=ask,
        )
    return None


class _Reading(TypedDict):
    """The options that say how a folder is read."""

    skip_damaged: bool
    publish_folder: bool
    attach: tuple[str, ...]
    register: tuple[str, ...]


def _send(
    batch: Path,
    key: str | None,
    target: SubmissionTarget,
    options: DraftOptions,
    reading: _Reading,
    *,
    show: Callable[[SubmissionReceipt], object],
    may_ask: bool,
    must_ask: bool,
) -> None:
    submitted = submit_batch_folder(
        batch,
        key=default_key(target.data_dir) if key is None else key,
        target=target,
        wait=int(options["wait"]),
        private=options["private"],
        encrypt=options["encrypt"],
        unpublished=options["unpublished"],
        with_objects=options["upload"],
        model=options["model"],
        title=options["title"],
        replaces=options["replaces"],
        terms=options["terms"],
        warn_of_model=options["upload"] and not (options["private"] or options["encrypt"]),
        on_receipt=show,
        may_ask=may_ask,
        must_ask=must_ask,
        **reading,
    )
    if options["wait"] is Wait.FINAL:
        await_final(target, [submitted])


def _check_upload_only(batch: Path | None, options: DraftOptions, *, resume: bool) -> Path:
    """Check the options given with `--upload-only`, and return the path of the copy to upload.

    Options that describe a batch, such as `--title`, are accepted and ignored, so that the user can reuse the
    original command.
    """
    if batch is None or resume:
        raise UsageError(
            "--upload-only needs --batch with a copy of the files, and cannot be used with --resume"
        )
    if options["private"] or options["unpublished"]:
        raise UsageError(
            "--upload-only makes files public, so it cannot be used with --private, --unpublished or --encrypt",
            advice="to send the files of an encrypted or unpublished batch again, leave out --upload-only",
        )
    if typed := [f"--{name}" for name in ("title", "terms", "replaces", "model") if is_typed(name)]:
        say(f"note: --upload-only signs nothing, so these options have no effect: {', '.join(typed)}")
    return batch


def _check_mode(
    batch: Path | None,
    options: DraftOptions,
    reading: _Reading,
    *,
    resume: bool,
    dry_run: bool,
    replaces: str | None,
) -> None:
    """Require exactly one of --batch and --resume, and reject the options that do not go together."""
    from facechain.node.client.submitting.planning import check_folder_is_public

    check_folder_is_public(
        publish_folder=reading["publish_folder"], is_withheld=options["private"] or options["unpublished"]
    )
    if resume and (reading["publish_folder"] or reading["attach"] or reading["register"]):
        raise UsageError(
            "--publish-folder, --register and --attach cannot be used with --resume: a batch keeps its file list"
        )
    if resume == (batch is not None):
        raise UsageError(f"give either --batch PATH or --resume{', not both' if resume else ''}")
    if resume and is_typed("ask"):
        raise UsageError(
            "--ask cannot be used with --resume",
            advice="to see what would be sent, run `facechain outbox list`",
        )
    if resume and dry_run:
        raise UsageError(
            "--dry-run cannot be used with --resume",
            advice="to see what would be sent, run `facechain outbox list`",
        )
    if resume and replaces is not None:
        raise UsageError(
            "--replaces cannot be used with --resume, which sends the batches in the outbox as they were prepared",
            advice="leave out --replaces, or use it with --batch instead of --resume",
        )
    for name in ("model", "title", "terms"):
        if resume and options.get(name) is not None:
            raise UsageError(
                f"--{name} cannot be used with --resume, which sends the batches in the outbox as they were prepared",
                advice=f"leave out --{name}, or use it with --batch instead of --resume",
            )


def _plan(
    batch: Path, key: str | None, target: SubmissionTarget, options: DraftOptions, reading: _Reading
) -> tuple[BatchPlan, BatchFolder]:
    from facechain.node.client.submitting.checks.daily_quota import dry_run_warnings
    from facechain.node.client.submitting.checks.likely_mistakes import with_warnings
    from facechain.node.client.submitting.checks.produced_batch_checks import check_planned_batch
    from facechain.node.client.submitting.outbox.store import Outbox
    from facechain.node.client.submitting.planning import draft_batch, plan_batch

    with bars() as progress:
        folder = read_folder(batch, progress, upload=options["upload"], data_dir=target.data_dir, **reading)
    mistakes = find_mistakes(
        folder, target, options, _author(key, target), attach=reading["attach"], register=reading["register"]
    )
    folder, draft = draft_batch(with_warnings(folder, mistakes), **options)
    if draft.seed is not None:
        outbox = Outbox.of(target.data_dir)
        _with_optional_node(target, lambda client: check_planned_batch(client, outbox, draft, folder.records))
    genesis = _genesis(target)
    plan = plan_batch(folder, draft, genesis)
    if genesis.params.max_author_day_bytes:
        check = partial(
            dry_run_warnings, author=_author(key, target), folder=folder, draft=draft, params=genesis.params
        )
        plan = plan.with_warnings(_with_optional_node(target, check))
    for warning in (*plan.warnings, *plan.likely_mistakes):
        say(f"warning: {warning}")
    say_meant_command(mistakes, folder)
    return plan, folder


def _with_optional_node(
    target: SubmissionTarget, check: Callable[[NodeApi | None], Coroutine[Any, Any, T]]
) -> T:
    """Run a check of a dry run. It gets no client if the address or the token is invalid, since a dry run needs neither."""
    from facechain.node.client.base.api_tokens import ask_node
    from facechain.node.client.base.asyncio_bridge import run_offline

    has_begun = False

    async def begin(client: NodeApi) -> T:
        nonlocal has_begun
        has_begun = True
        return await check(client)

    try:
        return ask_node(target.api, target.data_dir, begin)
    except (CommandError, OSError, UnicodeError):
        if has_begun:
            raise
    return run_offline(check(None))


def _author(key: str | None, target: SubmissionTarget) -> bytes | None:
    """Return the public key that would sign the batch, or None. A dry run works without a key."""
    with suppress(ReportedError, OSError):
        if (name := key or usual_key(target.data_dir)) is not None:
            return ledger_key_info(target.data_dir, name).public
    return None


def _emit_plan(
    plan: BatchPlan, folder: BatchFolder, *, is_uploaded: bool, as_json: bool, verbose: bool
) -> None:
    from facechain.node.client.batch.batch_listing import each_path, registered_folders

    content = plan.to_json()
    sizes = plan.sizes or ((plan.images, plan.width, plan.height),)
    shown = {
        **content,
        "sizes": ", ".join(f"{width} x {height} ({count} images)" for count, width, height in sizes),
        "parts": len(plan.parts),
        "title": plan.title or "none",
        "replaces": plan.replaces or "nothing",
        "terms": plan.terms or "not stated",
    }
    if plan.registered:
        shown |= [registered_row(plan.registered)]
    if plan.folder is not None:
        shown |= public_folder_rows(plan.folder, is_uploaded=is_uploaded)
    for name in (
        "width",
        "height",
        "left_out",
        "warnings",
        "folder",
        "registered",
        "attached",
        "likely_mistakes",
    ):
        del shown[name]
    listed = list(
        each_path(folder)
        if verbose
        else listing_rows(plan.registered or registered_folders(folder), plan.attached)
    )
    if verbose:
        content["paths"] = {path: kind for kind, path in listed}
    emit(
        content,
        as_json=as_json,
        lines=facts((name, plain(value)) for name, value in (*shown.items(), *listed)),
    )


def _genesis(target: SubmissionTarget) -> Genesis:
    from facechain.node.client.base.api_tokens import ask_node
    from facechain.node.settings.genesis_file import read_genesis

    try:
        return read_genesis(target.data_dir.genesis_file)
    except FileNotFoundError:
        return ask_node(target.api, target.data_dir, lambda client: client.genesis())


def _emit(receipt: SubmissionReceipt, *, as_json: bool, verbose: bool) -> None:
    emit(receipt.to_json(), as_json=as_json, lines=receipt_lines(receipt, verbose=verbose))
