"""Makes the gate's checks that need no images, so that a producer is refused before it generates any."""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.base.errors import ClientError, UnreachableError
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.client.submitting.replaced_version import find_earlier
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.privacy.rules import Facts, Finding, refusals

from .earlier_version import compare_version
from .guessable_seeds import is_seed_public
from .refusal import DisclosureRefusedError
from .training_faces import in_private_generators

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Outbox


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
        facts = await compare_version(client, earlier, Publication.PUBLISHED, publishes_files=False)
        for refusal in refusals(facts, disclose):
            if refusal.safer_option == "--unpublished":  # a produced batch cannot be that
                refusal = replace(refusal, safer_option="--private")  # noqa: PLW2901
            raise DisclosureRefusedError.of([refusal], disclosed=disclose)


async def check_planned(
    client: NodeApi | None,
    *,
    outbox: Outbox,
    facts: Facts,
    disclose: Collection[str],
    seed_commitment: bytes | None = None,
    is_seed_random: bool = True,
    private_generator: bytes | None = None,
) -> None:
    """Raise DisclosureRefusedError if the gate is certain to refuse a planned batch, whose producer knows `facts`.

    `seed_commitment` is given for a private batch with a typed seed, and `private_generator` if that is published.
    """
    found, indexes = dict(facts.found), [BatchIndex(outbox)]
    if private_generator is not None:
        earlier = in_private_generators(indexes, [private_generator], "this batch")
        found |= {what: names for what, names in earlier.items() if names}
    if seed_commitment is not None:
        with suppress(ClientError):  # the gate asks again
            if not is_seed_random or await is_seed_public(client, indexes, seed_commitment):
                found[Finding.PUBLIC_SEED if is_seed_random else Finding.TYPED_SEED] = ["this batch"]
    if refused := refusals(replace(facts, found=found), disclose):
        raise DisclosureRefusedError.of(refused, disclosed=disclose)
