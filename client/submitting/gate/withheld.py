"""Finds the images and versions that were submitted as unpublished, private or encrypted, and would become more public.

The images may come from any path, so their pixel hashes are compared, and those of what they show or are copies of:
with the data directory's batches and marked images, and with the node's registrations by the signing key and its
predecessors. This guards against the author's own mistakes, so the node's answers are not verified.
"""

from collections import Counter
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError, NotFoundError
from facechain.client.base.listing_responses import ImageStatus
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.lookups.batch_parts import registered_records
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors
from facechain.client.submitting.lookups.publication import publication_of
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.client.submitting.outbox.marking_queues import queued_levels
from facechain.client.submitting.outbox.store import BatchBusyError, Draft, Outbox, OutboxBatch, shared_outbox
from facechain.client.submitting.versions.replaced_version import EarlierVersion, find_earlier
from facechain.consensus.image_records import Records
from facechain.consensus.withhold_or_erase_requests import FileState, Publication
from facechain.media.disclosure import Disclosure, Refusal
from facechain.media.privacy.rules import Facts, Finding

from .candidate import Candidate, is_kept_back

_OPTIONS: Final = {"encrypted": "--encrypt", "private": "--private", "unpublished": "--unpublished"}
"""The option for each way of withholding an image."""
_LEVELS: Final = {FileState.PRIVATE: Publication.PRIVATE, FileState.UNPUBLISHED: Publication.UNPUBLISHED}


async def in_withheld(batch: Candidate) -> Facts:
    if batch.publication is Publication.PRIVATE:
        return Facts()
    search = _Search(batch, frozenset(digest for _, digest in batch.shown))
    withheld, public = search.withheld, search.public
    await in_thread(search.read_outbox)
    if batch.client is not None:
        try:
            await search.ask_node(batch.client)
        except ClientError:
            if withheld.keys() <= public:
                raise
    found = {
        at: withheld[digest]
        for at, digest in batch.shown
        if digest in withheld and public.isdisjoint((digest, batch.shown[at][1]))
    }
    if not found:
        return Facts()
    was = min(found.values())  # the strictest is also the first in the alphabet
    are_copies = any(batch.shown[at][1] not in withheld for at in found)
    cause = f". They{', or the images that they show,' if are_copies else ''} were submitted as {was}"
    what, detail = Finding.WITHHELD, Refusal(reason=cause, safer_option=_OPTIONS[was])
    return Facts(found={what: list(map(batch.name_of, found))}, details={what: detail})


@dataclass(slots=True)
class _Search:
    """Finds how each of `pixels` was `withheld`, and which are already as `public` as the candidate would make them."""

    batch: Candidate
    pixels: frozenset[bytes]
    withheld: dict[bytes, str] = field(default_factory=dict)
    public: set[bytes] = field(default_factory=set)

    def _note(
        self, images: Iterable[bytes], level: Publication, *, is_own: bool = True, how: str = ""
    ) -> None:
        for digest in self.pixels.intersection(images):
            if not self.batch.exceeds(level):
                self.public.add(digest)
            elif is_own:
                self.withheld[digest] = min(was := how or level.value, self.withheld.get(digest, was))

    def read_outbox(self) -> None:
        for outbox in self.batch.outboxes:
            for digest, level in queued_levels(shared_outbox(outbox.root), list(self.pixels)):
                self._note([digest], level)
        for saved, draft in sorted(self.batch.earlier, key=lambda earlier: earlier[1].publication.openness):
            with suppress(CheckFailedError, OSError):
                clears = self.withheld and self.batch.is_covered_by(saved, draft) and saved.batch_id()
                if self.batch.exceeds(draft.publication) or clears:
                    how = "encrypted" if draft.is_encrypted else ""
                    self._note(saved.records().pixel_hashes(), draft.publication, how=how)

    async def ask_node(self, client: NodeApi) -> None:
        """Settle nearly all images with one bulk request. For the others, download each registering statement once."""
        author, claims, parts = self.batch.author, Counter[bytes](), set[bytes]()
        registered = [image for image in await self.batch.statuses(client) if image.claims]
        keys = {author, *await predecessors(client, author)} if registered and author else set()
        for image in registered:
            is_settled = image.hash in self.public or self._is_settled(image, keys)
            if is_settled or claims[image.hash] >= image.claims:
                continue
            for claim in await client.registrations(image.hash):
                if claim.batch is not None and claim.batch not in parts:
                    parts.add(claim.batch)
                    claims.update(await self._read_part(client, claim.batch, is_own=claim.author in keys))

    def _is_settled(self, image: ImageStatus, keys: Collection[bytes]) -> bool:
        """Judge an image by its oldest registration, if that is enough."""
        if image.file_state is FileState.PUBLISHED:
            return image.hash not in self.withheld
        if image.file_state not in _LEVELS:
            return image.claims == 1 and image.file_state is None  # the node has pruned it
        self._note([image.hash], _LEVELS[image.file_state], is_own=image.file_author in keys)
        return image.hash in self.public or image.claims == 1

    async def _read_part(self, client: NodeApi, part: bytes, *, is_own: bool) -> Iterable[bytes]:
        """Note a statement's images, and return them. One whose file was never uploaded does not count as public."""
        level = await publication_of(client, (await client.statement(part)).content.get("batch") or {})
        records, missing = await registered_records(client, part), frozenset[bytes]()
        if self.batch.publishes_files and not self.batch.exceeds(level):
            missing = await client.missing_objects(list(records.file_hashes()))
        images = (record.pixel_hash for record in records if record.file_hash not in missing)
        self._note(images, level, is_own=is_own)
        return records.pixel_hashes()


async def in_version(batch: Candidate) -> Facts:
    if batch.draft is None or batch.draft.replaces is None:
        return Facts()
    earlier = await find_earlier(batch.client, batch.outboxes[0], batch.draft.replaces)
    return await compare_version(
        batch.client, earlier, batch.publication, publishes_files=batch.publishes_files
    )


async def compare_version(
    client: NodeApi | None, earlier: EarlierVersion, planned: Publication, *, publishes_files: bool
) -> Facts:
    """Return the finding against a version that would show more than `earlier` does, whichever images it has."""
    was, saved = earlier.publication, earlier.saved
    if was is not None and planned.openness > was.openness:
        level = "encrypted" if saved and (await in_thread(saved.draft)).is_encrypted else was.value
        difference = f"the earlier version is {level}, but this one is {planned.value}"
        option = _OPTIONS[level]
    elif publishes_files and saved is not None and await _is_off_node(client, saved):
        difference = "the earlier version's files were kept off the node, but this version uploads them"
        option = "--no-objects"
    else:
        return Facts()
    what = Finding.WITHHELD_VERSION
    return Facts(found={what: [difference]}, details={what: Refusal(safer_option=option)})


async def _is_off_node(client: NodeApi | None, saved: OutboxBatch) -> bool:
    """Return whether a batch's files were kept back, and nobody has uploaded them since or can generate them."""
    if not await in_thread(is_kept_back, saved) or (await in_thread(saved.draft)).can_regenerate:
        return False
    files = list((await in_thread(saved.records)).file_hashes())
    with suppress(NotFoundError):  # a node that stores no images will not get these either
        return client is None or bool(await client.missing_objects(files))
    return False


def replace_more_public_drafts(outbox: Outbox, draft: Draft, records: Records) -> None:
    """Drop the unsigned drafts that would publish more of the same images than `draft`.

    A draft that only overlaps is kept. It loses its permission to disclose withheld images, since that was given earlier.
    """
    if draft.publication is Publication.PUBLISHED:
        return
    pixels = set(records.pixel_hashes())
    for saved, earlier in BatchIndex(outbox).with_any(pixels):
        with suppress(CheckFailedError, OSError, BatchBusyError):  # the gate still refuses such a draft
            is_stricter = draft.publication.openness < earlier.publication.openness
            if saved.is_signed or earlier.is_from_marking_client or not is_stricter:
                continue
            theirs = set(saved.records().pixel_hashes())
            if theirs == pixels:
                saved.drop()
            elif Disclosure.WITHHELD in earlier.disclose:
                saved.keep_draft(replace(earlier, disclose=earlier.disclose - {Disclosure.WITHHELD}))
