"""Determines from the chain whether a node may keep and serve the labels that a batch's author has published.

One file has the labels of all parts of a batch, so an erasure or a withdrawal of any part counts. Calls read the
store, so make them in an executor.
"""

from collections.abc import Collection, Iterable

from facechain.consensus.audit.batch_groups import choose_parts
from facechain.consensus.state import StateView
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.node.index.batch_groups import GroupIndex
from facechain.node.index.chain_index import ChainReader
from facechain.node.proofs.file_serving_status import CLAIMS_MAX, FileStates

from .block_images import batch_files


def parts_of(chain: ChainReader, groups: GroupIndex, batch: bytes) -> tuple[bytes, ...]:
    """Return the ids of a batch's parts, given one of them. While some are not on the chain, that one comes first."""
    place = chain.place_of(batch)
    header = None if place is None else chain.header_at(place)[1]
    if header is None or header.batch is None or header.batch.part_count == 1:
        return (batch,)
    members = groups.members(chain, header.batch.group)
    own = (member.id for member in members if member.author == header.author and member.id != batch)
    return choose_parts(header.batch.group, members, batch) or (batch, *own)


def why_not_kept(
    chain: ChainReader, states: FileStates, parts: Collection[bytes], clustering: bytes
) -> FileState | None:
    """Return `ERASED` or `WITHDRAWN` if a node no longer takes or serves the labels of these parts, and else None."""
    if has_erased_image(chain, states, parts):
        return FileState.ERASED
    if is_any_withdrawn(chain, (*parts, clustering)):
        return FileState.WITHDRAWN
    return None


def has_erased_image(chain: ChainReader, states: FileStates, parts: Collection[bytes]) -> bool:
    """Return whether an image of these parts is erased, also by a request that names another batch with its file."""
    if any(chain.erasures_of(part) for part in parts):
        return True
    if not chain.erasures_since(0):  # usually nothing was erased, so no image needs a look-up
        return False
    statements = filter(None, map(chain.statement, parts))
    files = (digest for _, statement in statements for digest in batch_files(statement))
    return any(states.state(chain, digest) is FileState.ERASED for digest in files)


def is_any_withdrawn(chain: ChainReader, statements: Iterable[bytes]) -> bool:
    """Return whether one of these batches or stages is withdrawn as a whole."""
    entries = map(StateView(chain.reader).stage, statements)
    return any(entry is not None and entry.retracted_height > 0 for entry in entries)


def batches_with(chain: ChainReader, files: Iterable[bytes]) -> set[bytes]:
    """Return the ids of the statements that register any of these file hashes."""
    places = {claim.place for digest in files for claim in chain.claims_of_file(digest, limit=CLAIMS_MAX)}
    return {chain.header_at(place)[0] for place in places}
