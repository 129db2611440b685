"""Collects the facts about a candidate, applies `media.privacy.rules`, and issues the clearance to sign and upload."""

from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError, UnreachableError
from facechain.client.base.low_level_client import NodeApi
from facechain.client.batch.private_content import search_files
from facechain.client.submitting.lookups.batch_parts import registered_records
from facechain.client.submitting.outbox.batch_index import BatchIndex, IndexDamagedError
from facechain.client.submitting.outbox.store import Draft, Outbox, OutboxBatch
from facechain.client.submitting.request import SubmitRequest
from facechain.client.submitting.uploads.copied_batches import CopiedBatch
from facechain.client.submitting.versions.replaced_version import find_earlier
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.image_records import Records
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.disclosure import Disclosure, Refusal
from facechain.media.privacy.rules import Facts, Finding, merged, refusals, with_known
from facechain.system.command_lines import join_words

from .candidate import Candidate, is_kept_back
from .erased_pixels import ANOTHER_KEY, barred_reason
from .refusal import DisclosureRefusedError, PixelsErasedError
from .seeds import in_seed, seed_finding
from .training_faces import filtering_advice, in_generator, in_private_generators
from .withheld import compare_version, in_version, in_withheld


@dataclass(frozen=True, slots=True, kw_only=True)
class Clearance:
    """The gate's permission for a batch, without which nothing of it is signed or uploaded. Only this module makes one."""

    manifest_hash: bytes | None

    @classmethod
    def of_saved(cls, batch: OutboxBatch, draft: Draft, *, upload: bool | None) -> Clearance | None:
        """Return the clearance that a saved batch had, or None if it has to pass the gate now.

        A marking client's images passed before `mark` returned them, and a signed batch before it was signed.
        """
        if draft.is_from_marking_client or (batch.is_signed and not (upload and is_kept_back(batch))):
            return cls(manifest_hash=draft.manifest_hash)
        return None

    def check(self, draft: Draft) -> None:
        if draft.manifest_hash != self.manifest_hash:
            raise CheckFailedError(f"the batch from {draft.source} is not the one that was checked")


async def pass_gate(batch: Candidate) -> Clearance:
    """Apply every rule that the author has not waived.

    Raises:
        DisclosureRefusedError: the batch must not be signed or uploaded.
        ClientError: nothing speaks against the batch so far, but the node has not answered. The batch must wait.
    """
    facts, waived = await in_thread(lambda: (_local_facts(batch), _waived(batch)))
    refused = refusals(facts, waived)
    asking = (
        (Disclosure.SEED, in_seed),
        (Disclosure.WITHHELD, in_withheld),
        (Disclosure.WITHHELD, in_version),
    )
    for kind, find in asking:
        kinds = {item.kind for item in refused}
        if kinds & {None, Disclosure.CROPS}:  # no hash of a real face may reach a node
            break
        if kind in waived or kind in kinds:
            continue
        try:
            found = await find(batch)
        except ClientError:
            if refused:
                break
            raise
        refused += refusals(replace(facts, found=found.found, details=found.details), waived)
    if refused:
        raise DisclosureRefusedError.of(refused, disclosed=batch.disclose)
    await _refuse_erased_pixels(batch)
    return Clearance(manifest_hash=batch.draft.manifest_hash if batch.draft else None)


async def try_gate(batch: Candidate) -> Clearance | None:
    """Run `pass_gate`, but return None instead of raising an error if the node has not answered."""
    try:
        return await pass_gate(batch)
    except DisclosureRefusedError, IndexDamagedError:
        raise
    except ClientError:
        return None


async def check_first_upload(
    client: NodeApi, outbox: Outbox, path: Path, request: SubmitRequest, batch: CopiedBatch
) -> None:
    """Pass the gate before `submit --upload-only` publishes the files at `path`, which were kept off the node."""
    records = Records(b"".join([(await registered_records(client, part)).packed for part in batch.parts]))
    draft = None if batch.saved is None else replace(await in_thread(batch.saved.draft), path=str(path))
    candidate = Candidate(
        client=client,
        outboxes=[outbox],
        author=batch.author,
        network=draft.network if draft else None,
        publication=Publication.PUBLISHED,
        publishes_files=True,
        disclose=request.disclose.union(draft.disclose if draft else ()),
        images=list(zip(records.pixel_hashes(), records.file_hashes(), strict=True)),
        describe=lambda at: f"image {at + 1} of {path}",
        content=await in_thread(search_files, path, set(batch.images), batch.hashes),
        draft=draft,
    )
    await pass_gate(candidate)


async def check_planned(
    client: NodeApi | None,
    *,
    outbox: Outbox,
    facts: Facts,
    disclose: Collection[str],
    seed_commitment: bytes | None = None,
    is_seed_random: bool = True,
    private_generator: bytes | None = None,
    replaces: bytes | None = None,
) -> None:
    """Raise DisclosureRefusedError if the gate is certain to refuse a planned batch, whose producer knows `facts`.

    `seed_commitment` is given for a private batch with a typed seed, and `private_generator` if that is published.
    """
    found, details, indexes = dict(facts.found), dict(facts.details), [BatchIndex(outbox)]
    if private_generator is not None:
        found |= merged(await in_thread(in_private_generators, indexes, [private_generator], "this batch"))
    if seed_commitment is not None:
        with suppress(ClientError):  # the gate asks again
            if what := await seed_finding(client, indexes, seed_commitment, is_typed=not is_seed_random):
                found[what] = ["this batch"]
    if replaces is not None:
        with suppress(UnreachableError):  # the submission asks again
            earlier = await find_earlier(client, outbox, replaces)
            earlier.check_form(is_folder=False)
            version = await compare_version(client, earlier, facts.publication, publishes_files=False)
            found |= version.found
            if earlier.publication is Publication.PRIVATE:  # `produce` lacks --unpublished
                details |= version.details
    if refused := refusals(replace(facts, found=found, details=details), disclose):
        raise DisclosureRefusedError.of(refused, disclosed=disclose)


def _local_facts(batch: Candidate) -> Facts:
    """Return what the files, their folders and the memory say, without asking a node."""
    draft, known = batch.draft, ((batch.name_of(at), image) for at, image in batch.known.items())
    found = {**with_known(batch.content.found, known), **in_generator(batch)}
    details: dict[str, Refusal] = {}
    if draft is not None and draft.folder is not None:
        words = ["facechain", "mark", draft.path, "--remove-prompts", "--out", "without-prompts"]
        step = Step("to publish copies without them, make those with ", Command(join_words(words)))
        details[Finding.PROMPTS] = Refusal(safer_step=step)
    if Finding.UNFILTERED in found:
        details[Finding.UNFILTERED] = filtering_advice(batch)
    return Facts(
        found=found,
        details=details,
        publication=batch.publication,
        publishes_files=batch.publishes_files,
        can_be_withheld=draft is None or (draft.file_list is None and draft.published_model is None),
    )


def _waived(batch: Candidate) -> Collection[str]:
    """Return the kinds that the author has disclosed, now or when signing this very batch before.

    If that signature made as much public, there is nothing left to refuse.
    """
    kinds = set(batch.disclose)
    for own, saved, draft in _signed_before(batch):
        is_same = own.version_key == draft.version_key and own.seed in {None, draft.seed}
        if is_same and draft.publication is own.publication and batch.is_on_network_of(draft):
            with suppress(CheckFailedError, OSError):
                kinds.update(Disclosure if batch.is_covered_by(saved, draft) else draft.disclose)
    return kinds


def _signed_before(batch: Candidate) -> Iterator[tuple[Draft, OutboxBatch, Draft]]:
    """Yield a candidate's draft with each signed batch of the same manifest and author. A dry run may have no author."""
    if (own := batch.draft) is not None:
        for saved, draft in batch.earlier:
            is_same = own.manifest_hash == draft.manifest_hash and own.author in {b"", draft.author}
            if is_same and saved.is_signed:
                yield own, saved, draft


async def _refuse_erased_pixels(batch: Candidate) -> None:
    """Refuse files that would bring an erased image back. Nothing can allow that."""
    if not batch.author or not (copies := (await batch.erasures()).copies):
        return
    for own, _, draft in _signed_before(batch):
        if draft.is_encrypted == own.is_encrypted and draft.public == own.public:
            return
    step = f"leave these images out. If the files were erased only because of their metadata, submit the images with {ANOTHER_KEY}"
    raise PixelsErasedError.of([Refusal(reason=barred_reason(copies, "this key"), safer_step=step)])
