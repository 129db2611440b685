"""Passes one marked image through the gate, before it is queued and returned.

Whatever has been queued is delivered without a further check, because a customer may already have the file.
"""

import asyncio
import io
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import UsageError
from facechain.client.base.transport import CONNECTIONS_MAX
from facechain.client.batch.private_content import REAL_FACES, SHEETS, PrivateContent, private_in
from facechain.client.submitting.gate.candidate import Candidate
from facechain.client.submitting.gate.checks import try_gate
from facechain.client.submitting.gate.refusal import DisclosureRefusedError, in_python
from facechain.consensus.image_records import NO_CLUSTER, Record
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.files.file_origin import REAL_FACES_KEYWORD, is_sheet
from facechain.media.marks.facts.prompts_hidden_in_pixels import read_hidden_text
from facechain.media.pixels.pixel_hashing import decode_image, file_hash, pixel_hash

from .batch_drafts import draft_of_images
from .recognize_own_images import ASK_SECONDS

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.client.submitting.statement_signing import Author
    from facechain.media.marks.marker import MarkedImageData

    from .mark_and_queue_image import Markable
    from .queue import BatchKey

NAME = "the image"
IMAGES_AT_ONCE = CONNECTIONS_MAX // 2


class NodeQuestions:
    """Asks a node about a few images at a time, so that the wait behind a burst of them is not taken for its silence."""

    def __init__(self, client: NodeApi) -> None:
        self.client = client
        self._turns = asyncio.Semaphore(IMAGES_AT_ONCE)
        self._timeouts = 0

    async def has_passed(self, candidate: Candidate) -> bool:
        """Do what `try_gate` does. Also return False if the node is too slow for this image, or for one ahead of it."""
        earlier = self._timeouts
        async with self._turns:
            if self._timeouts > earlier:
                return False
            try:
                async with asyncio.timeout(ASK_SECONDS):
                    return await try_gate(candidate)
            except TimeoutError:
                self._timeouts += 1
                return False


async def check_marked(
    node: NodeQuestions,
    outbox: Outbox,
    author: Author,
    given: Markable,
    marked: MarkedImageData,
    *,
    kind: BatchKey,
    disclose: frozenset[str],
) -> None:
    """Raise DisclosureRefusedError if the image `given` must not be registered as `marked`.

    Marking works without a node, so a node that does not answer in time holds nothing up.
    """
    is_published = kind.publication is Publication.PUBLISHED
    found = await in_thread(_private_content, given, marked.data if is_published else None)
    hashes = [marked.pixel_hash]
    if (
        kind.publication is not Publication.PRIVATE
    ):  # a watermark changes the hash, but not what the image shows
        hashes.append(await in_thread(_pixel_hash_of, given))
    images = [
        (
            Record(
                pixel_hash=digest, file_hash=file_hash(marked.data), generator_index=0, cluster=NO_CLUSTER
            ),
            marked.phash,
        )
        for digest in dict.fromkeys(hashes)
    ]
    draft, records, _ = draft_of_images(kind, kind.size, None, images, author.key.public)
    candidate = Candidate(
        client=node.client,
        outboxes=[outbox],
        draft=replace(draft, network=author.network_id, with_objects=is_published, disclose=disclose),
        records=records,
        content=PrivateContent.of([(NAME, found)]),
        describe=lambda _: NAME,
        reads_archive=False,  # a service has thousands of archived batches, and this runs for each image
    )
    # The usual image gets a new watermark and stays unpublished. It never waits for a node.
    needs_node = is_published or marked.watermark is None or marked.is_unchanged
    try:
        if not (needs_node and await node.has_passed(candidate)):
            await try_gate(replace(candidate, client=None, reads_archive=is_published))
    except DisclosureRefusedError as error:
        error.advice = error.ways_forward(_in_mark) if error.kinds else error.advice
        raise


def _in_mark(options: Mapping[str, str | None]) -> str:
    """Spell options of `facechain submit` as the keywords of `mark`."""
    if "--disclose" in options:
        return in_python(options)
    return "pass publish=False" + ("" if "--unpublished" in options else ", perceptual_hash=False")


def _pixel_hash_of(given: Markable) -> bytes:
    from facechain.media.marks.encode_image import plain_image

    if isinstance(given, bytes | bytearray | memoryview):
        return pixel_hash(decode_image(bytes(given)))
    file = io.BytesIO()
    plain_image(given).save(file, "PNG", compress_level=0)
    return pixel_hash(decode_image(file.getvalue()))


def _private_content(given: Markable, published: bytes | None) -> set[str]:
    """Return what the caller's image says about its origin, and what is private in the file to be `published`."""
    from facechain.media.marks.origin_label import OriginLabel, label_in, read_origin_label

    if isinstance(given, bytes | bytearray | memoryview):
        data = bytes(given)
        label, has_sheet = read_origin_label(data), is_sheet(data, lambda: data)
    else:  # a PIL image keeps the metadata of its file
        info = getattr(given, "info", {})
        packet = info.get("xmp") or info.get("XML:com.adobe.xmp") or b""
        label = label_in([packet.encode() if isinstance(packet, str) else packet])
        has_sheet = REAL_FACES_KEYWORD in info
    if label is not None and label.is_anonymized:
        raise UsageError(
            "The image is an anonymised photograph, which cannot be marked as AI-generated",
            advice="register it with `submit`, which keeps it private",
        )
    found = set[str]()
    if published is not None:
        found.update(private_in(NAME, published, hides_text=read_hidden_text(published) is not None))
    if label is OriginLabel.REAL_FACES:
        found.add(REAL_FACES)
    if has_sheet:
        found.add(SHEETS)
    return found
