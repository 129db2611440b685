"""Finds the batches that were submitted from a seed, in the outbox and at a node, for `SeedStore.revealed_by`.

A node is asked by the seed's commitment, so it never learns a seed that stays private.
"""

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from facechain.client.base.api_tokens import ask_node, moved_token
from facechain.client.base.errors import CheckFailedError, ClientError, NotFoundError
from facechain.client.base.responses import Fields
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.statement import seed_commitment
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.secret_files import OwnSecrets
from facechain.media.dataset.seed_store import SeedStore, SeedUse

from .store import Outbox

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.image_records import Records
    from facechain.system.data_dir import DataDir

    from .store import Draft

_STAGES_TO_GENERATION: Final = 4


def generation_of(draft: Draft) -> dict[str, str]:
    """Return the details of a batch's generation stage, or none if it has no such stage."""
    return next((dict(item.details) for item in draft.stages if item.stage_type is StageType.GENERATION), {})


def last_index(records: Records) -> int:
    return max((record.generator_index for record in records), default=0)


def uses_in_outbox(outbox: Outbox, commitment: bytes, network: bytes | None = None) -> list[SeedUse]:
    """Return a seed's private batches, and the public ones that have reached a node of `network`, or of any."""
    found = []
    for batch in outbox.batches():
        with suppress(CheckFailedError, OSError):
            if commitment.hex().encode() not in (batch.path / "batch.json").read_bytes():
                continue  # much faster than parsing it
            draft = batch.draft()
            generation, is_public = generation_of(draft), draft.publication is Publication.PUBLISHED
            if is_public:
                counts = bool(draft.seed and batch.batch_id()) and network in {None, draft.network}
            else:
                counts = "checkpoint_sha256" in generation
            if counts:
                found.append(SeedUse.of(generation, last_index(batch.records()), public=is_public))
    return found


def own_secrets(data_dir: DataDir) -> OwnSecrets:
    """Return the secrets of a data directory. A seed is one if a private batch there has it, and none has published it."""

    def is_private(seed: bytes) -> bool:
        if uses := uses_in_outbox(Outbox.of(data_dir), seed_commitment(seed)):
            return not any(use.public for use in uses)
        return SeedStore(folder=data_dir.seeds).has(seed)

    tokens = (moved_token(data_dir), moved_token(data_dir, as_admin=True))
    return OwnSecrets(data_dir.root, is_private, filter(None, tokens))


def uses_before_producing(data_dir: DataDir, api: str | None, commitment: bytes) -> list[SeedUse]:
    """Return a seed's batches in the outbox. If it seems private, add those at `api`, where it may be public already."""
    found = uses_in_outbox(Outbox.of(data_dir), commitment)
    if api is not None and (found or SeedStore(folder=data_dir.seeds).private_seed(commitment)):
        with suppress(ClientError):  # the batch is checked again before it is sent
            found += ask_node(api, data_dir, lambda client: uses_at_node(client, commitment))
    return found


async def uses_at_node(client: NodeApi, commitment: bytes) -> list[SeedUse]:
    """Return a seed's batches on the chain and in the mempool."""
    listed = Fields.of("seed", await client.get(f"/v1/seeds/{commitment.hex()}")).objects("batches")
    batches = [(item.content, item.number("last_index")) for item in listed]
    if any(batch.get("public") for batch, _ in batches):  # the seed is public, so nothing else matters
        return [SeedUse.of({}, 0, public=True)]
    return [
        SeedUse.of(
            await _generation_at(client, batch.get("clustering")), last, public=bool(batch.get("public"))
        )
        for batch, last in batches
    ]


async def _generation_at(client: NodeApi, stage_id: object) -> dict[str, str]:
    """Follow a clustering stage back to its generation stage. Return those details, or none if the node shows none."""
    with suppress(NotFoundError, LookupError, TypeError, ValueError):
        for _ in range(_STAGES_TO_GENERATION):
            stage: Any = (await client.statement(bytes.fromhex(str(stage_id)))).content["payload"]
            if stage["stage_type"] == StageType.GENERATION.label:
                return {name: str(value) for name, value in dict(stage["details"]).items()}
            stage_id = stage["inputs"][0]
    return {}
