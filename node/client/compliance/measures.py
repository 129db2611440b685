"""The Code of Practice, measure by measure, for one batch.

Owns what counts as done, and the command that shows it. The numbers and the rest are in docs/compliance.md, which says what
each measure leaves to the provider.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from ....media.watermark.embedding import LEAST_SIDE

if TYPE_CHECKING:
    from ....consensus.audit.provenance import Story
    from .images import LookedAt


class State(StrEnum):
    """How a measure stands."""

    DONE = "done"
    IN_PART = "in part"
    NOT_DONE = "not done"
    UNKNOWN = "not looked at"
    YOURS = "yours"
    """Nothing that facechain can do or see."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Measure:
    """One row."""

    number: str
    name: str
    state: State
    by: str
    """What does it, or what is missing."""
    command: str = ""
    """What shows it."""
    is_optional: bool = False

    def as_json(self) -> dict[str, Any]:
        """Return the same for programs."""
        return asdict(self)


@dataclass(frozen=True, slots=True, kw_only=True)
class Batch:
    """What the measures are judged by."""

    story: Story
    """Of one of its images, verified."""
    against: str
    """What speaks against the registration; empty when nothing does."""
    images: Sequence[LookedAt]
    api: str


def judge_measures(batch: Batch) -> Iterator[Measure]:
    """Yield every measure for providers, in the order of the Code."""
    yield from _marking(batch)
    yield from _detection(batch)
    yield from _quality(batch)
    yield from _organisation(batch)


def _share(number: int, batch: Batch) -> tuple[State, str]:
    """Return how far something holds for the images that were looked at."""
    total = len(batch.images)
    if not total:
        return State.UNKNOWN, "the node cannot show the images: name their folder with --images"
    state = State.DONE if number == total else State.IN_PART if number else State.NOT_DONE
    return state, f"{number} of {total} images looked at"


def _marking(batch: Batch) -> Iterator[Measure]:
    story, images = batch.story, batch.images
    marked = [item for item in images if item.is_marked]
    stamped = all(item.manifest and item.manifest["time"] for item in marked)
    time = "time-stamped" if stamped else "dated by the registration"
    state, share = _share(len(marked), batch)
    by = f"C2PA manifest, {time}: {share}" if images else share
    read = "facechain read IMAGE"
    yield Measure(number="1.1.1", name="signed, time-stamped metadata", state=state, by=by, command=read)
    state, share = _share(sum(item.has_watermark for item in images), batch)
    side = min(story.header.width, story.header.height)
    if state is State.NOT_DONE and side < LEAST_SIDE:
        share = f"images of {side} pixels are too small for one, which takes {LEAST_SIDE}"
    detect = "facechain detect IMAGE"
    yield Measure(number="1.1.2", name="imperceptible watermark", state=state, by=share, command=detect)
    audit = f"facechain audit {story.record.pixel_hash.hex()}"
    yield Measure(
        number="1.1.3",
        name="fingerprint or log",
        state=State.NOT_DONE if batch.against else State.DONE,
        by=batch.against
        or f"registered in block {story.height} by {story.author_name or story.author.hex()}",
        command=audit,
        is_optional=True,
    )
    earlier = sum(bool(item.manifest and item.manifest["earlier"]) for item in images)
    kept = (
        f"{earlier} images have earlier manifests, which are kept"
        if earlier
        else "no image had an earlier one"
    )
    state = State.DONE if images else State.UNKNOWN
    yield Measure(number="1.2", name="marks of others stay", state=state, by=kept, command=f"{read} --json")
    stages = ", ".join(dict.fromkeys(fact.stage.stage_type.label for fact in story.stages))
    yield Measure(
        number="1.3",
        name="richer provenance",
        state=State.DONE if stages else State.NOT_DONE,
        by=f"signed stages: {stages}" if stages else "the batch names no model, data or filter",
        command=audit,
        is_optional=True,
    )
    yield Measure(
        number="1.4", name="visible label", state=State.YOURS, by="no label is set", is_optional=True
    )


def _detection(batch: Batch) -> Iterator[Measure]:
    page = f"a page without an account: {batch.api}/detect"
    yield Measure(
        number="2.1",
        name="a detector, free of charge",
        state=State.DONE,
        by=page,
        command="facechain detect IMAGE",
    )
    yield Measure(
        number="2.2",
        name="forensic detection",
        state=State.NOT_DONE,
        by="unmarked images stay unknown",
        is_optional=True,
    )
    by = "each layer says how sure it is, and what its silence means"
    yield Measure(
        number="2.3",
        name="results that people understand",
        state=State.DONE,
        by=by,
        command="facechain detect IMAGE",
    )
    yield Measure(
        number="2.4", name="literacy", state=State.YOURS, by="docs/marks.md may help", is_optional=True
    )


def _quality(batch: Batch) -> Iterator[Measure]:
    trusted = sum(bool(item.manifest and item.manifest["state"] == "trusted") for item in batch.images)
    state, share = _share(trusted, batch)
    yield Measure(
        number="3.1",
        name="effective",
        state=state,
        by=f"the signer is one that --trust knows: {share}" if batch.images else share,
        command="facechain read IMAGE --trust ROOTS",
    )
    by = "a changed file is noticed, and no unmarked picture was claimed among those measured"
    yield Measure(number="3.2", name="reliable", state=State.DONE, by=by, command="make check-marks")
    state, share = _share(sum(item.is_recovered for item in batch.images), batch)
    by = f"the node finds the manifest of a JPEG copy without marks: {share}" if batch.images else share
    yield Measure(number="3.3", name="robust", state=state, by=by, command="facechain detect COPY")
    by = f"C2PA, IPTC's field, ISO 24138, Soft Binding Resolution API: {batch.api}/v1"
    yield Measure(
        number="3.4", name="interoperable", state=State.DONE, by=by, command=f"curl {batch.api}/openapi.json"
    )


def _organisation(batch: Batch) -> Iterator[Measure]:
    story = batch.story
    has_stages = bool(story.stages)
    yield Measure(
        number="4.1",
        name="a documented process",
        state=State.DONE if has_stages else State.YOURS,
        by="the signed stages of the batch" if has_stages else "the batch names no stages",
        command=f"facechain audit {story.record.pixel_hash.hex()}",
    )
    yield Measure(
        number="4.2",
        name="tests and monitoring",
        state=State.YOURS,
        by="run this command for each batch: its exit code is for scripts",
        command=f"facechain compliance {story.batch.hex()}",
    )
    yield Measure(number="4.3", name="training of staff", state=State.YOURS, by="")
    yield Measure(
        number="4.4",
        name="cooperation with authorities",
        state=State.NOT_DONE if batch.against else State.DONE,
        by=batch.against or "a proof that they check without you",
        command=f"facechain audit {story.record.pixel_hash.hex()} --proof FILE",
    )
