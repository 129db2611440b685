"""Collects the facts about a candidate, applies `media.privacy.rules`, and issues the clearance to sign and upload."""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, replace

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError
from facechain.client.submitting.checks.erased_pixels import ANOTHER_KEY, barred_reason
from facechain.client.submitting.outbox.batch_index import IndexDamagedError
from facechain.client.submitting.outbox.store import Draft, OutboxBatch
from facechain.consensus.base.steps import Command, Step
from facechain.media.disclosure import Disclosure, Refusal
from facechain.media.privacy.rules import Facts, Finding, merged, refusals, with_known
from facechain.system.command_lines import join_words

from .candidate import Candidate, is_kept_back
from .earlier_version import in_version
from .guessable_seeds import in_seed
from .refusal import DisclosureRefusedError, PixelsErasedError
from .shared_seeds import in_shared_seed
from .training_faces import filtering_advice, in_generator
from .withheld_pixels import in_withheld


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
        (Disclosure.SEED, in_shared_seed),
        (Disclosure.WITHHELD, in_withheld),
        (Disclosure.WITHHELD, in_version),
    )
    for kind, find in asking:
        if any(
            item.kind in {None, Disclosure.CROPS} for item in refused
        ):  # no hash of a real face may reach a node
            break
        if kind in waived or any(item.kind is kind for item in refused):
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


def _local_facts(batch: Candidate) -> Facts:
    """Return what the files, their folders and the index say, without asking a node."""
    draft, known = batch.draft, ((batch.name_of(at), image) for at, image in batch.known.items())
    found = merged(with_known(batch.content.found, known), in_generator(batch))
    details: dict[str, Refusal] = {}
    if draft is not None and draft.folder is not None:
        words = ["facechain", "mark", draft.path, "--remove-prompts", "--out", "without-prompts"]
        step = Step("to publish copies without them, make those with ", Command(join_words(words)))
        details[Finding.PROMPTS] = Refusal(reason="", safer_step=step)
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
    kinds, own = set(batch.disclose), batch.draft
    for saved, draft in batch.earlier:
        if own is None or not _is_same(own, draft) or own.seed not in {None, draft.seed}:
            continue
        with suppress(CheckFailedError, OSError):
            if draft.publication is own.publication and saved.is_signed and batch.is_on_network_of(draft):
                kinds.update(Disclosure if batch.is_covered_by(saved, draft) else draft.disclose)
    return kinds


def _is_same(own: Draft, earlier: Draft) -> bool:
    if own.author not in {b"", earlier.author}:  # a dry run may have no key
        return False
    return own.manifest_hash == earlier.manifest_hash and own.version_key == earlier.version_key


async def _refuse_erased_pixels(batch: Candidate) -> None:
    """Refuse files that would bring an erased image back. Nothing can allow that."""
    own = batch.draft
    if not batch.author or not (copies := (await batch.erasures()).copies):
        return
    for saved, draft in batch.earlier:
        is_same = own is not None and (draft.author, draft.manifest_hash) == (own.author, own.manifest_hash)
        if own is None or not is_same or not saved.is_signed:
            continue
        if draft.is_encrypted == own.is_encrypted and draft.public == own.public:
            return
    step = f"leave these images out. If the files were erased only because of their metadata, submit the images with {ANOTHER_KEY}"
    raise PixelsErasedError.of([Refusal(reason=barred_reason(copies, "this key"), safer_step=step)])
