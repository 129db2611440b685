"""The list of everything that is checked before a batch is saved, for a submission and for a dry run alike.

A check raises an error to refuse the batch, or returns the likely mistakes about which its author is asked or warned.
Each decides for itself whether it applies. One that needs a node or a key and has none is noted as not made. That does
not let the batch through, because `Submitter.deliver` repeats the refusals before anything is signed.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import NotFoundError, UnreachableError
from facechain.client.base.node_requests import NodeRefused
from facechain.client.base.node_version import NodeTooOld
from facechain.client.base.responses import AnswerError
from facechain.client.submitting.gate.checks import pass_gate
from facechain.consensus.withhold_or_erase_requests import Publication

from . import likely_mistakes as mistakes
from .fixed_details import check_registered_terms, check_registered_title, check_saved_details
from .produced_batch_checks import check_model_statement, check_own_selection, check_seed, published_seed
from .submission import KeyNeeded, LikelyMistake, Submission
from .uploadable_files import check_sizes
from .withdrawn_models import ModelWithdrawnError, check_model_is_valid

type Check = Callable[[Submission], Awaitable[Sequence[LikelyMistake] | None]]

_NO_ANSWER: Final = (UnreachableError, NodeRefused, NodeTooOld, NotFoundError, AnswerError)
"""The errors that say nothing about the batch, but only that the node did not answer a question."""


async def _selection_is_own(batch: Submission) -> None:
    if batch.draft.selected_author is not None and batch.draft.selected_author != batch.key.hex():
        await check_own_selection(batch.node, batch.draft)


async def _seed_stays_private(batch: Submission) -> None:
    # An offer to override the refusal is remembered, so a dry run makes none.
    check = partial(check_seed, outbox=batch.outbox, draft=batch.draft, records=batch.folder.records)
    if published_seed(batch.draft) is not None:
        try:
            await check(batch.node, offers_override=not batch.request.is_dry_run)
        except _NO_ANSWER:
            await check(None, offers_override=False)
            raise


async def _model_statement_fits(batch: Submission) -> None:
    if batch.draft.has_earlier_model:
        await check_model_statement(batch.node, batch.draft)


async def _nothing_private_is_disclosed(batch: Submission) -> None:
    batch.clearance = await pass_gate(batch.candidate)
    if (
        batch.draft.publication is not Publication.PRIVATE
    ):  # the node knows what this key has withheld or erased
        _ = batch.node, batch.key


async def _files_fit_the_node(batch: Submission) -> None:
    if batch.folder.large_files and batch.draft.uploads_files:
        await check_sizes(batch.node, batch.draft, batch.folder.large_files)


async def _details_are_unchanged(batch: Submission) -> None:
    draft, request = batch.draft, batch.request
    if (draft.title is None and not request.terms and request.model is None) or not batch.key:
        return
    saved = await in_thread(lambda: batch.saved)
    if saved is not None and saved.is_signed:
        await in_thread(check_saved_details, saved, draft, request)
    elif draft.title is not None or request.terms:
        parts = await batch.reused_parts()
        for part in filter(None, parts if draft.title is not None else ()):
            await check_registered_title(batch.node, draft, part)
        if request.terms and all(parts) and (first := next(iter(parts), None)):
            await check_registered_terms(batch.node, draft, first)


async def _model_is_not_withdrawn(batch: Submission) -> None:
    draft = batch.draft
    if draft.model is None or await in_thread(lambda: batch.saved is not None and batch.saved.is_signed):
        return
    try:
        await check_model_is_valid(batch.node, batch.outbox, batch.key, draft.stages, draft.model)
    except ModelWithdrawnError:
        if not (parts := await batch.reused_parts()) or not all(parts):  # otherwise nothing would be signed
            raise


REFUSALS: Final[dict[str, Check]] = {
    "the author of the set that it was selected from": _selection_is_own,
    "private batches with the same seed": _seed_stays_private,
    "the model that --model-statement names": _model_statement_fits,
    "private and erased images": _nothing_private_is_disclosed,
    "the node's limit on files": _files_fit_the_node,
    "the title, terms and model of an earlier registration": _details_are_unchanged,
    "withdrawn models": _model_is_not_withdrawn,
}
"""What stops a batch, by its subject. The rules on what is private are listed in `media.privacy.rules`."""

QUESTIONS: Final[dict[str, Check]] = {
    "portraits without their seed": mistakes.unprovable_portraits,
    "erased files": mistakes.erased_files,
    "withdrawn images": mistakes.all_withdrawn,
    "files from a camera": mistakes.declared_photographs,
    "a generator that draws few faces": mistakes.few_faces,
    "earlier names of the model": mistakes.renamed_model,
    "files that were kept off the node": mistakes.uploads_kept_files,
    "differences from the earlier version": mistakes.version_mistakes,
    "an earlier publication of the folder": mistakes.published_before,
    "dissimilar groups of images": mistakes.unlike_groups,
}
"""What the author probably did not intend, by its subject. None of this is asked again about a signed batch."""


async def check_submission(batch: Submission) -> None:
    """Run every check in order, and note in `batch` what they find. Raises the first refusal."""
    await _run(REFUSALS, batch)
    if batch.unchecked:
        batch.clearance = None
    if not await in_thread(lambda: batch.repeats):
        await _run(QUESTIONS, batch)


async def _run(checks: dict[str, Check], batch: Submission) -> None:
    for subject, check in checks.items():
        try:
            batch.mistakes += await check(batch) or ()
        except KeyNeeded:
            batch.unchecked.append(f"{subject} (needs the key)")
        except _NO_ANSWER as error:
            batch.unchecked.append(f"{subject} (needs a node)")
            if isinstance(error, UnreachableError) and batch.request.is_dry_run:  # it need not wait again
                batch.client = None
