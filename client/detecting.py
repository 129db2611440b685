"""The client side of `facechain detect`: checks files, folders and archives for signs of AI generation.

Each image is looked up through a node. Once the node is unreachable, the remaining images are checked without
it.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from facechain.client.auditing.image.evidence_json import (
    UNREADABLE,
    printable_name,
    reasons_json,
    reproduction_json,
)
from facechain.client.auditing.image.regenerator import RegenerationPolicy, Regenerator, map_ahead
from facechain.client.auditing.trust.cut_off import CutOff, find_cut_off
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, ExitCode, UnreachableError, UsageError
from facechain.consensus.audit.model_terms import registered_terms
from facechain.consensus.audit.revocation import Cause, Reason
from facechain.consensus.base.short_repr import short_repr

if TYPE_CHECKING:
    from facechain.client.auditing.image.regeneration_result import Reproduction
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.media.files.image_finder import LeftOut
    from facechain.media.marks.facts.trust_lists import TrustLists
    from facechain.media.verdict.combine_signals import NoLookup
    from facechain.media.verdict.examine_image import AuditedImage
    from facechain.media.verdict.registry_search import Lookup
    from facechain.media.verdict.results import Detection
    from facechain.media.watermark.trustmark_reader import TrustMarkReader


_OF_THE_NODE: Final = frozenset(
    {Cause.UNVOUCHED, Cause.SEARCH_INCOMPLETE, Cause.NODE_BEHIND, Cause.SUBMISSIONS_WAITING}
)


@short_repr("name", "found", "error", "regenerated")
@dataclass(frozen=True, slots=True, kw_only=True)
class Detected:
    """The result of checking one image for signs of AI generation.

    `found` is the verdict. If the file cannot be read, `found` is None and `error` says why.
    """

    name: str
    found: Detection | None
    exit_code: ExitCode
    error: str = ""
    reproduction: Reproduction | None = None
    """The result of regenerating the image, or why that was not tried. None if no node was queried."""
    further_data: str | None = None
    """Any extra data in the file besides one image and its metadata; see `AuditedImage.further_data`."""
    cut_off: str | None = None
    """A sentence that says how old the evidence is, if the node may have missed blocks."""
    is_file_examined: bool = True
    """False for a Pillow image, of which only the pixels were checked."""

    @property
    def regenerated(self) -> bool | None:
        """Whether the registered model and seed produced the same pixels on this machine. None if not tried."""
        return None if self.reproduction is None else self.reproduction.regenerated

    @property
    def provenance(self) -> Provenance | None:
        """Who registered the image or its original, when, and with which model. None if that is not known."""
        return None if self.found is None or self.found.lookup is None else self.found.lookup.provenance

    @property
    def cautions(self) -> list[Reason]:
        """What the search found out about the node and its chain, and not about the image."""
        lookup = None if self.found is None else self.found.lookup
        return (
            []
            if lookup is None
            else [reason for reason in lookup.judgement.reasons if reason.cause in _OF_THE_NODE]
        )

    def to_json(self) -> dict[str, Any]:
        """Return the object that `facechain detect --json` prints."""
        content = {"picture": printable_name(self.name), "exit_code": int(self.exit_code)}
        if self.found is None:
            return {**content, "result": UNREADABLE, "headline": self.error, "layers": []}
        provenance = self.provenance
        return {
            **content,
            **self.found.as_json(),
            **reproduction_json(self.reproduction),
            "terms": None if provenance is None else registered_terms(provenance),
            "cut_off": self.cut_off,
            "cautions": reasons_json(self.cautions),
        }


@dataclass(slots=True, kw_only=True)
class MarkDetector:
    """Checks images for metadata and watermarks that show AI generation, and asks a node if they are registered."""

    client: NodeApi
    trust: TrustLists
    trustmarks: TrustMarkReader | None
    network_id: bytes | None
    trust_store: TrustStore | None
    upload: bool = False
    """Whether an image is sent to the node if only the node can compare it with a registered one."""
    regenerate: bool | None = None
    unreachable: str = ""
    """The message of the error with which connecting to the node failed; empty while the node responds.

    Once this is set, the remaining images are checked without the node.
    """
    _cut_off: list[CutOff | None] = field(default_factory=list, init=False, repr=False)

    async def detect_each(
        self, given: Iterable[Path | bytes], on_left_out: Callable[[LeftOut], object] | None = None
    ) -> AsyncGenerator[Detected]:
        """Check files, bytes, folders and archives for signs of AI generation, and yield a result for each image."""
        with self._regenerator() as regenerator:
            results = map_ahead(partial(self._regenerated, regenerator), self._check_each(given, on_left_out))
            async with aclosing(results):
                async for item in results:
                    yield item

    async def _check_each(
        self, given: Iterable[Path | bytes], on_left_out: Callable[[LeftOut], object] | None
    ) -> AsyncGenerator[Detected]:
        files = _each_file(given, on_left_out)
        while (item := await in_thread(next, files, None)) is not None:
            name, data = item
            yield _unreadable(name, data) if isinstance(data, ClientError) else await self._check(data, name)

    async def detect(self, data: bytes, name: str, *, is_file: bool = True) -> Detected:
        """Check the bytes of one image file, or of a `GivenImage`. `name` identifies it in the result."""
        with self._regenerator() as regenerator:
            return await self._regenerated(regenerator, await self._check(data, name, is_file=is_file))

    def _regenerator(self) -> Regenerator:
        return Regenerator(self.client, RegenerationPolicy(regenerate=self.regenerate))

    async def _regenerated(self, regenerator: Regenerator, item: Detected) -> Detected:
        if item.found is not None and (lookup := item.found.lookup) is not None:
            result = await regenerator.check(lookup.judgement, is_copy=lookup.match is not None, is_file=True)
            result = regenerator.of_file_with(result, item.further_data)
            found = result.apply_to_detection(item.found)
            item = replace(item, found=found, exit_code=found.finding.exit_code, reproduction=result)
            item = _despite(item, self._cut_off[0])
        is_proof_missing = not item.regenerated or (item.reproduction and item.reproduction.error)
        if self.regenerate and is_proof_missing and item.exit_code is ExitCode.OK:
            return replace(item, exit_code=ExitCode.UNVOUCHED)  # a mismatch has failed above
        return item

    async def _check(self, data: bytes, name: str, *, is_file: bool = True) -> Detected:
        from facechain.media.pixels.pixel_hashing import ImageRejected
        from facechain.media.verdict.detect import detect_image
        from facechain.media.verdict.results import Finding

        try:
            found, image = await detect_image(
                data, self._look_up, in_thread, trust=self.trust, trustmarks=self.trustmarks, is_file=is_file
            )
        except ImageRejected as error:
            return _unreadable(name, UsageError(name).because(error))
        needs_node = (
            self.unreachable and found.finding is Finding.CANNOT_TELL and not isinstance(image, ImageRejected)
        )
        return Detected(
            name=name,
            found=found,
            is_file_examined=is_file,
            exit_code=ExitCode.UNREACHABLE if needs_node else found.finding.exit_code,
            further_data=None if isinstance(image, ImageRejected) else image.further_data,
        )

    async def _look_up(self, image: AuditedImage) -> Lookup | NoLookup:
        from facechain.client.auditing.image.remote_registry import RemoteRegistry, UploadingRegistry
        from facechain.media.verdict.combine_signals import NoLookup
        from facechain.media.verdict.registry_search import look_up

        registry = (UploadingRegistry if self.upload else RemoteRegistry)(
            client=self.client,
            image=image,
            network_id=self.network_id,
            trust_store=self.trust_store,
            trustmarks=self.trustmarks,
        )
        reason = self.unreachable
        if not reason:
            if not self._cut_off:  # asked once, for all images
                self._cut_off.append(await find_cut_off(self.client, self.trust_store))
            try:
                found = await look_up(registry, always_read_watermark=True)
            except ClientError as error:
                reason = error.diagnostics()
                self.unreachable = reason if isinstance(error, UnreachableError) else ""
            else:
                if not isinstance(registry, UploadingRegistry):
                    return found
                return replace(
                    found, is_compared_by_node=registry.is_node_believed, upload_error=registry.upload_error
                )
        return NoLookup(reason=reason, watermark=await registry.read_watermark())


def _despite(item: Detected, cut_off: CutOff | None) -> Detected:
    """Return a result as far as it stands, given that its node may have missed blocks."""
    from facechain.media.verdict.without_pass import detection_without_pass

    if cut_off is None or item.found is None:
        return item
    found = detection_without_pass(item.found) if cut_off.lacks_blocks else item.found
    return replace(item, found=found, exit_code=found.finding.exit_code, cut_off=cut_off.text)


def _unreadable(name: str, error: ClientError) -> Detected:
    return Detected(name=name, found=None, exit_code=ExitCode.USAGE, error=error.diagnostics())


def _each_file(
    given: Iterable[Path | bytes], on_left_out: Callable[[LeftOut], object] | None
) -> Iterator[tuple[str, bytes | ClientError]]:
    """Yield (name, bytes) for each image in `given`, expanding folders and archives.

    For a file that cannot be read, the error takes the place of the bytes.
    """
    from facechain.client.batch.batch_rejection import BatchRejected
    from facechain.media.files.image_finder import each_image

    for item in given:
        if isinstance(item, bytes):
            yield "image", item
            continue
        for image in each_image([item], on_left_out=on_left_out, error=BatchRejected):
            try:
                yield image.name, image.read()
            except BatchRejected as error:
                yield image.name, error
