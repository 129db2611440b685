"""`facechain submit` signs a batch of images and sends it to a node. An interrupted submission can be resumed."""

from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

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
    usual_key_option,
    wait_options,
)
from facechain.cli.common.output import emit, say, say_note, say_warning
from facechain.cli.common.progress import bars
from facechain.cli.common.questions import advising_commands, yes_option
from facechain.cli.common.submit_image_batch import (
    SubmissionTarget,
    await_final,
    for_target,
    in_this_thread,
    listing_rows,
    meant_command,
    read_predecessor,
    say_skipped,
    submit_request,
    target_options,
)
from facechain.cli.common.submit_options import (
    disclose_option,
    model_options,
    replaces_option,
    title_option,
    verbose_receipt_option,
)
from facechain.cli.errors import ARGUMENTS, CommandError, ExitCode, UsageError, changed_command, describe
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.cli.output_formatting.submission import plan_lines, receipt_lines
from facechain.client.submitting.request import SubmitRequest
from facechain.consensus.base.exit_codes import ReportedError
from facechain.consensus.base.steps import Command, Step

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.checks.submission import Submission
    from facechain.client.submitting.preparing.batch_plan import BatchPlan
    from facechain.client.submitting.receipts import SubmissionReceipt


@click.command(
    cls=SectionedCommand,
    context_settings={"allow_extra_args": True},  # for the advice of `_refuse_arguments`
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
        "Privacy": [
            "--unpublished",
            "--private",
            "--encrypt",
            "--no-objects",
            "--disclose",
            "--publish-labels",
        ],
        "Model": ["--model", "--model-version", "--model-weights"],
        "Node": ["--upload-only", "--api", "--timeout", "--passphrase-file", "--verbose"],
    },
    epilog=examples(
        "facechain submit --batch faces/ --title 'Test people' --wait 1",
        "facechain submit --batch outputs/ --key alice --unpublished --model sdxl --model-version 1.0",
        "facechain submit --batch our-faces/ --publish-folder --ask --register faces --terms 'CC BY 4.0'",
    ),
)
@path_option(
    "--batch", help="Folder, zip archive or image to register, such as a folder from `facechain produce`."
)
@title_option
@replaces_option
@click.option(
    "--publish-folder",
    is_flag=True,
    help="Publish the folder as it is, including its paths and any files that are not images. Hidden files are "
    "left out.",
)
@click.option(
    "--ask",
    is_flag=True,
    help="List what would be registered and attached, and ask before signing. Use it with --publish-folder. "
    "Without a terminal, you must also pass --yes to sign.",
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
    help="Terms of use for the images, on one line. The terms are recorded on the chain.",
)
@click.option(
    "--resume",
    is_flag=True,
    help="Send the batches in the outbox that are unfinished or that the node has lost, and any images queued by "
    "marking clients.",
)
@click.option(
    "--upload-only",
    is_flag=True,
    help="Upload the missing files of an already registered batch, from a fetched copy or the author's folder. "
    "Nothing is signed, so you do not need a key. With --no-objects, only the file list is sent.",
)
@usual_key_option
@click.option(
    "--unpublished",
    is_flag=True,
    help="Keep the files off all nodes. Copies can still be recognised by their watermark and perceptual hash.",
)
@click.option(
    "--private",
    is_flag=True,
    help="Like --unpublished, but also keep the seed and perceptual hashes off the chain.",
)
@click.option(
    "--encrypt",
    is_flag=True,
    help="Like --private, but upload encrypted images for the viewers you choose with `facechain view grant`.",
)
@click.option(
    "--skip-damaged",
    is_flag=True,
    help="Skip and list the files that cannot be registered, instead of stopping.",
)
@click.option(
    "--no-objects",
    is_flag=True,
    help="Upload only a file list, and let anyone who has the files publish them. With --unpublished, omit "
    "the small copies that your node would use to confirm visual matches.",
)
@click.option(
    "--dry-run",
    cls=LongNameOption,
    is_flag=True,
    help="Read and check the batch without signing or sending it. With --verbose, list every path.",
)
@disclose_option
@click.option(
    "--publish-labels",
    is_flag=True,
    help="When --disclose withheld publishes a private batch, let your node serve your own labels too.",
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
    no_objects: bool,
    dry_run: bool,
    target: SubmissionTarget,
    wait: int,
    as_json: bool,
    replaces: str | None = None,
    verbose: bool = False,
    upload_only: bool = False,
    yes: bool = False,
    ask: bool = False,
    **choices: Any,
) -> ExitCode | None:
    """Register a batch of images on the chain.

    Pass the images with --batch. If you have several keys, use --key to pick one with the submitter or producer
    role. The images become public, with their metadata, unless you choose one of the privacy options. This cannot
    be undone, so the command refuses real faces, private metadata and images that you withheld before, unless you
    pass --disclose. If something looks like a mistake, it asks, and a script needs --yes.

    The batch is saved in the outbox of the data directory before it is sent. If the node is down or the
    command is interrupted, continue with --resume. Submitting the same images again returns the existing
    receipt.

    The node requires its API token, which is read from FACECHAIN_API_TOKEN or from the data directory.
    """
    from facechain.client.submitting.outbox.batch_index import BatchIndex

    _refuse_arguments(has_batch=batch is not None)
    request = SubmitRequest(
        images=batch or (), is_named=True, upload=not no_objects, wait=int(wait), yes=yes, **choices
    )
    if upload_only:
        from .upload_copy import upload_files

        copy = _check_upload_only(batch, request, resume=resume)
        with advising_commands(can_withhold=False):
            return upload_files(copy, request, target, dry_run=dry_run, as_json=as_json)
    _check_mode(batch, request, resume=resume, dry_run=dry_run, replaces=replaces)
    request = replace(request, replaces=read_predecessor(replaces, target))
    if resume:
        from .resume_submissions import resume_all

        resume_all(target, wait=wait, key=key, disclose=request.disclose, as_json=as_json, verbose=verbose)
    elif dry_run:
        request = for_target(replace(request, author=_author(key, target), is_dry_run=True), target)
        with advising_commands():
            _dry_run(request, target, as_json=as_json, verbose=verbose)
    else:
        receipt = submit_request(
            replace(request, key_name=default_key(target.data_dir) if key is None else key),
            target,
            must_ask=ask,
            on_receipt=partial(_emit, as_json=as_json, verbose=verbose),
        )
        for damage in filter(None, (batch.damage() for batch in BatchIndex(target.outbox).unfinished())):
            say_warning(describe(damage))
        if wait is Wait.FINAL:
            await_final(target, [receipt])
    return None


def _refuse_arguments(*, has_batch: bool) -> None:
    """Refuse a path that was given without --batch, and name the right command."""
    context = click.get_current_context(silent=True)
    if context is None or not context.args:
        return
    path, advice = (
        context.args[0],
        "put the images into one folder or zip archive, and pass that with --batch",
    )
    if not has_batch and len(context.args) == 1:
        options = (option for option in context.command.params if isinstance(option, click.Option))
        with_value = {name for option in options if not option.is_flag for name in option.opts}
        given = context.meta.get(ARGUMENTS, ())
        others = (word for before, word in pairwise(given) if word != path or before in with_value)
        advice = changed_command({"--batch": path}, [*given[:1], *others])
    raise UsageError(
        f"unexpected argument {path}: submit takes a single path, which must follow --batch", advice=advice
    )


def _check_upload_only(batch: Path | None, request: SubmitRequest, *, resume: bool) -> Path:
    """Check the options given with `--upload-only`, and return the path of the copy to upload.

    Options that describe a batch, such as `--title`, are accepted and ignored, so that the user can reuse the
    original command.
    """
    if batch is None or resume:
        raise UsageError(
            "--upload-only needs --batch with a copy of the files, and cannot be used with --resume"
        )
    if request.is_private or request.unpublished:
        raise UsageError(
            "--upload-only makes files public, so it cannot be used with --private, --unpublished or --encrypt",
            advice="to send the files of an encrypted or unpublished batch again, leave out --upload-only",
        )
    if typed := [f"--{name}" for name in ("title", "terms", "replaces", "model") if is_typed(name)]:
        say_note(f"--upload-only signs nothing, so these options have no effect: {', '.join(typed)}")
    return batch


def _check_mode(
    batch: Path | None, request: SubmitRequest, *, resume: bool, dry_run: bool, replaces: str | None
) -> None:
    """Require exactly one of --batch and --resume, and reject the options that do not go together."""
    from facechain.client.submitting.preparing.planning import check_folder_is_public

    is_withheld = request.is_private or request.unpublished
    check_folder_is_public(publish_folder=request.publish_folder, is_withheld=is_withheld)
    if resume and (request.publish_folder or request.attach or request.register):
        raise UsageError(
            "--publish-folder, --register and --attach cannot be used with --resume: a batch's file list cannot "
            "be changed"
        )
    if resume == (batch is not None):
        raise UsageError(f"pass either --batch PATH or --resume{', not both' if resume else ''}")
    if resume and (dry_run or is_typed("ask")):
        raise UsageError(
            f"{'--ask' if is_typed('ask') else '--dry-run'} cannot be used with --resume",
            advice=Step("to see what would be sent, run ", Command("facechain outbox list")),
        )
    given = {"replaces": replaces, "model": request.model, "title": request.title, "terms": request.terms}
    given["publish-labels"] = "" if request.publish_labels else None
    for name, value in given.items():
        if resume and value is not None:
            raise UsageError(
                f"--{name} cannot be used with --resume, which sends the batches in the outbox as they were prepared",
                advice=f"leave out --{name}, or use it with --batch instead of --resume",
            )


def _plan(request: SubmitRequest, target: SubmissionTarget) -> tuple[BatchPlan, BatchFolder, str | None]:
    """Make a dry run, and return the plan, the batch and the author's name, if the node knows one.

    With the data directory's genesis, it needs neither a valid address nor a valid token.
    """
    from facechain.client.submitting.checks.fixed_details import author_name
    from facechain.client.submitting.preparing.batch_plan import plan_of
    from facechain.client.submitting.preparing.planning import read_request
    from facechain.client.submitting.preparing.prepare import prepare
    from facechain.node.settings.genesis_file import read_genesis

    def read(completed: SubmitRequest) -> BatchFolder:
        with bars() as progress:
            folder = read_request(completed, progress)
        say_skipped(folder)
        return folder

    run_blocking = in_this_thread()

    async def check(client: NodeApi | None) -> tuple[BatchPlan, Submission, str | None]:
        batch = await prepare(client, target.outbox, request, partial(run_blocking, read))
        is_unknown = request.network is None
        genesis = (
            await client.genesis() if client and is_unknown else read_genesis(target.data_dir.genesis_file)
        )
        name = await author_name(batch.client, request.author) if batch.client and request.author else None
        return await plan_of(batch, genesis), batch, name

    plan, batch, name = _with_optional_node(target, check, needs_node=request.network is None)
    for warning in dict.fromkeys((*plan.warnings, *plan.likely_mistakes)):
        say_warning(warning)
    if safer := meant_command(batch.mistakes, batch.folder):
        say(safer)
    return plan, batch.folder, name


def _with_optional_node[T](
    target: SubmissionTarget, check: Callable[[NodeApi | None], Coroutine[Any, Any, T]], *, needs_node: bool
) -> T:
    """Run a check of a dry run. It gets no client if the address or the token is invalid."""
    from facechain.client.base.asyncio_bridge import run_offline

    has_begun = False

    async def begin(client: NodeApi) -> T:
        nonlocal has_begun
        has_begun = True
        return await check(client)

    try:
        return target.ask(begin)
    except CommandError, OSError, UnicodeError:
        if has_begun or needs_node:
            raise
    return run_offline(check(None))


def _author(key: str | None, target: SubmissionTarget) -> bytes:
    """Return the public key that would sign the batch, or nothing. A dry run works without a key."""
    with suppress(ReportedError, OSError):
        if (name := key or usual_key(target.data_dir)) is not None:
            return ledger_key_info(target.data_dir, name).public
    return b""


def _dry_run(request: SubmitRequest, target: SubmissionTarget, *, as_json: bool, verbose: bool) -> None:
    """Check a batch, and print what submitting it would publish."""
    from facechain.client.batch.batch_listing import each_path, registered_folders

    plan, folder, author_name = _plan(request, target)
    content, registered = plan.to_json(), plan.registered or registered_folders(folder)
    if verbose:
        listed = list(each_path(folder))
        content["paths"] = {path: kind for kind, path in listed}
    else:  # the claim names a single group already
        listed = list(listing_rows(() if len(plan.registered) == 1 else registered, plan.attached))
    lines = plan_lines(plan, request, author_name=author_name, listed=listed, verbose=verbose)
    emit(content, as_json=as_json, lines=lines)


def _emit(receipt: SubmissionReceipt, *, as_json: bool, verbose: bool) -> None:
    emit(receipt.to_json(), as_json=as_json, lines=receipt_lines(receipt, verbose=verbose))
