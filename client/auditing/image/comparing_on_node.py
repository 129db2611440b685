"""Lets a node compare an image with registered images that it does not hand out, for `facechain detect --upload`.

An author's own node keeps small references of unpublished images, and never serves them. The image is therefore
uploaded, but only if a candidate cannot be compared locally. The node's comparisons cannot be verified. All else,
such as signatures and registrations, is still checked by the client.
"""

from dataclasses import dataclass, replace

from facechain.client.base.errors import ClientError
from facechain.client.base.responses import AnswerError, Fields
from facechain.media.matching.comparison import Box, Comparison, ComparisonOutcome, Part
from facechain.media.verdict.registry_search import Candidate, VisualSearch, compare_nominated

from .remote_registry import RemoteRegistry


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
