"""Checks a batch of images against the EU's Code of Practice on marking AI-generated content.

The check verifies the batch's registration and inspects a sample of its images. It then reports on each of
the Code's requirements, which are called "measures".
"""

from __future__ import annotations

import io
import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from ....consensus.payloads import ImageBatch
from ....consensus.statement import BatchHeader, Statement
from ....consensus.withhold_or_erase_requests import Publication
from ....media.watermark.trustmark_reader import TrustMarkReader
from ..auditing.audit import Result, audit_hash
from ..base.errors import NotFoundError, RefusedError, UsageError
from ..base.node_requests import NotANode
from .code_of_practice import ComplianceFacts, Measure, MeasureState, judge_measures
from .image_checks import CopyTracer, check_image_marks

if TYPE_CHECKING:
    from pathlib import Path

    from ....consensus.audit.extract_provenance import Provenance
    from ....media.marks.facts.trust_lists import TrustLists
    from ..auditing.trust_store import TrustStore
    from ..base.low_level_client import NodeApi


@dataclass(frozen=True, slots=True, kw_only=True)
class Compliance:
    """A report on whether a batch of images meets the EU's Code of Practice on marking AI-generated content.

    It has a result for each requirement ("measure") that the Code sets for providers of AI systems.
    """

    batch: bytes
    measures: tuple[Measure, ...]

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
        """The requirements that are met only in a way that suits a trial, and not production.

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
    keeper: TrustStore | None,
    originals: Path | None = None,
) -> Compliance:
    """Check a batch of images against the EU's Code of Practice on marking AI-generated content.

    Return the report. `AsyncNodeClient.compliance` describes the arguments.
    """
    if sample < 1:
        raise UsageError(f"the sample must have at least one image, not {sample}").with_values(
            expected="at least one image", got=sample
        )
    if originals is not None and images is None:
        raise UsageError("originals are matched by name with the marked images", advice="give --images, too")
    payload, header = await _open_batch(client, batch)
    provenance, registration_problem = await _verify(client, batch, payload, trusted, keeper)
    count = len(payload.records)
    size = min(sample, count)
    chosen = [payload.records[number * count // size] for number in range(size)]
    details = () if provenance.model is None else provenance.model.stage.details
    is_published = Publication.of(public=header.public, model_details=details) is Publication.PUBLISHED
    reader = trustmarks or TrustMarkReader(None)
    tracer = CopyTracer(
        client=client,
        batch=batch,
        has_perceptual_hashes=header.public,
        trusted=trusted,
        keeper=keeper,
        trustmarks=reader,
    )
    found = check_image_marks(
        client,
        chosen,
        header,
        folder=images,
        trust=trust,
        trustmarks=reader,
        originals=originals,
        tracer=None if is_published else tracer,
    )
    facts = ComplianceFacts(
        story=provenance,
        against=registration_problem,
        images=[item async for item in found],
        api=client.api,
        is_published=is_published,
        signs_results=await _signs_results(client),
    )
    return Compliance(batch=batch, measures=tuple(judge_measures(facts)))


async def _signs_results(client: NodeApi) -> bool:
    """Send a blank image to the node's detector of AI images, and return whether its answer is validly signed."""
    from PIL import Image

    from ....consensus.base.hashing import sha256
    from ....media.verdict.signed_result import InvalidResultError, verify_result

    Image.new("RGB", (8, 8)).save(blank := io.BytesIO(), "PNG")
    try:
        answer = await client.detection_answer(blank.getvalue())
        return verify_result(json.dumps(answer).encode()).file_hash == sha256(blank.getvalue())
    except (NotFoundError, RefusedError, NotANode, InvalidResultError):  # NotANode: a proxy blocks the route
        return False


async def _open_batch(client: NodeApi, digest: bytes) -> tuple[ImageBatch, BatchHeader]:
    """Fetch a batch's payload and header by its id. Raise NotFoundError if there is no such batch."""
    statement = Statement.decode(await client.statement_bytes(digest))
    payload = statement.decode_payload()
    if statement.id != digest or not isinstance(payload, ImageBatch) or statement.header.batch is None:
        raise NotFoundError(
            "no batch with this id was found", advice="use the id that `facechain submit` printed"
        )
    return payload, statement.header.batch


async def _verify(
    client: NodeApi, digest: bytes, payload: ImageBatch, trusted: bytes | None, keeper: TrustStore | None
) -> tuple[Provenance, str]:
    """Check that a batch is validly registered, by auditing its first image.

    Return the image's provenance, and a text that says what is wrong with the registration (empty if nothing
    is).
    """
    found = await audit_hash(client, payload.records[0].pixel_hash, trusted=trusted, keeper=keeper)
    for claim in found.claims:
        if claim.story is not None and claim.story.batch == digest and claim.judged is not None:
            reasons = claim.judged.reasons if claim.judged.result.value != Result.VERIFIED else ()
            return claim.story, "; ".join(reason.text for reason in reasons)
    raise NotFoundError(
        "the batch is not in a block yet, or the node cannot prove it",
        advice="try again after the next block, or ask another node",
    )
