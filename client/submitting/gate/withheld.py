"""Finds the images and versions that were submitted as unpublished, private or encrypted, and would become more public.

The images may come from any path, so their pixel hashes are compared, and those of what they show or are copies of:
with the data directory's batches and marked images, and with the node's registrations by the signing key and its
predecessors. This guards against the author's own mistakes, so the node's answers are not verified.
"""

from collections import Counter
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError, NotFoundError, UnreachableError
from facechain.client.base.listing_responses import ImageStatus
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.batch_parts import registered_records
from facechain.client.submitting.key_rotation_lookup import predecessors
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.client.submitting.outbox.marking_queues import queued_levels
from facechain.client.submitting.outbox.store import BatchBusyError, Draft, Outbox, OutboxBatch, shared_outbox
from facechain.client.submitting.publication import publication_of
from facechain.client.submitting.replaced_version import EarlierVersion, find_earlier
from facechain.consensus.image_records import Records
from facechain.consensus.withhold_or_erase_requests import FileState, Publication
from facechain.media.disclosure import Disclosure, Refusal
from facechain.media.privacy.rules import Facts, Finding, refusals

from .candidate import Candidate, is_kept_back
from .refusal import DisclosureRefusedError

_OPTIONS: Final = {"encrypted": "--encrypt", "private": "--private", "unpublished": "--unpublished"}
"""The option for each way of withholding an image."""
_LEVELS: Final = {FileState.PRIVATE: Publication.PRIVATE, FileState.UNPUBLISHED: Publication.UNPUBLISHED}


async def in_withheld(batch: Candidate) -> Facts:
    if batch.publication is Publication.PRIVATE:
        return Facts()
    withheld, public = await in_thread(_in_outbox, batch)
    if batch.client is not None:
        try:
            await _NodeSearch(batch.client, batch, withheld, public).run()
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
    detail = Refusal(reason=cause, safer_option=_OPTIONS[was])
    return Facts(
        found={Finding.WITHHELD: list(map(batch.name_of, found))}, details={Finding.WITHHELD: detail}
    )


def _in_outbox(batch: Candidate) -> tuple[dict[bytes, str], set[bytes]]:
    """Return how this data directory has withheld the batch's images, and which of them it has published since."""
    withheld, public = dict[bytes, str](), set[bytes]()
    level, pixels = batch.publication.openness, frozenset(digest for _, digest in batch.shown)
    for outbox in batch.outboxes:
        for digest, queued in queued_levels(shared_outbox(outbox.root), list(pixels)):
            if queued.openness < level:
                withheld[digest] = min(queued.value, withheld.get(digest, queued.value))
            else:
                public.add(digest)
    for saved, draft in batch.earlier:
        with suppress(CheckFailedError, OSError):
            if draft.publication.openness < level:
                was = "encrypted" if draft.is_encrypted else draft.publication.value
                for digest in pixels.intersection(saved.records().pixel_hashes()):
                    withheld[digest] = min(was, withheld.get(digest, was))
    for saved, draft in batch.earlier if withheld else ():
        with suppress(CheckFailedError, OSError):
            if batch.is_covered_by(saved, draft) and saved.batch_id() is not None:
                public.update(pixels.intersection(saved.records().pixel_hashes()))
    return withheld, public


@dataclass(slots=True)
class _NodeSearch:
    """Adds to `withheld` and `public` what a node knows.

    One bulk request settles nearly all images. For those with several registrations, each registering statement is
    downloaded once.
    """

    client: NodeApi
    batch: Candidate
    withheld: dict[bytes, str]
    public: set[bytes]
    _keys: set[bytes] = field(default_factory=set)
    _claims_seen: Counter[bytes] = field(default_factory=Counter)
    _parts_seen: set[bytes] = field(default_factory=set)

    async def run(self) -> None:
        registered = [image for image in await self.batch.statuses(self.client) if image.claims]
        if registered and (author := self.batch.author):
            self._keys = {author, *await predecessors(self.client, author)}
        for image in registered:
            is_open = image.hash not in self.public and not self._is_settled(image)
            if is_open and self._claims_seen[image.hash] < image.claims:
                await self._read_claims(image.hash)

    def _is_settled(self, image: ImageStatus) -> bool:
        """Judge an image by its oldest registration, if that is enough."""
        if image.file_state is FileState.PUBLISHED:
            return image.hash not in self.withheld
        level = None if image.file_state is None else _LEVELS.get(image.file_state)
        if level is None:
            return image.claims == 1 and image.file_state is None  # the node has pruned it
        if level.openness >= self.batch.publication.openness:
            self.public.add(image.hash)
            return True
        if image.file_author in self._keys:
            self.withheld.setdefault(image.hash, level.value)
        return image.claims == 1

    async def _read_claims(self, pixel_hash: bytes) -> None:
        for claim in await self.client.registrations(pixel_hash):
            if claim.batch is None or claim.batch in self._parts_seen:
                continue
            self._parts_seen.add(claim.batch)
            header = (await self.client.statement(claim.batch)).content.get("batch") or {}
            level = await publication_of(self.client, header)
            records = await registered_records(self.client, claim.batch)
            self._claims_seen.update(records.pixel_hashes())
            if level.openness >= self.batch.publication.openness:
                self.public.update(await self._shown(records))
            elif claim.author in self._keys:
                own = {digest for _, digest in self.batch.shown}.intersection(records.pixel_hashes())
                self.withheld.update(dict.fromkeys(own - self.withheld.keys(), level.value))

    async def _shown(self, records: Records) -> list[bytes]:
        """Return the images of a public statement, without those whose files this batch would be the first to upload."""
        missing = frozenset[bytes]()
        if self.batch.publishes_files:
            missing = await self.client.missing_objects(list(records.file_hashes()))
        return [record.pixel_hash for record in records if record.file_hash not in missing]


async def in_version(batch: Candidate) -> Facts:
    if batch.draft is None or batch.draft.replaces is None:
        return Facts()
    earlier = await find_earlier(batch.client, batch.outboxes[0], batch.draft.replaces)
    return await _compare_version(
        batch.client, earlier, batch.publication, publishes_files=batch.publishes_files
    )


async def check_planned_version(
    client: NodeApi, *, outbox: Outbox, replaces: bytes, is_public: bool, disclose: Collection[str]
) -> None:
    """Refuse a planned batch that would replace a published folder, or be more public than its predecessor."""
    try:
        earlier = await find_earlier(client, outbox, replaces)
    except UnreachableError:  # the submission asks again
        return
    earlier.check_form(is_folder=False)
    if is_public:
        facts = await _compare_version(client, earlier, Publication.PUBLISHED, publishes_files=False)
        for refusal in refusals(facts, disclose):
            if refusal.safer_option == "--unpublished":  # a produced batch cannot be that
                refusal = replace(refusal, safer_option="--private")  # noqa: PLW2901
            raise DisclosureRefusedError.of([refusal], disclosed=disclose)


async def _compare_version(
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
    try:
        return client is None or bool(await client.missing_objects(files))
    except NotFoundError:  # the node stores no images, so it will not get these either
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
