"""Makes the gate's checks that need no images, so that a producer is refused before it generates any."""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.base.errors import ClientError, UnreachableError
from facechain.client.submitting.replaced_version import find_earlier
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.disclosure import Disclosure

from .earlier_version import version_refusal
from .guessable_seeds import PUBLIC, TYPED, is_seed_public, seed_refusal
from .refusal import DisclosureRefusedError, Refusal
from .training_faces import unfiltered_refusal

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.media.files.generator_verdict import GeneratorVerdict


async def check_planned_version(
    client: NodeApi, *, outbox: Outbox, replaces: bytes, is_public: bool, disclose: Collection[str]
) -> None:
    """Refuse a planned batch that would replace a published folder, or be more public than its predecessor."""
    try:
        earlier = await find_earlier(client, outbox, replaces)
    except UnreachableError:  # the submission asks again
        return
    earlier.check_form(is_folder=False)
    if not is_public or Disclosure.WITHHELD in disclose:
        return
    if refusal := await version_refusal(client, earlier, Publication.PUBLISHED, publishes_files=False):
        if refusal.safer_option == "--unpublished":  # a produced batch cannot be that
            refusal = replace(refusal, safer_option="--private")
        raise DisclosureRefusedError.of([refusal], [Disclosure.WITHHELD], disclose)


async def check_planned(
    client: NodeApi | None,
    *,
    outbox: Outbox,
    seed_commitment: bytes | None,
    is_seed_random: bool,
    disclose: Collection[str],
    verdict: GeneratorVerdict | None = None,
    publishes_model: bool = False,
) -> None:
    """Raise DisclosureRefusedError if the gate is certain to refuse a planned batch.

    `seed_commitment` is given for a private batch with a typed seed, and `verdict` for a public one.
    """
    refusals: dict[Disclosure, Refusal] = {}
    unfiltered = verdict and unfiltered_refusal("this batch", verdict, publishes_model=publishes_model)
    if unfiltered and Disclosure.UNFILTERED not in disclose:
        refusals[Disclosure.UNFILTERED] = unfiltered
    if seed_commitment is not None and Disclosure.SEED not in disclose:
        with suppress(ClientError):  # the gate asks again
            if not is_seed_random or await is_seed_public(client, [outbox], seed_commitment):
                refusals[Disclosure.SEED] = seed_refusal("this batch", PUBLIC if is_seed_random else TYPED)
    if refusals:
        raise DisclosureRefusedError.of(list(refusals.values()), refusals, disclose)
