"""Lists the image files that a block registers, and finds out which are private or withdrawn.

The order matters, because peers refer to a file by its position in this list. Calls may read the store, so
make them in an executor.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.block import Body
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.state import StateView
from facechain.consensus.statement import Statement
from facechain.media.pixels.frames import check_image
from facechain.node.index.chain_index import ChainReader
from facechain.node.keys.image_encryption import is_encrypted_image
from facechain.node.proofs.related_statements import RelatedStatements


@dataclass(frozen=True, slots=True, kw_only=True)
class BlockImages:
    """File hashes of the images in a block's batches, in the order of their records."""

    block_hash: bytes
    height: int
    time_s: int
    files: tuple[bytes, ...]
    withdrawn: frozenset[bytes]
    """Hashes of the files that were withdrawn, individually or with their batch."""


def block_files(body: Body) -> tuple[bytes, ...]:
    """Return the file hashes of all images in a block."""
    return tuple(name for statement in body.statements for name in batch_files(statement))


def private_files(body: Body) -> frozenset[bytes]:
    """Return the hashes of the files that a block registers as private. Nodes pass these on only encrypted.

    A file that a public batch in the same block also registers is not included.
    """
    if all(item.header.batch is None or item.header.batch.public for item in body.statements):
        return frozenset()
    found: dict[bool, set[bytes]] = {False: set(), True: set()}
    for statement in body.statements:
        if statement.header.batch is not None:
            found[statement.header.batch.public].update(batch_files(statement))
    return frozenset(found[False] - found[True])


def batch_files(statement: Statement) -> list[bytes]:
    """Return the hashes of the image files that a statement registers; empty if it registers no images."""
    if statement.header.batch is None:
        return []
    return ImageBatch.decode(statement.payload).records.file_hashes()


def images_at(chain: ChainReader, state: StateView, height: int) -> BlockImages | None:
    """List the image files that the block at `height` of the active chain registers.

    Return None if there is no such block, or if its body was pruned.
    """
    block_hash = chain.block_hash(height)
    sealed = None if block_hash is None else chain.sealed_header(block_hash)
    body = None if block_hash is None else chain.body(block_hash)
    if block_hash is None or sealed is None or body is None:
        return None
    batches = [(statement.id, files) for statement in body.statements if (files := batch_files(statement))]
    return BlockImages(
        block_hash=block_hash,
        height=height,
        time_s=sealed.header.time_ms // 1_000,
        files=tuple(name for _, files in batches for name in files),
        withdrawn=frozenset(name for item in batches for name in _withdrawn(chain, state, *item)),
    )


def _withdrawn(chain: ChainReader, state: StateView, batch: bytes, files: list[bytes]) -> Iterable[bytes]:
    """Return those of a batch's `files` that were withdrawn, individually or with the batch."""
    entry = state.stage(batch)
    if entry is not None and entry.retracted_height:
        return files
    records = RelatedStatements(chain).withdrawals(batch)
    return [files[record] for record in records if record is not None and record < len(files)]


def acceptable_images(files: Mapping[bytes, bytes], private: frozenset[bytes]) -> dict[bytes, bytes]:
    """Return those of the downloaded `files` that are fit to keep.

    Anyone can register the hash of arbitrary bytes, so a file must be a valid image or be encrypted. A file
    whose hash is in `private` must be encrypted.
    """
    return {
        digest: data
        for digest, data in files.items()
        if is_encrypted_image(data) or (digest not in private and _is_image(data))
    }


def _is_image(data: bytes) -> bool:
    try:
        check_image(data)
    except ConsensusError:
        return False
    return True
