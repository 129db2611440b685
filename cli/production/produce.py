"""`facechain produce` generates or reads, filters, clusters, stores and registers a batch of faces."""

from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.key_files_and_passphrases import default_key, ledger_key_info
from facechain.cli.common.options import (
    Wait,
    examples,
)
from facechain.cli.common.questions import advising_commands
from facechain.cli.common.stop_signals import until_stopped
from facechain.cli.common.submit_image_batch import (
    SubmissionTarget,
    await_final,
    read_predecessor,
    submit_request,
    warn_and_ask,
)
from facechain.cli.common.unused_names import unused_name
from facechain.cli.common.watermark_options import WatermarkCommand
from facechain.cli.errors import UsageError, advice_of, changed_command
from facechain.client.base.asyncio_bridge import run_offline
from facechain.client.submitting.gate.refusal import NotConfirmedError
from facechain.consensus.base.steps import Step
from facechain.media.disclosure import PrivacyRefusedError
from facechain.node.base.interpreter_tuning import tuned_interpreter

from .next_steps import say_after_batch
from .produce_options import (
    SECTIONS,
    check_options,
    of_one_batch,
    produce_options,
    producer_settings,
    with_marker,
)
from .produce_output import print_batch, print_warnings, say_seed_file
from .produce_progress import moving_bars
from .producer_node import (
    Schedule,
    check_model,
    open_delivery,
    run_rounds,
)
from .training_advice import train_again

if TYPE_CHECKING:
    from collections.abc import Iterator

    from facechain.cli.common.certificate_options import MarkSigner
    from facechain.cli.common.ray_options import EngineOptions
    from facechain.client.submitting.request import SubmitRequest
    from facechain.gan.producing.options import BatchOptions, ProducerSettings
    from facechain.gan.producing.producer import Producer


@click.command(
    cls=WatermarkCommand,
    sections=SECTIONS,
    epilog=examples(
        "facechain produce --variety studio --with age=adult --count 100 --title 'Test people' --wait 1",
        "facechain produce --generator portraits --every 10m --no-objects --out batches/",
        "facechain produce --images faces/ --model my-model --mark --out batch/",
    ),
)
@produce_options
@tuned_interpreter()  # tunes the interpreter for torch's and scikit-learn's many objects, and for two threads
def produce(
    *,
    options: BatchOptions,
    request: SubmitRequest,
    replaces: str | None,
    is_marked: bool,
    mark_signer: MarkSigner,
    cluster: EngineOptions,
    device: str,
    store_url: str | None,
    out: Path | None,
    schedule: Schedule,
    submit: bool,
    key: str | None,
    target: SubmissionTarget,
    wait: int,
    as_json: bool,
    verbose: bool = False,
) -> None:
    """Generate, filter, cluster and register a batch of faces.

    The faces come from a generator, or with --images from another program. The batch is first written to a
    folder. If the command is stopped, or the node is down, run the same command again to continue.

    With --every, it keeps registering new people until Ctrl-C or SIGTERM, and prints a line for each batch. It
    waits while the node is down or a disk or quota is full.
    """
    out = _folder_of_title(options.title) if out is None else out
    if submit and key is None:
        key = default_key(target.data_dir, other_way="--no-submit")
    check_options(options, request, submit=submit, key=key, data_dir=target.data_dir)
    schedule.check(submit=submit, of_one_batch=of_one_batch(options, replaces))
    if submit:
        _check_none_deleted(out)
    predecessor = read_predecessor(replaces, target)
    request = replace(
        request, key_name=key or "", wait=int(wait), title=options.title, disclose=options.disclose
    )
    options = replace(options, public=not (request.private or request.encrypt))
    if is_marked:
        options = with_marker(options, mark_signer, target.data_dir, key)
    api = target.api if submit and not schedule.repeats else None
    settings = producer_settings(
        target.data_dir, cluster, device=device, store_url=schedule.store_url(store_url), api=api
    )
    opening = _open_producer(options, settings, request, out, schedule)
    if schedule.repeats:
        _keep_producing(
            opening,
            target,
            request,
            out,
            schedule,
            wait=wait,
            submit=submit,
            as_json=as_json,
            verbose=verbose,
        )
    else:
        with opening as producer:
            _produce_once(
                producer,
                target,
                request,
                out,
                predecessor,
                wait=wait,
                submit=submit,
                as_json=as_json,
                verbose=verbose,
            )


def _check_none_deleted(out: Path) -> None:
    from facechain.media.dataset.folder_damage import lacks_images
    from facechain.media.dataset.layout import REGISTRATION_FILE
    from facechain.media.dataset.selections import select_advice

    if lacks_images(out) and not (out / REGISTRATION_FILE).exists():
        raise UsageError(
            f"images were deleted from {out}, and this command would restore and register them",
            advice=Step(select_advice(out), ". To restore them, add --no-submit"),
        )


def _produce_once(
    producer: Producer,
    target: SubmissionTarget,
    request: SubmitRequest,
    out: Path,
    predecessor: bytes | None,
    *,
    wait: int,
    submit: bool,
    as_json: bool,
    verbose: bool,
) -> None:
    from facechain.client.submitting.checks.likely_mistakes import few_faces_mistakes
    from facechain.gan.producing.batch_run import produce_batch
    from facechain.gan.producing.data_set import write_predecessor
    from facechain.gan.producing.folder import cluster_sizes

    with advising_commands():
        _pass_gate_early(producer, target, out, predecessor, submit=submit)
    said, mistakes = print_warnings(producer, out), few_faces_mistakes(producer.verdict)
    warnings, receipt = [*said, *(mistake.warning for mistake in mistakes)], None
    if submit and not out.exists():
        check_model(producer, target, ledger_key_info(target.data_dir, request.key_name).public)
        warn_and_ask(mistakes, yes=request.yes)
        said += (mistake.warning for mistake in mistakes)
    elif not submit:  # the submission of a folder that is already written asks by itself
        warn_and_ask(mistakes, yes=True)
    with ExitStack() as run:
        with moving_bars() as report:
            # The run ends last, so that the same command continues after a stop during the wait.
            batch = run.enter_context(produce_batch(producer, out, report, restores_images=True))
        write_predecessor(out, predecessor)
        say_seed_file(producer, batch)
        sizes = cluster_sizes(out)
        if submit:
            request = replace(request, images=out)
            receipt = submit_request(request, target, said=said, is_just_produced=True)
        print_batch(producer, batch, receipt, warnings, cluster_sizes=sizes, as_json=as_json, verbose=verbose)
        if receipt is not None and wait is Wait.FINAL:
            await_final(target, [receipt])
    if not (submit or producer.source.real_faces):
        say_after_batch(out, producer.source.generator)


def _keep_producing(
    opening: AbstractContextManager[Producer],
    target: SubmissionTarget,
    request: SubmitRequest,
    out: Path,
    schedule: Schedule,
    *,
    wait: int,
    submit: bool,
    as_json: bool,
    verbose: bool,
) -> None:
    """Make batches on a schedule, and register them.

    A refusal ends the command as a wrong option does, because a service must not be restarted after it.
    """
    from facechain.client.submitting.checks.likely_mistakes import few_faces_mistakes

    deliver = open_delivery(target, replace(request, yes=True), wait=wait) if submit else None
    try:
        with advising_commands(), until_stopped(), opening as producer:
            _pass_gate_early(producer, target, None, None, submit=submit)
            print_warnings(producer, out)
            warn_and_ask(few_faces_mistakes(producer.verdict), yes=request.yes or not submit)
            run_rounds(producer, out, schedule, deliver, as_json=as_json, verbose=verbose)
    except (PrivacyRefusedError, NotConfirmedError) as error:
        raise UsageError(error.without_advice(), advice=advice_of(error)) from error


def _pass_gate_early(
    producer: Producer,
    target: SubmissionTarget,
    out: Path | None,
    predecessor: bytes | None,
    *,
    submit: bool,
) -> None:
    """Make those checks of the gate that need no images, before any are generated. It runs in full afterwards.

    `out` is None for a producer that keeps running.
    """
    from facechain.client.submitting.gate.checks import check_planned
    from facechain.consensus.statement import seed_commitment
    from facechain.gan.models.generators.lineage import is_private
    from facechain.gan.producing.planned_facts import planned_facts

    options, generator = producer.options, producer.source.generator
    if not submit or (out and out.exists()):
        return
    has_secret_seed = out is not None and producer.has_seed and not options.public
    check = partial(
        check_planned,
        outbox=target.outbox,
        facts=planned_facts(producer, partial(train_again, producer.settings.index)),
        disclose=options.disclose,
        seed_commitment=seed_commitment(options.seed) if has_secret_seed and options.seed else None,
        is_seed_random=options.is_seed_random,
        replaces=predecessor,
        private_generator=generator.digest
        if generator and options.publish_model and is_private(generator)
        else None,
    )
    if has_secret_seed or predecessor is not None:
        target.ask(check)
    else:
        run_offline(check(None))


def _folder_of_title(title: str | None) -> Path:
    """Return the default of --out. It is the same each time, so that the same command continues a stopped run."""
    from facechain.client.base.title_folders import folder_of_title

    if title is None:
        raise UsageError(
            "cannot choose a folder for the batch: neither --out nor --title was specified",
            advice=changed_command({"--out": unused_name("faces")}),
        )
    if (name := folder_of_title(title)) is None:
        raise UsageError(
            f"cannot make a folder name from the title {title!r}",
            advice=changed_command({"--out": unused_name("faces")}),
        )
    return Path(name)


@contextmanager
def _open_producer(
    options: BatchOptions, settings: ProducerSettings, request: SubmitRequest, out: Path, schedule: Schedule
) -> Iterator[Producer]:
    """Open the producer, and show progress while its release filter is built."""
    from facechain.gan.producing.producer import open_producer

    with ExitStack() as stack:
        with advising_commands():
            opening = open_producer(options, settings, out, begun_with=schedule.earlier_generator(out))
            producer = stack.enter_context(opening)
        if not request.upload:
            schedule.check_without_upload(producer, is_encrypted=request.encrypt)
        with moving_bars("build the release filter", quiet=producer.reference is None) as report:
            filtered = producer.with_filter(lambda done: report("read reference faces", done, None), report)
        yield filtered
