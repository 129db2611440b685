"""Checks one batch against the EU's Code of Practice on Transparency of AI-Generated Content.

The Code calls its requirements "measures". For each one, the report says whether it is met, gives the
evidence, and names a command that shows that evidence. docs/compliance.md says what each measure leaves to
the provider of the AI system.
"""

from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final

from facechain.media.files.image_finder import join_names
from facechain.media.watermark.embedding import LEAST_SIDE

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance

    from .image_checks import ImageMarks

DETECT: Final = "facechain detect IMAGE"


class MeasureState(StrEnum):
    """The extent to which a batch meets one requirement ("measure") of the EU's code on AI-generated content."""

    DONE = "done"
    IN_PART = "in part"
    NOT_DONE = "not done"
    UNKNOWN = "not looked at"
    YOURS = "yours"
    """The provider of the image generator must meet this requirement; facechain can neither meet nor check it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Measure:
    """A row of the compliance report: the result for one requirement of the EU's code on AI-generated content."""

    number: str
    name: str
    state: MeasureState
    by: str
    """A sentence that says how the batch meets this requirement, or what is missing."""
    command: str = ""
    """The command with which a user can check that this requirement is met."""
    is_optional: bool = False
    trial: str = ""
    """A warning, with advice, that the requirement is met only for a trial, such as with a self-made certificate.

    Empty if the requirement would be met in production too.
    """

    def as_json(self) -> dict[str, Any]:
        """Return this row of the compliance report as a JSON object."""
        return asdict(self)


@dataclass(frozen=True, slots=True, kw_only=True)
class ComplianceFacts:
    """The facts about a batch from which its compliance report is computed."""

    provenance: Provenance
    """The verified provenance of the batch, with the record of the first image of the sample."""
    against: str
    """What the audit found wrong with the batch's registration; empty if the registration is valid."""
    images: Sequence[ImageMarks]
    api: str
    is_published: bool = True
    """Whether nodes may serve the batch's files."""
    signs_results: bool = True
    """Whether the node's detector for AI-generated images signed its result validly, as measure 2.1.2 requires."""
    withdrawn: Sequence[str] = ()
    """The names of the batch's withdrawn images."""


def judge_measures(batch: ComplianceFacts) -> Iterator[Measure]:
    """Yield the rows of the compliance report: one for each duty that the EU's code sets for providers of AI systems."""
    yield from _marking(batch)
    yield from _detection(batch)
    yield from _quality(batch)
    yield from _organisation(batch)


def _rate_share(number: int, batch: ComplianceFacts, what: str) -> tuple[MeasureState, str]:
    """Rate a requirement as met, partly met or not met, given that `number` of the sampled images meet it.

    Return the rating and a sentence for the report. `what` completes that sentence: "N of M images examined
    ...".
    """
    total = len(batch.images)
    if not total:
        return (
            MeasureState.UNKNOWN,
            "The node does not serve these images. Specify their folder with --images.",
        )
    state = (
        MeasureState.DONE if number == total else MeasureState.IN_PART if number else MeasureState.NOT_DONE
    )
    return state, f"{number} of {total} images examined {what}."


def _certificate_trial(batch: ComplianceFacts, state: MeasureState) -> str:
    if state in {MeasureState.DONE, MeasureState.IN_PART} and any(
        item.has_self_made_signer for item in batch.images
    ):
        return "The signer's certificate is self-made, so other C2PA readers will not trust it. Get a certificate from an authority on the C2PA trust list."
    return ""


def _address_trial(batch: ComplianceFacts) -> str:
    from .trial_setup_check import is_local_address

    if is_local_address(batch.api):
        return f"The public cannot reach {batch.api}. Run this command with --api and the address of your public node."
    return ""


def _marking(batch: ComplianceFacts) -> Iterator[Measure]:
    provenance, images = batch.provenance, batch.images
    marked = [item for item in images if item.is_marked]
    is_stamped = all(item.manifest and item.manifest["time"] for item in marked)
    time = "" if not marked else ", with a timestamp" if is_stamped else ", dated by the registration"
    state, explanation = _rate_share(len(marked), batch, f"have a valid C2PA manifest{time}")
    yield Measure(
        number="1.1.1",
        name="signed, time-stamped metadata",
        state=state,
        by=explanation,
        command="facechain read IMAGE",
        trial=_certificate_trial(batch, state),
    )
    state, explanation = _rate_share(
        sum(item.has_watermark for item in images), batch, "have the watermark of their registration"
    )
    side = min(provenance.header.width, provenance.header.height)
    if state is MeasureState.NOT_DONE and 0 < side < LEAST_SIDE:
        explanation = (
            f"A watermark needs at least {LEAST_SIDE} pixels per side; images of {side} pixels are too small."
        )
    yield Measure(number="1.1.2", name="imperceptible watermark", state=state, by=explanation, command=DETECT)
    audit = f"facechain audit {provenance.record.pixel_hash.hex()}"
    yield Measure(
        number="1.1.3",
        name="fingerprint or log",
        state=MeasureState.NOT_DONE if batch.against else MeasureState.DONE,
        by=batch.against or _registered(batch),
        command=audit,
        is_optional=True,
    )
    yield _earlier_marks(batch)
    stages = ", ".join(dict.fromkeys(fact.stage.stage_type.label for fact in provenance.stages))
    yield Measure(
        number="1.3",
        name="richer provenance",
        state=MeasureState.DONE if stages else MeasureState.NOT_DONE,
        by=f"Signed stages: {stages}."
        if stages
        else "The batch does not specify a model, data set or filter.",
        command=audit,
        is_optional=True,
    )
    yield Measure(number="1.4", name="visible label", state=MeasureState.YOURS, by="", is_optional=True)


def _registered(batch: ComplianceFacts) -> str:
    provenance = batch.provenance
    text = f"Registered in block {provenance.height} by {provenance.author_name or provenance.author.hex()}."
    if batch.withdrawn:
        text += f" These images were withdrawn, so they were not examined: {join_names(batch.withdrawn)}."
    return text


def _earlier_marks(batch: ComplianceFacts) -> Measure:
    images = batch.images
    lost = sum(item.has_lost_marks for item in images)
    state, explanation = _rate_share(len(images) - lost, batch, "have no earlier manifest missing or changed")
    if images:
        explanation += f" Images with an earlier manifest: {sum(item.has_earlier_marks for item in images)}. "
        compared = sum(item.has_original for item in images)
        explanation += (
            f"Compared with their originals: {compared}."
            if compared
            else "To find manifests that were removed before marking, pass --originals."
        )
    return Measure(
        number="1.2",
        name="earlier marks are kept",
        state=state,
        by=explanation,
        command="facechain read IMAGE --json",
    )


def _detection(batch: ComplianceFacts) -> Iterator[Measure]:
    signed = (
        "Signed results can be downloaded from it (2.1.2)."
        if batch.signs_results
        else "It did not return a signed result (2.1.2). Upgrade the node and allow requests to POST /v1/detect."
    )
    yield Measure(
        number="2.1",
        name="a detector, free of charge",
        state=MeasureState.DONE if batch.signs_results else MeasureState.IN_PART,
        by=f"The node's page at {batch.api}/detect does not require an account. {signed}",
        command=DETECT,
        trial=_address_trial(batch),
    )
    yield Measure(
        number="2.2",
        name="forensic detection",
        state=MeasureState.NOT_DONE,
        by="Images that are neither marked nor registered are not detected.",
        is_optional=True,
    )
    explanation = "Each result lists the signals that were found, and their confidence."
    yield Measure(
        number="2.3",
        name="results that people understand",
        state=MeasureState.DONE,
        by=explanation,
        command=DETECT,
    )
    yield Measure(number="2.4", name="literacy", state=MeasureState.YOURS, by="", is_optional=True)


def _quality(batch: ComplianceFacts) -> Iterator[Measure]:
    trusted = sum(bool(item.manifest and item.manifest["state"] == "trusted") for item in batch.images)
    state, explanation = _rate_share(trusted, batch, "have a signer on the trust list (--trust)")
    yield Measure(
        number="3.1",
        name="effective",
        state=state,
        by=explanation,
        command="facechain read IMAGE --trust ROOTS",
        trial=_certificate_trial(batch, state),
    )
    explanation = "In facechain's own measurements, changed files were detected and no unmarked image was reported as marked."
    yield Measure(
        number="3.2", name="reliable", state=MeasureState.DONE, by=explanation, command="make check-marks"
    )
    target = "manifest" if batch.is_published else "registration"
    recovered = sum(item.is_recovered for item in batch.images)
    state, explanation = _rate_share(
        recovered, batch, f"can be traced to their {target} from a JPEG copy without metadata"
    )
    yield Measure(number="3.3", name="robust", state=state, by=explanation, command="facechain detect COPY")
    yield Measure(
        number="3.4",
        name="interoperable",
        state=MeasureState.DONE,
        by=f"C2PA, IPTC's source type, ISO 24138, and the Soft Binding Resolution API at {batch.api}/v1.",
        command=f"curl {batch.api}/openapi.json",
        trial=_address_trial(batch),
    )


def _organisation(batch: ComplianceFacts) -> Iterator[Measure]:
    provenance = batch.provenance
    has_stages = bool(provenance.stages)
    yield Measure(
        number="4.1",
        name="a documented process",
        state=MeasureState.DONE if has_stages else MeasureState.YOURS,
        by="The batch has signed stages." if has_stages else "The batch has no stages.",
        command=f"facechain audit {provenance.record.pixel_hash.hex()}",
    )
    yield Measure(
        number="4.2",
        name="tests and monitoring",
        state=MeasureState.YOURS,
        by="Run this command for each batch, and check its exit code.",
        command=f"facechain compliance {provenance.batch.hex()}",
    )
    yield Measure(number="4.3", name="training of staff", state=MeasureState.YOURS, by="")
    yield Measure(
        number="4.4",
        name="cooperation with authorities",
        state=MeasureState.NOT_DONE if batch.against else MeasureState.DONE,
        by=batch.against or "An authority can check a proof file without your help.",
        command=f"facechain audit {provenance.record.pixel_hash.hex()} --proof FILE",
    )
