"""Passes one marked image through the gate, before it is queued and returned.

Whatever has been queued is delivered without a further check, because a customer may already have the file.
"""

import asyncio
import io
from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import UsageError
from facechain.client.base.transport import CONNECTIONS_MAX
from facechain.client.batch.private_content import PrivateContent, private_in
from facechain.client.submitting.gate.candidate import Candidate
from facechain.client.submitting.gate.checks import try_gate
from facechain.client.submitting.gate.refusal import DisclosureRefusedError
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.files.file_origin import REAL_FACES_KEYWORD, is_sheet
from facechain.media.marks.facts.prompts_hidden_in_pixels import read_hidden_text
from facechain.media.option_advice import Interface
from facechain.media.pixels.pixel_hashing import Pixels, file_hash
from facechain.media.privacy.facts import copy_rows
from facechain.media.privacy.image_hashes import ImageHashes
from facechain.media.privacy.rules import Finding, with_known

from .recognize_own_images import ASK_SECONDS

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.statement_signing import Author
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.media.marks.marker import MarkedImageData

    from .mark_and_queue_image import Markable
    from .queue import BatchKey

NAME = "the image"
MARK = Interface(
    arguments={"--disclose": "disclose", "--unpublished": "publish=False"}
    | dict.fromkeys(("--private", "--encrypt", "--no-objects"), "publish=False, perceptual_hash=False")
)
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
                    return await try_gate(candidate) is not None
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
    # A watermark changes the hashes, but not what the image shows.
    original, index = await in_thread(_hashes_of, given), BatchIndex(outbox)
    known = [(NAME, image) for image in (await in_thread(index.look_up, [original])).values()]
    candidate = Candidate(
        client=node.client,
        outboxes=[outbox],
        author=author.key.public,
        network=author.network_id,
        publication=kind.publication,
        publishes_files=is_published,
        disclose=disclose,
        images=[
            (digest, file_hash(marked.data))
            for digest in dict.fromkeys((marked.pixel_hash, original.keys[0]))
        ],
        describe=lambda _: NAME,
        content=PrivateContent(found=with_known({what: [NAME] for what in found}, known)),
    )
    # The usual image gets a new watermark and stays unpublished. It never waits for a node.
    needs_node = is_published or marked.watermark is None or marked.is_unchanged
    try:
        if not (needs_node and await node.has_passed(candidate)):
            await try_gate(replace(candidate, client=None))
    except DisclosureRefusedError as error:
        error.advice = error.ways_forward(MARK.spell) if error.kinds else error.advice
        raise
    if known:  # a customer's image needs no row, because its copy is registered at once
        await in_thread(index.images.add, copy_rows([(original.keys[0], marked.pixel_hash)]))


def _hashes_of(given: Markable) -> ImageHashes:
    """Return the hashes of the caller's image, with a file hash only if it is a file."""
    from facechain.media.marks.encode_image import plain_image

    if isinstance(given, bytes | bytearray | memoryview):
        return ImageHashes.of_file(bytes(given))
    image, file = plain_image(given), io.BytesIO()
    if image.mode == "RGB":
        return ImageHashes.of_pixels(Pixels.from_pillow(image))
    image.save(file, "PNG", compress_level=0)  # only the decoder knows how to hash transparency
    keys, fingerprint = ImageHashes.of_file(file.getvalue())
    return ImageHashes(keys[:1], fingerprint)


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
        found.add(Finding.CROPS)
    if label is OriginLabel.UNFILTERED:
        found.add(Finding.UNFILTERED)
    if has_sheet:
        found.add(Finding.SHEET)
    return found
