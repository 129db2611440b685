"""`facechain submit` signs a batch of images and sends it to a node. An interrupted submission can be resumed."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from ..common.declared_model_options import model_options
from ..common.final_wait import Wait, await_final, final_wait_options
from ..common.key_files_and_passphrases import default_key
from ..common.options import (
    LongNameOption,
    api_option,
    data_dir_option,
    examples,
    json_option,
    passphrase_file_option,
    path_option,
)
from ..common.output import emit, facts, plain, say
from ..common.progress import Progress, bars
from ..common.submit_image_batch import SubmissionTarget, read_folder, submit_batch_folder, target_options
from ..common.submit_options import title_option, verbose_receipt_option
from ..errors import UsageError
from ..help_pages import USUAL, SectionedCommand
from ..output_formatting.submission import receipt_lines
from .resume_submissions import resume_all

if TYPE_CHECKING:
    from ...consensus.params import Genesis
    from ...media.marks.generator_model import Model
    from ...node.client.submitting.batch_splitting_and_receipts import SubmissionReceipt
    from ...node.client.submitting.planning import BatchPlan, DraftOptions

__all__ = (
    "Progress",
    "SubmissionTarget",
    "bars",
    "receipt_lines",
    "submit",
    "submit_batch_folder",
    "target_options",
)
"""This module's exported names. All but `submit` are defined elsewhere, and stay importable here for old programs."""


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--batch", "--title", "--key", "--wait", "--resume", "--dry-run", "--skip-damaged"],
        "Privacy": ["--unpublished", "--private", "--encrypt", "--no-objects"],
        "Model": ["--model", "--model-version", "--model-weights"],
        "Node": ["--api", "--timeout", "--passphrase-file", "--verbose"],
    },
    epilog=examples(
        "facechain submit --batch faces/ --title 'Test people' --wait 1",
        "facechain submit --batch outputs/ --key alice --unpublished --model sdxl --model-version 1.0",
        "facechain submit --resume",
    ),
)
@path_option("--batch", help="Folder, zip archive or image, or a folder that `facechain produce` wrote.")
@title_option
@click.option(
    "--resume",
    is_flag=True,
    help="Continue the batches in the outbox that are unfinished or that the node has lost, and send the images that marking clients left there.",
)
@click.option(
    "--key",
    metavar="NAME",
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
    help="Upload nothing, but let anyone who has the files publish them. With --unpublished, keep back the "
    "small copies with which your node would confirm visual matches.",
)
@click.option(
    "--dry-run",
    cls=LongNameOption,
    is_flag=True,
    help="Read and check the batch without signing or sending it.",
)
@model_options
@api_option
@final_wait_options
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
    verbose: bool = False,
) -> None:
    """Register a batch of images on the chain.

    Give --batch, and --key if you have several. The key needs the role submitter or producer. The images
    become public, with their metadata, unless you choose one of the privacy options.

    The batch is saved in the outbox of the data directory before it is sent. If the node is down or the
    command is interrupted, continue with --resume. Submitting the same images again returns the existing
    receipt.

    The node requires its API token, which is read from FACECHAIN_API_TOKEN or from the data directory.
    """
    _check_mode(batch, resume=resume, dry_run=dry_run, model=model, title=title)
    if batch is None:
        resume_all(target, wait=wait, key=key, as_json=as_json, verbose=verbose)
        return
    if dry_run:
        options: DraftOptions = {"private": private or encrypt, "unpublished": unpublished}
        options |= {"upload": not no_objects, "model": model, "title": title}
        _emit_plan(_plan(batch, target, options, skip_damaged=skip_damaged), as_json=as_json)
        return
    submitted = submit_batch_folder(
        batch,
        key=default_key(target.data_dir) if key is None else key,
        target=target,
        wait=int(wait),
        private=private,
        encrypt=encrypt,
        unpublished=unpublished,
        with_objects=not no_objects,
        skip_damaged=skip_damaged,
        model=model,
        title=title,
        on_receipt=lambda receipt: _emit(receipt, as_json=as_json, verbose=verbose),
    )
    if wait is Wait.FINAL:
        await_final(target, [submitted])


def _check_mode(
    batch: Path | None, *, resume: bool, dry_run: bool, model: Model | None, title: str | None
) -> None:
    """Require exactly one of --batch and --resume, and reject the options that --resume cannot use."""
    if resume == (batch is not None):
        raise UsageError(f"give either --batch PATH or --resume{', not both' if resume else ''}")
    if resume and dry_run:
        raise UsageError(
            "--dry-run cannot be used with --resume",
            advice="to see what would be sent, run `facechain outbox list`",
        )
    for name, value in (("model", model), ("title", title)):
        if resume and value is not None:
            raise UsageError(
                f"--{name} cannot be used with --resume: a batch in the outbox keeps the {name} that it has"
            )


def _plan(batch: Path, target: SubmissionTarget, options: DraftOptions, *, skip_damaged: bool) -> BatchPlan:
    from ...node.client.submitting.planning import draft_batch, plan_batch

    with bars() as progress:
        folder = read_folder(batch, progress, skip_damaged=skip_damaged)
    folder, draft = draft_batch(folder, **options)
    for warning in folder.warnings:
        say(f"warning: {warning}")
    return plan_batch(folder, draft, _genesis(target))


def _emit_plan(plan: BatchPlan, *, as_json: bool) -> None:
    content = plan.to_json()
    sizes = plan.sizes or ((plan.images, plan.width, plan.height),)
    shown = {
        **content,
        "sizes": ", ".join(f"{width} x {height} ({count} images)" for count, width, height in sizes),
        "parts": len(plan.parts),
        "title": plan.title or "none",
    }
    for name in ("width", "height", "left_out", "warnings"):
        del shown[name]
    emit(content, as_json=as_json, lines=facts((name, plain(value)) for name, value in shown.items()))


def _genesis(target: SubmissionTarget) -> Genesis:
    from ...node.client.base.api_tokens import ask_node
    from ...node.settings.genesis_file import read_genesis

    try:
        return read_genesis(target.data_dir.genesis_file)
    except FileNotFoundError:
        return ask_node(target.api, target.data_dir, lambda client: client.genesis())


def _emit(receipt: SubmissionReceipt, *, as_json: bool, verbose: bool) -> None:
    emit(receipt.to_json(), as_json=as_json, lines=receipt_lines(receipt, verbose=verbose))
