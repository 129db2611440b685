"""Finds the registered batch that a batch folder claims to be.

Nothing in the folder is believed. It only suggests a batch, whose records then come from the chain.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from facechain.client.auditing.image.registration_evidence import CLAIMS_MAX
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import NotFoundError, UsageError
from facechain.consensus.audit.batch_evidence import MAX_BATCH_PROOF_BYTES, BatchEvidence, RegisteredBatch
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.image_records import RECORD_BYTES
from facechain.media.dataset.layout import RECORDS_FILE, REGISTRATION_FILE
from facechain.media.dataset.registration_file import FILE_BYTES_MAX, FolderRegistration, parse_registration
from facechain.media.files.listed_paths import OWN_PROOF, OWN_REGISTRATION
from facechain.system.errors import FileRejected

from .batch_download import read_registered_batch

if TYPE_CHECKING:
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.media.dataset.reader import Contents


async def find_folder_batch(
    client: NodeApi, folder: Contents, *, trusted: bytes | None, trust_store: TrustStore | None
) -> RegisteredBatch:
    """Find the registered batch that a folder claims to be.

    The batch is taken from the folder's registration file, or else from its proof file. If that fails, look
    for a batch with exactly the folder's records. If there is none, return the oldest batch that registers
    the folder's last image, or else its first image. The audit then reports the differences.

    Raises:
        NotFoundError: the node knows no such batch.
    """

    async def read(batch: bytes | Sequence[bytes], *, whole: bool = True) -> RegisteredBatch:
        return await read_registered_batch(
            client, batch, trusted=trusted, trust_store=trust_store, whole=whole
        )

    named = await in_thread(named_in, folder)
    if named is not None:
        with suppress(NotFoundError):  # it may have been registered again, or on another network too
            whole = not await in_thread(is_fetched_part, folder, named.parts[0])
            return await read(named.parts if len(named.parts) > 1 else named.parts[0], whole=whole)
    elif (evidence := await in_thread(own_proof_in, folder)) is not None:
        parts = [part.evidence.batch.statement.id for part in evidence.parts]
        with suppress(NotFoundError):
            return await read(parts if len(parts) > 1 else parts[0])
    records = await in_thread(records_in, folder)
    nearest = None
    for record in (records[-RECORD_BYTES:], records[:RECORD_BYTES]) if len(records) >= RECORD_BYTES else ():
        registrations = await client.registrations(record[:HASH_BYTES])
        for part_id in filter(None, (item.batch for item in registrations[:CLAIMS_MAX])):
            with suppress(NotFoundError):
                batch = await read(part_id)
                if packed_records(batch) == records:
                    return batch
                nearest = nearest or batch
    if nearest is None:
        where = "" if named is None else f"; the folder says it is from network {named.network_id.hex()}"
        raise NotFoundError(f"the batch in {folder.path} is not on this node's chain{where}")
    return nearest


def is_fetched_part(folder: Contents, part: bytes) -> bool:
    """Return whether a folder was fetched by the id of `part`, and so does not claim to hold the other parts."""
    named, is_produced = named_in(folder), folder.location is not None and folder.location.is_produced
    return named is not None and named.batch == part and len(named.parts) == 1 and not is_produced


def is_misnamed(folder: Contents, batch: RegisteredBatch) -> bool:
    """Return whether a folder's registration file names another batch, network or author."""
    named = named_in(folder)
    return named is not None and not (
        named.batch in {batch.id, batch.plain_id}
        and named.network_id == batch.provenance.network_id
        and named.author in batch.authors
    )


def named_in(folder: Contents) -> FolderRegistration | None:
    """Return what a folder's registration file says, if it has one. Raise UsageError if that is damaged."""
    name = OWN_REGISTRATION if folder.is_listed else REGISTRATION_FILE
    text = folder.read_text(name, FILE_BYTES_MAX)
    try:
        return None if text is None else parse_registration(text, folder.subject_prefix + name)
    except FileRejected as error:
        raise UsageError(error.message, advice=advice_of(error)) from error


def own_proof_in(folder: Contents) -> BatchEvidence | None:
    """Return the unverified proof that is stored beside a folder's file list.

    Return None if the folder has no such proof, or if the proof cannot be decoded.
    """
    if folder.is_listed and OWN_PROOF in folder.names:
        with suppress(FileRejected, DecodeError):
            return BatchEvidence.decode(folder.read(OWN_PROOF, MAX_BATCH_PROOF_BYTES))
    return None


def records_in(folder: Contents) -> bytes:
    """Return the records that a produced folder lists, or none."""
    with suppress(FileRejected):
        return folder.read(RECORDS_FILE, MAX_BATCH_PROOF_BYTES) if RECORDS_FILE in folder.names else b""
    return b""


def packed_records(batch: RegisteredBatch) -> bytes:
    """Return a batch's records as a produced folder lists them."""
    return b"".join(part.records.packed for part in batch.parts)
