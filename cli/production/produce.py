"""`facechain produce` generates or reads, filters, clusters, stores and registers a batch of faces."""

from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.clustering_options import alone_warning
from facechain.cli.common.final_wait import await_final
from facechain.cli.common.key_files_and_passphrases import default_key, ledger_key_info
from facechain.cli.common.options import (
    Wait,
    examples,
)
from facechain.cli.common.output import say_warning
from facechain.cli.common.stop_signals import until_stopped
from facechain.cli.common.submit_image_batch import (
    SubmissionTarget,
    read_predecessor,
    submit_request,
    warn_and_ask,
)
from facechain.cli.common.unused_names import unused_name
from facechain.cli.common.watermark_options import WatermarkCommand
from facechain.cli.errors import UsageError, changed_command
from facechain.consensus.audit.privacy_claims import UNRELIABLE_COMPARISON
from facechain.node.base.interpreter_tuning import tuned_interpreter
from facechain.node.settings.data_dir import known_network

from .next_steps import say_after_batch
from .produce_options import SECTIONS, ProducerOptions, check_options, produce_options
from .produce_output import print_batch, print_warnings, say_seed_file
from .produce_progress import moving_bars
from .producer_node import (
    Schedule,
    check_model,
    find_version_mistakes,
    open_delivery,
    run_rounds,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from facechain.client.submitting.likely_mistakes import LikelyMistake
    from facechain.gan.batch.producer import BatchProducer
    from facechain.node.settings.data_dir import DataDir

_GO_ON = "Make the batch all the same?"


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
    options: ProducerOptions,
    out: Path | None,
    schedule: Schedule,
    submit: bool,
    key: str | None,
    target: SubmissionTarget,
    wait: int,
    as_json: bool,
    verbose: bool = False,
    yes: bool = False,
) -> None:
    """Generate, filter, cluster and register a batch of faces.

    The faces come from a generator, or with --images from another program. The batch is first written to a
    folder. If the command is stopped, or the node is down, run the same command again to continue.

    With --every, it keeps registering new people until Ctrl-C or SIGTERM, and prints a line for each batch. It
    waits while the node is down or a disk or quota is full.
    """
    from facechain.gan.batch.data_set import write_predecessor
    from facechain.gan.batch.folder import cluster_sizes

    batch_options, receipt = options.batch, None
    out = _folder_of_title(batch_options.title) if out is None else out
    if submit and key is None:
        key = default_key(target.data_dir, other_way="--no-submit")
    check_options(batch_options, submit=submit, key=key, data_dir=target.data_dir)
    schedule.check(submit=submit, of_one_batch=options.of_one_batch())
    predecessor = read_predecessor(batch_options.replaces, target)
    if schedule.repeats:
        deliver = (
            open_delivery(target, batch_options.request(key, wait), wait=wait) if submit and key else None
        )
        with until_stopped(), _open_producer(options, target.data_dir, key, out, schedule) as producer:
            print_warnings(producer, out)
            mistakes = _source_mistakes(producer, target)
            warn_and_ask(mistakes, may_ask=not (yes or as_json), question=_GO_ON)
            warn_and_ask(_framing_mistakes(producer), may_ask=False)
            run_rounds(producer, out, schedule, deliver, as_json=as_json, verbose=verbose)
        return
    opening = _open_producer(options, target.data_dir, key, out, schedule, api=target.api if submit else None)
    with opening as producer, ExitStack() as run:
        warnings, may_ask, confirmed = print_warnings(producer, out), not (yes or as_json), []
        mistakes = _source_mistakes(producer, target)
        if submit and key and not out.exists():
            confirmed = _check_plan(producer, target, key, predecessor, mistakes, may_ask=may_ask)
        else:  # nothing is signed, or the folder is written and its submission asks
            warn_and_ask(mistakes, may_ask=may_ask, question=_GO_ON)
            warn_and_ask(_framing_mistakes(producer), may_ask=False)
        warnings += (mistake.warning for mistake in (*mistakes, *_framing_mistakes(producer)))
        confirmed += _repeated_on_submitting(producer, out)
        with moving_bars() as report:
            # The run ends last, so that the same command continues after a stop during the wait.
            batch = run.enter_context(producer.batch(out, report))
        write_predecessor(out, predecessor)
        say_seed_file(producer, batch)
        sizes = cluster_sizes(out)
        if warning := alone_warning(sizes):
            say_warning(warning)
            warnings.append(warning)
        if submit and key:
            # The folder records whether the batch is private.
            request = replace(batch_options.request(key, wait), images=out, private=False)
            receipt = submit_request(
                request, target, may_ask=may_ask, said=[*warnings, *confirmed], is_just_produced=True
            )
        print_batch(producer, batch, receipt, warnings, cluster_sizes=sizes, as_json=as_json, verbose=verbose)
        if receipt is not None and wait is Wait.FINAL:
            await_final(target, [receipt])
    if not (submit or producer.source.real_faces):
        say_after_batch(out, producer.source.generator)


def _check_plan(
    producer: "BatchProducer",
    target: SubmissionTarget,
    key: str,
    predecessor: bytes | None,
    of_source: "list[LikelyMistake]",
    *,
    may_ask: bool,
) -> list[str]:
    """Check the planned batch before any face is generated, and ask about the user's likely mistakes.

    A withdrawn model is refused. Returns the warnings that the submission need not ask about again.
    """
    check_model(producer, target, ledger_key_info(target.data_dir, key).public)
    mistakes = [
        *of_source,
        *_framing_mistakes(producer),
        *find_version_mistakes(producer, target, predecessor),
    ]
    warn_and_ask(mistakes, may_ask=may_ask)
    return [UNRELIABLE_COMPARISON, *(mistake.warning for mistake in mistakes)]


def _source_mistakes(producer: "BatchProducer", target: SubmissionTarget) -> "list[LikelyMistake]":
    """Return the warnings about real faces among the images, and about local names that would become public."""
    from facechain.client.submitting.checks.public_names import unregistered_names
    from facechain.client.submitting.likely_mistakes import local_name_mistake, real_face_mistakes

    source, options = producer.source, producer.description.options
    names = (
        [] if options.model_statement else source.local_names
    )  # the batch then has no records of its model
    network = known_network(target.data_dir) if names else None
    return [
        *real_face_mistakes(source.real_faces),
        *(
            local_name_mistake(name, is_private=not options.public, renaming=source.renaming_advice())
            for name in unregistered_names(target.outbox, network, names)
        ),
    ]


def _repeated_on_submitting(producer: "BatchProducer", out: Path) -> list[str]:
    """Return the warnings of `_source_mistakes` as the submission of the folder `out` words them."""
    from facechain.media.files.file_origin import real_faces_warning

    source = producer.source
    real_faces = [real_faces_warning([str(out)])] if source.real_faces else []
    return [*real_faces, *(name.warning() for name in source.local_names)]


def _framing_mistakes(producer: "BatchProducer") -> "list[LikelyMistake]":
    from facechain.client.submitting.likely_mistakes import LikelyMistake

    return [] if producer.framing_warning is None else [LikelyMistake(warning=producer.framing_warning)]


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
    options: ProducerOptions,
    data_dir: "DataDir",
    key: str | None,
    out: Path,
    schedule: Schedule,
    *,
    api: str | None = None,
) -> "Iterator[BatchProducer]":
    """Open the producer, and show progress while its release filter is built."""
    setup = options.setup(data_dir, key, api=api, begun_with=schedule.stopped_generator(out))
    description = setup.describe(out)
    if options.batch.no_objects:
        schedule.check_without_upload(description, is_encrypted=options.batch.encrypt)
    with setup.open(description) as producer:
        with moving_bars("build the release filter", quiet=description.reference is None) as report:
            filtered = producer.with_filter(lambda done: report("read reference faces", done, None), report)
        yield filtered
