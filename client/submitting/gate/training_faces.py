"""Finds what a batch could reveal about the real people on whom its generator was trained."""

import os
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from facechain.client.base.errors import ClientError
from facechain.client.batch.batch_reader import MANIFEST_BYTES_MAX, read_produced_file
from facechain.client.submitting.outbox.batch_index import BatchIndex, has_gaps, in_hex, weights_of
from facechain.client.submitting.outbox.store import Draft
from facechain.consensus.audit.privacy_claims import public_data_name
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.enums_and_permissions import StageType
from facechain.media.dataset.layout import MANIFEST_FILE, files_in_manifest
from facechain.media.disclosure import Refusal
from facechain.media.privacy.facts import Fact, unfiltered_rows
from facechain.media.privacy.rules import Finding, Findings, in_verdict, merged
from facechain.system.command_lines import join_words
from facechain.system.errors import ExplainedError

from .candidate import Candidate


def in_generator(batch: Candidate) -> Findings:
    """Return what the records of the images' generator, and of its earlier batches, hold against a candidate."""
    draft, verdict = batch.draft, batch.verdict
    if verdict.may_be_copies:
        _remember_unfiltered(batch)
        if all(at in batch.known and batch.known[at].is_filtered for at in range(len(batch.images))):
            verdict = replace(verdict, unfiltered_data=(), is_unreliable=False)
    source = "this batch" if draft is None else draft.source
    publishes_model = draft is not None and draft.published_model is not None
    weights = set(batch.content.private_generators if batch.publishes_files else ())
    of_run = []
    if draft is not None and public_data_name(draft.stages) is not None:
        of_run = list(_of_private_run(batch, draft))
        weights.update(weights_of(draft) if publishes_model else ())
    found = in_verdict(verdict, source, publishes_model=publishes_model)
    return merged(found, in_private_generators(batch.indexes, weights, source), of_run)


def in_private_generators(indexes: Sequence[BatchIndex], weights: Collection[bytes], source: str) -> Findings:
    """Return what speaks against publishing the private generators with these hashes, together with `source`."""
    gaps = [os.fsdecode(name) for index in indexes if weights for name in index.values(weights, Fact.GAPS)]
    is_weak = any(index.rows(weights, Fact.WEAK_FOR_PEOPLE) for index in indexes if weights)
    return {Finding.EARLIER_GAPS: gaps, Finding.WEAK_FOR_PEOPLE: [source] if is_weak else []}


def _of_private_run(batch: Candidate, draft: Draft) -> Iterator[tuple[str, str]]:
    weights = weights_of(draft)
    if has_gaps(draft) and any(index.values(weights, Fact.PUBLIC_GENERATOR) for index in batch.indexes):
        yield Finding.NEW_GAPS, draft.source
    for stage in draft.stages:
        is_filter = stage.stage_type is StageType.FILTER and "threshold" in dict(stage.details)
        if is_filter or stage.stage_type in {StageType.EVALUATION, StageType.PRIVACY}:
            yield Finding.MEASURED_STAGES, stage.label


def _remember_unfiltered(batch: Candidate) -> None:
    """Learn the images of a folder from another machine or an older release, before its author picks some out."""
    if batch.own_verdict.may_be_copies and batch.draft is not None and (folder := batch.draft.folder):
        with suppress(ExplainedError, ClientError, OSError):  # a dry run needs no writable data directory
            listed = files_in_manifest(read_produced_file(folder, MANIFEST_FILE, MANIFEST_BYTES_MAX))
            images = [pixels for pixels, file in batch.images if file in listed]
            batch.indexes[-1].images.add(unfiltered_rows(images, batch.own_verdict))


def filtering_advice(batch: Candidate) -> Refusal:
    """Return why a produced batch is unfiltered, or for other images, the command that filters them."""
    if (draft := batch.draft) is None or draft.folder is None or draft.file_list is not None:
        return Refusal()
    if draft.micro_batch:
        cause = ": its filter lacked some of them" if draft.filter else ": it had no filter"
        return Refusal(
            reason=cause, safer_step="run `produce` without --no-submit, which says what is missing"
        )
    known = (image.unfiltered_data for image in batch.known.values())
    first, *others = set(batch.verdict.unfiltered_data).union(*known) or ("",)
    for place in map(os.fsdecode, batch.indexes[-1].images.values(b"".join(in_hex(first)), Fact.DATA)):
        if not others and os.path.exists(place) and draft.folder.is_dir():  # noqa: PTH110 - it never raises
            words = ["facechain", "produce", "--images", draft.path, "--model", "generator", "--reference"]
            command = Command(join_words([*words, place, "--no-submit", "--out", f"{draft.path}-filtered"]))
            rest = ", and submit the result"
            if batch.verdict.is_unreliable:  # the same command would fail in the same way
                rest += ". If you have already used that --reference, add --recognizer"
            return Refusal(safer_step=Step("filter them with ", command, rest))
    return Refusal()
