"""Looks up an image's registration on a remote node.

The node supplies proofs, and registered images that may be the image's original. Both are verified locally.
"""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.consensus.audit.evidence_verification import Subject
from facechain.media.verdict.registry_search import Candidate, VisualSearch, Watermark

from .near_duplicates import compare_registered, search_near_duplicates
from .registration_evidence import JudgedClaims, judge_claims

if TYPE_CHECKING:
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.judgement import Judgement
    from facechain.media.matching.comparison import Comparison
    from facechain.media.verdict.examine_image import AuditedImage
    from facechain.media.watermark.trustmark_reader import TrustMarkReader

    from .registration_evidence import PrefetchedEvidence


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
