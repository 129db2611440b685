"""Checks a batch of images against the EU's Code of Practice on marking AI-generated content.

The check verifies the batch's registration and inspects a sample of its images. It then reports on each of
the Code's requirements, which are called "measures".
"""

import io
import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import TYPE_CHECKING, Any

from PIL import Image

from facechain.client.auditing.data_set.batch_download import read_registered_batch
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import NotFoundError, RefusedError, UsageError
from facechain.client.base.node_requests import NotANode
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.watermark.trustmark_reader import TrustMarkReader

from .code_of_practice import ComplianceFacts, Measure, MeasureState, judge_measures
from .image_checks import CopyTracer, check_image_marks

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.batch_evidence import BatchMember, RegisteredBatch
    from facechain.media.marks.facts.trust_lists import TrustLists


@short_repr("verdict", "batch", "measures", "missing")
@dataclass(frozen=True, slots=True, kw_only=True)
class Compliance:
    """A report on whether a batch of images meets the EU's Code of Practice on marking AI-generated content.

    It has a result for each requirement ("measure") that the Code sets for providers of AI systems.
    """

    batch: bytes
    measures: tuple[Measure, ...]
    withdrawn: tuple[str, ...] = ()
    """The images that the node reports as withdrawn, under the names that `fetch` uses."""

    @property
    def missing(self) -> tuple[Measure, ...]:
        """The mandatory requirements of the EU's Code of Practice on marking AI content that are not fully met.

        Requirements that facechain cannot check are left out.
        """
        return tuple(
            row
            for row in self.measures
            if not row.is_optional and row.state not in {MeasureState.DONE, MeasureState.YOURS}
        )

    @property
    def trial_only(self) -> tuple[Measure, ...]:
        """The requirements that are met well enough for a trial, but not for production.

        They rely on a self-made certificate, or on a node address that is not public.
        """
        return tuple(row for row in self.measures if row.trial and row.state is MeasureState.DONE)

    @property
    def verdict(self) -> str:
        """The overall result as a sentence for users."""
        missing = [row.number for row in self.missing if row.state is not MeasureState.UNKNOWN]
        unknown = [row.number for row in self.missing if row.state is MeasureState.UNKNOWN]
        trial = [row.number for row in self.trial_only]
        first = "Incomplete." if self.missing else "Complete for a trial only." if trial else "Complete."
        lists = (("Not met", missing), ("Not checked", unknown), ("Met only in a trial set-up", trial))
        details = [f"{label}: {', '.join(numbers)}." for label, numbers in lists if numbers]
        return " ".join((first, *(details or ["Every required measure that facechain can check is met."])))

    def to_json(self) -> dict[str, Any]:
        """Return the report as `facechain compliance --json` prints it."""
        measures = [row.as_json() for row in self.measures]
        return {
            "batch": self.batch.hex(),
            "complete": not self.missing,
            "trial_only": bool(self.trial_only),
            "verdict": self.verdict,
            "measures": measures,
            "withdrawn": list(self.withdrawn),
        }


async def check_compliance(
    client: NodeApi,
    batch: bytes,
    *,
    images: Path | None,
    sample: int,
    trust: TrustLists,
    trustmarks: TrustMarkReader | None,
    trusted: bytes | None,
    trust_store: TrustStore | None,
    originals: Path | None = None,
) -> Compliance:
    """Check a batch of images against the EU's Code of Practice on marking AI-generated content.

    Return the report. `AsyncNodeClient.compliance` describes the arguments.
    """
    if sample < 1:
        raise UsageError(f"the sample must have at least one image, not {sample}")
    if originals is not None and images is None:
        raise UsageError(
            "the marked files are required, because originals are matched to them by name",
            advice="pass --images as well",
        )
    registered = await read_registered_batch(client, batch, trusted=trusted, trust_store=trust_store)
    members = await in_thread(lambda: list(registered.images()))
    withdrawn = tuple(member.stem for member in members if member.is_withdrawn)
    chosen = _sample(members, sample)
    is_published = registered.provenance.publication is Publication.PUBLISHED
    reader, found = trustmarks or TrustMarkReader(None), []
    for part, of_part in groupby(chosen, key=lambda member: member.part):
        header = part.provenance.header
        tracer = CopyTracer(
            client=client,
            batch=part.id,
            has_perceptual_hashes=header.public,
            trusted=trusted,
            trust_store=trust_store,
            trustmarks=reader,
        )
        marks = check_image_marks(
            client,
            [member.record for member in of_part],
            header,
            folder=images,
            trust=trust,
            trustmarks=reader,
            originals=originals,
            tracer=None if is_published else tracer,
        )
        found += [item async for item in marks]
    facts = ComplianceFacts(
        provenance=replace(chosen[0].part.provenance, record=chosen[0].record, record_index=chosen[0].index),
        against=_objections(registered, len(withdrawn)),
        withdrawn=withdrawn,
        images=found,
        api=client.api,
        is_published=is_published,
        signs_results=await _signs_results(client),
    )
    return Compliance(batch=batch, measures=tuple(judge_measures(facts)), withdrawn=withdrawn)


async def _signs_results(client: NodeApi) -> bool:
    """Send a blank image to the node's detector of AI images, and return whether its answer is validly signed."""
    from facechain.media.verdict.signed_result import InvalidResultError, verify_result

    Image.new("RGB", (8, 8)).save(blank := io.BytesIO(), "PNG")
    try:
        answer = await client.detection_answer(blank.getvalue())
        return verify_result(json.dumps(answer).encode()).file_hash == sha256(blank.getvalue())
    except NotFoundError, RefusedError, NotANode, InvalidResultError:  # NotANode: a proxy blocks the route
        return False


def _objections(batch: RegisteredBatch, withdrawn: int) -> str:
    """Say what is wrong with a batch's registration, or return "" if it stands."""
    if batch.result is not Result.VERIFIED:
        return "; ".join(reason.text for reason in batch.reasons)
    return "every image in the batch was withdrawn" if withdrawn == len(batch) else ""


def _sample(images: Sequence[BatchMember], size: int) -> list[BatchMember]:
    """Choose images evenly over a batch. Withdrawn and erased ones are left out, unless there are no others."""
    kept = [image for image in images if not (image.is_withdrawn or image.is_erased)] or images
    size = min(size, len(kept))
    return [kept[number * len(kept) // size] for number in range(size)]
