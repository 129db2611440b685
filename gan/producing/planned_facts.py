"""Tells the gate what speaks against a producer's batches, before any image is made.

`media.privacy.rules` decides. This module knows the generator's runs and their data, so it can name the cause for which
a release filter is not sufficient, and the command that avoids it.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from facechain.consensus.base.steps import Command, Step
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.gan.models.generators.lineage import is_private
from facechain.gan.models.generators.load_generator import run_folder
from facechain.gan.real_faces.aligned_crops import are_crops
from facechain.gan.real_faces.data_record import TrainedSet
from facechain.media.disclosure import Refusal
from facechain.media.files.generator_verdict import UNKNOWN_DATA
from facechain.media.option_advice import LEAVE_OUT, Options
from facechain.media.privacy.facts import Fact
from facechain.media.privacy.rules import Facts, Finding, in_verdict
from facechain.system.command_lines import join_words

from .filtering.combined_filter import CombinedFilter
from .producer import Producer
from .source import has_images, may_hold_own_data

_THIS: Final = "this batch"

type TrainAgain = Callable[[Path, Path], str]
"""Returns the advice to repeat the run in a folder on the data at a path."""


def planned_facts(producer: Producer, train_again: TrainAgain) -> Facts:
    """Return what speaks against publishing the batches of a producer whose filter is open."""
    options, generator = producer.options, producer.source.generator
    found = dict(in_verdict(producer.verdict, _THIS, publishes_model=options.publish_model))
    details: dict[str, Refusal] = {}
    if Finding.UNFILTERED in found and options.public:
        details[Finding.UNFILTERED] = next(_why_unfiltered(producer, train_again), Refusal())
    if Finding.UNRELIABLE in found:
        details[Finding.UNRELIABLE] = _how_to_compare(producer)
    if (
        Finding.REVEALING_MODEL in found
        and generator
        and is_private(generator)
        and not producer.source.trained_sets()
    ):
        del found[Finding.REVEALING_MODEL]
        found[Finding.EARLIER_GAPS] = [
            _THIS if may_hold_own_data(producer.release_filter) else "an earlier batch"
        ]
    level = Publication.PUBLISHED if options.public else Publication.PRIVATE
    return Facts(
        found=found,
        details=details,
        publication=level,
        can_be_withheld=not (options.publish_model or options.publish_labels),
    )


def _why_unfiltered(producer: Producer, train_again: TrainAgain) -> Iterator[Refusal]:
    """Yield the causes for which the filter lacks some data, each with its way out, the most telling first."""
    options, source, index = producer.options, producer.source, producer.settings.index
    lacking = [
        each
        for each in source.trained_sets()
        if (each.digest or UNKNOWN_DATA) in producer.verdict.unfiltered_data
    ]
    if source.generator is None:
        yield from _for_images(producer, lacking)
        return
    own_run = run_folder(source.generator.path)
    for run in map(os.fsdecode, index.values(source.generator.digest, Fact.RUN)):
        if Path(run) != own_run.resolve() and Path(run).is_dir():
            reason = f": {source.generator.path} is apart from its run, which knows the training images"
            yield Refusal(reason=reason, safer_step="use the run's folder", change={"--generator": run})
    places = {Path(each.path) for each in lacking if each.path and has_images(Path(each.path))}
    if options.reference is not None and places - {options.reference.resolve()}:
        reason = (
            f": {options.reference} lacks images that are in {min(places - {options.reference.resolve()})}"
        )
        yield Refusal(
            reason=reason, safer_step="use the default reference", change={"--reference": LEAVE_OUT}
        )
    if (opened := producer.release_filter) is not None and (first := producer.reference) is not None:
        parts = opened.parts if isinstance(opened, CombinedFilter) else [opened]
        for reference, part in reversed(list(zip((first, *first.also), parts, strict=False))):
            if (missing := part.coverage.missing) and reference.training_run is not None:
                verb = "is" if missing == 1 else "are"
                step = "restore them or, if someone has withdrawn their consent, train again without their face: "
                yield Refusal(
                    reason=f": {missing:,} of the {part.coverage.listed:,} training images {verb} missing from {reference.path}",
                    safer_step=Step(step, train_again(reference.training_run, reference.path)),
                )
    if options.filter_kind == "none" and any(each.path for each in lacking):
        change: Options | None = {"--filter": LEAVE_OUT} if places else None
        yield Refusal(
            reason=": --filter is none", safer_step="filter them against the training images", change=change
        )
    if len(source.trained_sets()) > 1 or is_private(source.generator):
        command = Command(
            f"facechain train --resume --from PARENT --data DATA {join_words(['--out', str(own_run)])}"
        )
        yield Refusal(
            reason=": its run does not record where the data of the run from which it started is",
            safer_step=Step("record that with ", command),
        )
    if any(each.run for each in lacking):
        yield Refusal(
            reason=": its run does not record where its data is", safer_step="name that with --reference"
        )
    yield Refusal(
        reason=": the generator is apart from its run", safer_step="pass the run's folder as --generator"
    )


def _for_images(producer: Producer, lacking: Sequence[TrainedSet]) -> Iterator[Refusal]:
    options, index = producer.options, producer.settings.index
    for digest in (
        bytes.fromhex(each.digest) for each in lacking if each.digest and each.digest != UNKNOWN_DATA
    ):
        for place in map(os.fsdecode, index.values(digest, Fact.DATA)):
            if has_images(Path(place)) and not (
                options.reference and options.reference.resolve() == Path(place)
            ):
                step = "filter them against their generator's training data"
                yield Refusal(safer_step=step, change={"--reference": place})
    yield Refusal(safer_step="generate new faces with `produce --generator RUN`, which filters them")


def _how_to_compare(producer: Producer) -> Refusal:
    """Return the way to a reliable comparison, or past one that the generator does not need."""
    given, steps = producer.options.reference, list[str]()
    if given is not None and not are_crops(given):
        crops = f"{given.resolve().with_suffix('')}-crops"
        steps += (
            Step(
                "crop the real faces with ",
                Command(join_words(["facechain", "crop", str(given), "--out", crops])),
            ),
            " and use those, or ",
        )
    if given is None or producer.source.trained_sets():
        return Refusal(
            safer_step=Step(*steps, "compare with --recognizer, for which the framing does not matter"),
        )
    step = Step(
        *steps, "make the batch without a comparison, which facechain does not require for these faces"
    )
    return Refusal(safer_step=step, change={"--reference": LEAVE_OUT})
