"""Looks up an image's registration on a remote node.

The node supplies proofs, and registered images that may be the image's original. Both are verified locally.

An author's own node keeps small references of unpublished images, and never serves them. For `facechain detect
--upload`, the image is therefore uploaded, but only if a candidate cannot be compared locally. The node's
comparisons cannot be verified. All else, such as signatures and registrations, is still checked by the client.
"""

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError
from facechain.client.base.responses import AnswerError, Fields
from facechain.consensus.audit.evidence_verification import Subject
from facechain.media.matching.comparison import Box, Comparison, ComparisonOutcome, Part
from facechain.media.verdict.registry_search import Candidate, VisualSearch, Watermark, compare_nominated

from .near_duplicates import compare_registered, search_near_duplicates
from .registration_evidence import JudgedClaims, PrefetchedEvidence, judge_claims

if TYPE_CHECKING:
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.judgement import Judgement
    from facechain.media.verdict.examine_image import AuditedImage
    from facechain.media.watermark.trustmark_reader import TrustMarkReader


@dataclass(slots=True, kw_only=True)
class RemoteRegistry:
    """Looks up one image's registration by sending requests to a node.

    This class implements the `Registry` interface of `media.verdict.registry_search`, which decides what to look up.
    """

    client: NodeApi
    image: AuditedImage
    network_id: bytes | None
    trust_store: TrustStore | None = None
    ready: PrefetchedEvidence | None = None
    """The image's proofs, if a bulk audit has already fetched or verified them."""
    trustmarks: TrustMarkReader | None = None
    proofs: dict[bytes | None, tuple[bytes, ...]] = field(default_factory=dict)
    """The proof files fetched so far.

    Those for the audited image are under the key None. Those for a similar image are under its pixel hash.
    """

    async def judge_exact(self) -> Judgement:
        """Verify the registrations of exactly this image, found by the hash of its pixels, and return the verdict.

        If there are none and the image is in a lossy format, the hash of its file is looked up instead.
        """
        image = self.image
        found = await self._judge(image.digest, image.subject, self.ready)
        search = found.judgement.search
        if image.is_lossy and not found.proofs and not (search and search.unproven):
            found = await self._judge(image.file_hash, Subject(file_hash=image.file_hash))
        self.proofs[None] = found.proofs
        return found.judgement

    async def judge_original(self, candidate: Candidate) -> Judgement:
        file_hash = None if candidate.comparison is None else candidate.file_hash
        found = await self._judge(
            candidate.pixel_hash, Subject(pixel_hash=candidate.pixel_hash, file_hash=file_hash)
        )
        self.proofs[candidate.pixel_hash] = found.proofs
        return found.judgement

    async def read_watermark(self) -> Watermark | None:
        return await in_thread(self.image.read_watermark, self.trustmarks)

    async def named_by(self, code: bytes) -> list[Candidate]:
        found = await self.client.watermarked(code)
        return [
            Candidate(pixel_hash=item.pixel_hash, file_hash=item.file_hash)
            for item in found
            if item.pixel_hash is not None and item.file_hash is not None
        ]

    async def search_visually(self) -> VisualSearch:
        """Ask the node for images with a close perceptual hash, and compare them with this image locally."""
        return await search_near_duplicates(self.client, self.image)

    async def compare(self, candidate: Candidate) -> Comparison | None:
        """Download the registered image that may be this image's original, and compare the pixels of the two.

        Returns None if this image's pixels are not available, or if the node does not send the registered
        file and it cannot be regenerated.
        """
        if self.image.pixels is None:
            return None
        return await compare_registered(
            self.client, self.image.pixels, file_hash=candidate.file_hash, pixel_hash=candidate.pixel_hash
        )

    async def has_manifest_of(self, candidate: Candidate) -> bool:
        if not await in_thread(lambda: self.image.manifests):
            return False
        reference = await self.client.image_object(candidate.file_hash)
        return await in_thread(self.image.has_manifest_of, reference, candidate.file_hash)

    async def _judge(
        self, digest: bytes, subject: Subject, ready: PrefetchedEvidence | None = None
    ) -> JudgedClaims:
        return await judge_claims(
            self.client, digest, subject, trusted=self.network_id, trust_store=self.trust_store, ready=ready
        )


@dataclass(slots=True, kw_only=True)
class UploadingRegistry(RemoteRegistry):
    """A `RemoteRegistry` that uploads the image to the node's detector when it needs the node's comparisons."""

    compared_by_node: dict[bytes, Comparison] | None = None
    """The node's comparisons by the hash of the registered file; None while the image has not been uploaded."""
    is_node_believed: bool = False
    """Whether one of these comparisons was used."""
    upload_error: str = ""
    """Why the upload failed, if it did. The look-up then goes on without the node's comparisons."""

    async def search_visually(self) -> VisualSearch:
        found = await RemoteRegistry.search_visually(self)
        if all(item.comparison is not None for item in found.nominated):
            return found

        async def examine(item: Candidate) -> Candidate:
            return replace(item, comparison=item.comparison or await self._ask_node(item))

        return await compare_nominated(
            found.nominated, examine, images=found.images, is_complete=found.is_complete
        )

    async def compare(self, candidate: Candidate) -> Comparison | None:
        return await RemoteRegistry.compare(self, candidate) or await self._ask_node(candidate)

    async def _ask_node(self, candidate: Candidate) -> Comparison | None:
        if self.compared_by_node is None:
            try:
                answer = await self.client.detection_answer(self.image.data)
                self.compared_by_node = _comparisons(Fields.of("detection", answer))
            except ClientError as error:
                self.compared_by_node, self.upload_error = {}, error.diagnostics()
        found = self.compared_by_node.get(candidate.file_hash)
        self.is_node_believed |= found is not None
        return found


def _comparisons(answer: Fields) -> dict[bytes, Comparison]:
    return {item.hash("file_hash"): _comparison(item) for item in answer.objects("comparisons")}


def _comparison(fields: Fields) -> Comparison:
    """Parse a comparison with a reference, which lists no regions."""
    outcome, part = fields.text("outcome"), _member(fields, "part")
    if outcome not in tuple(ComparisonOutcome):
        raise AnswerError(f"{fields.what}: outcome", expected=" or ".join(ComparisonOutcome), got=outcome)
    degrees = fields.content.get("rotation_degrees")
    return Comparison(
        outcome=ComparisonOutcome(outcome),
        image_size=_size(fields, "image_size"),
        reference_size=_size(fields, "reference_size"),
        changed_share=0.0 if outcome == ComparisonOutcome.SAME else 1.0,
        is_mirrored=fields.flag("mirrored"),
        rotation_degrees=degrees if isinstance(degrees, float) else 0.0,
        lacks_detail=fields.content.get("lacks_detail") is True,
        part=None if part is None else _part(part),
        is_framed=fields.content.get("framed") is True,
    )


def _part(fields: Fields) -> Part:
    box = Fields.of(f"{fields.what}: box", fields.content.get("box"))
    edges = {name: box.number(name) for name in ("left", "top", "width", "height")}
    return Part(box=Box(**edges), percent=fields.number("percent"), is_edited=fields.flag("edited"))


def _size(fields: Fields, name: str) -> tuple[int, int]:
    size = fields.numbers(name)
    if len(size) != 2 or not all(size):
        raise AnswerError(f"{fields.what}: {name}", expected="a width and a height", got=size)
    return size[0], size[1]


def _member(fields: Fields, name: str) -> Fields | None:
    return None if fields.is_null(name) else Fields.of(f"{fields.what}: {name}", fields.content[name])
