"""The options and the log of `facechain produce --every`, which keeps making and registering batches."""

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.common.options import Wait, add_options, bundle_options, duration_seconds
from facechain.cli.common.output import emit, say
from facechain.cli.common.submit_image_batch import (
    SubmissionTarget,
    await_final,
    for_target,
    open_author,
)
from facechain.cli.errors import (
    CheckFailedError,
    NotFoundError,
    RefusedError,
    UnreachableError,
    UsageError,
    describe,
)
from facechain.cli.output_formatting.submission import receipt_lines
from facechain.client.submitting.gate.refusal import DisclosureRefusedError
from facechain.consensus.enums_and_permissions import StageType
from facechain.system.systemd import notify_ready

if TYPE_CHECKING:
    from facechain.client.submitting.receipts import SubmissionReceipt
    from facechain.client.submitting.request import SubmitRequest
    from facechain.client.submitting.unattended import UnattendedSubmitter
    from facechain.gan.producing.producer import Producer
    from facechain.gan.producing.rounds import Round

EVERY_DAYS_MAX: Final = 366


@dataclass(frozen=True, slots=True, kw_only=True)
class Schedule:
    """How often batches are made, how many, and how many of them are kept."""

    every: str | None
    batches: int | None
    keep: int | None

    @property
    def repeats(self) -> bool:
        return self.every is not None or self.batches is not None

    @property
    def every_seconds(self) -> int:
        return 0 if self.every is None else duration_seconds(self.every, "--every")

    def check(self, *, submit: bool, of_one_batch: dict[str, bool]) -> None:
        """Refuse what does not fit the schedule. `of_one_batch` says which options that fix the images are given."""
        if self.every_seconds > EVERY_DAYS_MAX * 86_400:
            raise UsageError(f"--every can be at most {EVERY_DAYS_MAX}d")
        if self.keep is not None and not (self.repeats and submit):
            raise UsageError(
                "--keep applies only to a producer that keeps running and submits its batches",
                advice="use it with --every or --batches, and without --no-submit",
            )
        if self.repeats and not submit and self.batches is None:
            raise UsageError("--every with --no-submit would fill the disk", advice="add --batches N")
        for option, is_given in of_one_batch.items():
            if self.repeats and is_given:
                raise UsageError(
                    f"{option} applies to a single batch, but each round generates new people from a random "
                    "seed",
                    advice="leave it out, or leave out --every and --batches",
                )

    def earlier_generator(self, out: Path) -> str | None:
        """Return the hash of the generator of the rounds that this command continues, if there are any."""
        from facechain.gan.producing.rounds import RoundsFolder

        return RoundsFolder(out).generator() if self.repeats else None

    def store_url(self, given: str | None) -> str | None:
        """Return where the images are stored if `--store` is `given`."""
        from facechain.gan.producing.rounds import rounds_store_url

        return rounds_store_url(given) if self.repeats and given else given

    def check_without_upload(self, producer: Producer, *, is_encrypted: bool) -> None:
        """Refuse `--no-objects` if `--keep` would then delete the only copy of batches that others are to get."""
        from facechain.gan.producing.only_copy import loss_of_planned

        if self.keep is not None and is_encrypted:
            raise UsageError(
                "with --no-objects, --keep would delete encrypted batches before any viewer can get them",
                advice="leave out --no-objects or --keep",
            )
        if self.keep is not None and (loss := loss_of_planned(producer)):
            raise UsageError(
                f"with --no-objects, --keep would delete the only copy of public batches: {loss} cannot be "
                "regenerated exactly",
                advice="leave out --no-objects or --keep",
            )


def schedule_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options of a producer that keeps running, passed to the command as `schedule: Schedule`."""
    return add_options(
        bundle_options("schedule", Schedule)(command),
        click.option(
            "--every",
            metavar="DURATION",
            help="Keep running, and start a batch of new people at this interval, such as 30s, 10m, 6h or "
            "1d. Each batch gets its own folder in --out.",
        ),
        click.option(
            "--batches",
            type=click.IntRange(1),
            metavar="N",
            help="Stop once N batches have been produced in --out, including those from earlier runs. "
            "Without --every, there is no pause between batches.",
        ),
        click.option(
            "--keep",
            type=click.IntRange(0),
            metavar="N",
            help="Keep only the newest N delivered batches, in --out and in --store. The outbox keeps up "
            "to 256 MiB of the deleted batches' statements, in case the node has to be restored. "
            "[default: all]",
        ),
    )


@dataclass(frozen=True, slots=True)
class RoundDelivery:
    """Registers each round's folder at the node of `target`."""

    target: SubmissionTarget
    submitter: UnattendedSubmitter
    until_final: bool = False

    def __call__(self, path: Path) -> SubmissionReceipt:

        receipt = self.target.ask(partial(self.submitter.submit, path=path))
        if self.until_final:
            await_final(self.target, [receipt], is_quiet=True)
        return receipt


def check_model(producer: Producer, target: SubmissionTarget, author: bytes) -> None:
    """Refuse to generate a batch that would be withdrawn from the start, with its model or its training data."""
    from facechain.client.batch.provenance_stages import read_stage_list
    from facechain.client.submitting.checks.withdrawn_models import check_planned_model
    from facechain.gan.base.provenance_records import find_label

    records, statement = producer.source.stages, producer.options.model_statement
    stages = () if statement else read_stage_list([record.to_json() for record in records], "the model")
    check = partial(
        check_planned_model,
        outbox=target.outbox,
        author=author,
        stages=stages,
        model=statement or find_label(records, StageType.TRAINING),
    )
    target.ask(check)


def open_delivery(target: SubmissionTarget, request: SubmitRequest, *, wait: int) -> RoundDelivery:
    """Return the function that registers a round's folder. The key's passphrase is asked for now, and only once."""
    from facechain.client.submitting.unattended import UnattendedSubmitter

    submitter = UnattendedSubmitter(
        outbox=target.outbox,
        key=open_author(target, request.key_name),
        request=for_target(request, target),
        timeout_seconds=target.timeout,
        on_warning=lambda warning: _log(f"warning: {warning}", is_warning=True),
    )
    return RoundDelivery(target, submitter, wait is Wait.FINAL)


def run_rounds(
    producer: Producer,
    out: Path,
    schedule: Schedule,
    deliver: RoundDelivery | None,
    *,
    as_json: bool,
    verbose: bool = False,
) -> None:
    """Make batches in `out` until the schedule ends, and print a line for each."""
    from facechain.client.submitting.upkeep.deletion import FolderGuard, OutboxPruner
    from facechain.gan.producing.only_copy import read_contents
    from facechain.gan.producing.rounds import ProducerNode, RoundsFolder

    messages = replace(producer.settings.messages, note=_log, warning=partial(_log, is_warning=True))
    settings = replace(producer.settings, messages=messages, notes_seed_use=False)
    node = ProducerNode(
        producer=replace(producer, settings=settings),
        folder=RoundsFolder(out),
        deliver=deliver,
        every_seconds=schedule.every_seconds,
        batches=schedule.batches,
        keep=schedule.keep,
        passing_errors=(CheckFailedError, NotFoundError, RefusedError, UnreachableError),
        final_errors=(DisclosureRefusedError,),
        on_wait=lambda error: _log(f"waiting to try again: {describe(error)}", is_warning=True),
    )
    if deliver is not None:
        target, outbox = deliver.target, deliver.submitter.outbox
        pruner = OutboxPruner(outbox=outbox, is_own=node.folder.is_round)
        guard = FolderGuard(outbox=outbox, read_contents=partial(read_contents, seeds=producer.seeds))
        node = replace(
            node,
            check_model=partial(check_model, producer, target, deliver.submitter.key.public),
            reasons_to_keep=lambda folders: target.ask(partial(guard.reasons_to_keep, folders=folders)),
            on_deleted=partial(target.ask, pruner.prune),
        )
    notify_ready()
    for finished in node.run():
        with suppress(OSError):  # the log may be on a disk that is full
            _print_round(finished, as_json=as_json, verbose=verbose)
    _log(f"finished: {out} has reached --batches {schedule.batches}. Raise that number to make more batches")


def _print_round(finished: Round[SubmissionReceipt], *, as_json: bool, verbose: bool) -> None:
    receipt = finished.receipt
    if as_json:
        content = {
            "round": finished.number,
            "batch": str(finished.folder),
            "images": finished.images,
            "clusters": finished.clusters,
            "device": finished.device,
            "seconds": round(finished.seconds, 3),
            "receipt": None if receipt is None else receipt.to_json(),
            "link": None if receipt is None else receipt.link,
        }
        click.echo(json.dumps(content))
        return
    where = (
        "not submitted"
        if receipt is None or receipt.batch is None
        else f"block {receipt.parts[-1].height}, {receipt.link_with_mirrors or f'batch {receipt.batch.hex()}'}"
    )
    made = f"{finished.images} images in {finished.clusters} clusters, {finished.seconds:.1f} s"
    if finished.device is not None:
        made += f" on {finished.device}"
    details = receipt_lines(receipt, verbose=True) if verbose and receipt is not None else []
    emit({}, as_json=False, lines=[f"{_now()} {finished.folder}: {made}, {where}", *details])


def _log(text: str, *, is_warning: bool = False) -> None:
    with suppress(OSError):
        say(f"{_now()} {text}", is_warning=is_warning)


def _now() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
