"""Refuses a batch that would make something private public, unless its author has asked for exactly that.

The answer does not depend on a terminal, and `--yes` does not change it. To add a kind, add a member to `Disclosure`,
and its check to `CHECKS`.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from typing import Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError
from facechain.client.batch.private_content import MEASUREMENTS, REAL_FACES, SHEETS
from facechain.client.submitting.checks.erased_pixels import ANOTHER_KEY, barred_reason
from facechain.consensus.base.steps import Command, Step
from facechain.media.disclosure import Disclosure
from facechain.media.files.file_origin import real_faces_reason
from facechain.media.files.image_finder import join_names
from facechain.system.command_lines import join_words

from .candidate import Candidate
from .earlier_version import check_version
from .guessable_seeds import check_seed
from .refusal import DisclosureRefusedError, PixelsErasedError, Refusal
from .training_faces import check_measurements, check_unfiltered
from .withheld_pixels import check_withheld


def refuse_sheets(names: Sequence[str]) -> None:
    """Raise DisclosureRefusedError if there are any of these sheets of real faces. Nothing can allow them."""
    if names:
        reason = f"these are sheets of real faces: {join_names(names)}"
        raise DisclosureRefusedError.of([Refusal(reason=reason, safer_step="move them out of the folder")])


async def _check_crops(batch: Candidate) -> Refusal | None:
    if names := batch.content.crops:
        return Refusal(reason=real_faces_reason(names), safer_step="leave out the images of real people")
    if batch.is_unchecked:
        return Refusal(
            reason=f"{batch.draft.source} is gone, and its images were never checked for real faces",
            safer_step="restore it, or submit the images from where they are now",
        )
    return None


async def _check_prompts(batch: Candidate) -> Refusal | None:
    if not batch.content.files:
        return None
    from facechain.media.marks.facts.sensitive_metadata import PROMPTS

    path = "FOLDER" if batch.draft.folder is None else batch.draft.path
    command = Command(join_words(["facechain", "mark", path, "--remove-prompts", "--out", "without-prompts"]))
    return _in_metadata(batch, {PROMPTS}, Step("to publish copies without them, make those with ", command))


async def _check_metadata(batch: Candidate) -> Refusal | None:
    if not batch.content.files:
        return None
    from facechain.media.marks.facts.sensitive_metadata import PROMPTS

    kinds = batch.content.files.keys() - {PROMPTS, REAL_FACES, SHEETS, MEASUREMENTS}
    return _in_metadata(batch, kinds, "remove that metadata from copies of the files, and submit those")


def _in_metadata(batch: Candidate, kinds: Collection[str], removal: str) -> Refusal | None:
    found = [f"{what} ({join_names(names)})" for what, names in batch.content.files.items() if what in kinds]
    if not (found and batch.publishes_files):
        return None
    return Refusal(
        reason=f"the files' metadata has {' and '.join(found)}",
        safer_option="--unpublished" if batch.draft.file_list is None else None,
        safer_step=removal,
    )


async def _check_more_public(batch: Candidate) -> Refusal | None:
    return await check_withheld(batch) or await check_version(batch)


CHECKS: Final[Mapping[Disclosure, Callable[[Candidate], Awaitable[Refusal | None]]]] = {
    Disclosure.CROPS: _check_crops,
    Disclosure.PROMPTS: _check_prompts,
    Disclosure.METADATA: _check_metadata,
    Disclosure.UNFILTERED: check_unfiltered,
    Disclosure.MEASUREMENTS: check_measurements,
    Disclosure.SEED: check_seed,
    Disclosure.WITHHELD: _check_more_public,
}
"""The checks in their order. Those that ask the node come last. `BatchUpload` applies `Disclosure.PREVIEWS`."""


async def pass_gate(batch: Candidate) -> None:
    """Run every check that the author has not waived.

    Raises:
        DisclosureRefusedError: the batch must not be signed or uploaded.
        ClientError: nothing speaks against the batch so far, but the node has not answered. The batch must wait.
    """
    refuse_sheets(batch.content.files.get(SHEETS, ()))
    refusals: dict[Disclosure, Refusal] = {}
    for kind, check in CHECKS.items():
        if kind in batch.draft.disclose:
            continue
        try:
            refusal = await check(batch)
        except ClientError:
            if refusals:
                break
            if await in_thread(_was_allowed, batch, kind):
                continue
            raise
        if refusal is not None and not await in_thread(_was_allowed, batch, kind):
            refusals[kind] = refusal
        if Disclosure.CROPS in refusals:  # no hash of a real face may reach a node
            break
    if refusals:
        raise DisclosureRefusedError.of(list(refusals.values()), refusals, batch.draft.disclose)
    await _refuse_erased_pixels(batch)


async def _refuse_erased_pixels(batch: Candidate) -> None:
    """Refuse files that this signature would bar from every node. Nothing can allow that."""
    own = batch.draft
    if not own.author or not (copies := (await batch.erasures()).copies):
        return
    for saved, draft in await in_thread(lambda: batch.earlier):
        is_same = (draft.author, draft.manifest_hash) == (own.author, own.manifest_hash)
        if is_same and draft.is_encrypted == own.is_encrypted and saved.is_signed:
            return
    step = f"leave these images out. If the files were erased only because of their metadata, submit the images with {ANOTHER_KEY}"
    raise PixelsErasedError.of([Refusal(reason=barred_reason(copies, "this key"), safer_step=step)])


async def try_gate(batch: Candidate) -> bool:
    """Run `pass_gate`, but return False instead of raising an error if the node has not answered."""
    try:
        await pass_gate(batch)
    except DisclosureRefusedError:
        raise
    except ClientError:
        return False
    return True


def _was_allowed(batch: Candidate, kind: Disclosure) -> bool:
    """Return whether the author has signed this very batch before, and then disclosed `kind` or published as much."""
    own = batch.draft
    for saved, draft in batch.earlier:
        if (draft.author, draft.manifest_hash, draft.version_key) != (
            own.author or draft.author,
            own.manifest_hash,
            own.version_key,
        ):
            continue
        if draft.publication is not own.publication or own.seed not in {None, draft.seed}:
            continue
        with suppress(CheckFailedError, OSError):
            if batch.is_covered_by(saved, draft):
                return True
            if kind in draft.disclose and saved.is_signed and batch.is_on_network_of(draft):
                return True
    return False
