"""Decrypts the images of private batches, and creates the view grants that allow this.

A private batch's images are encrypted with one content key. A view grant is a statement that carries this
key, encrypted for one viewer. All parts of a batch share the key, so a grant for one part opens all.

The node is not trusted: statement signatures, file hashes and the pixel hashes
of the decrypted images are all checked here.
"""

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import (
    CheckFailedError,
    ClientError,
    NotFoundError,
    RefusedError,
    UsageError,
    reading_input,
)
from facechain.client.base.responses import Fields
from facechain.client.submitting.lookups.batch_parts import all_parts, registered_parts
from facechain.client.submitting.removals.withdrawal_targets import is_split_version, whole_batch_parts
from facechain.client.submitting.uploads.file_upload import removed_files
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.payloads import AnyPayload, ImageBatch, ViewGrant
from facechain.consensus.statement import BatchHeader, Statement
from facechain.media.formats.identification import format_of
from facechain.node.base.role_advice import grant_advice
from facechain.system.files.synced import make_folders

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.image_records import Record

_log = logging.getLogger(__name__)

FETCHED_AT_ONCE: Final = 8
KEY_TESTS_MAX: Final = 8
"""A content key counts as wrong once it has failed on this many images, or on all that the node has."""
_NO_KEY: Final = (CheckFailedError, RefusedError, NotFoundError)
"""The errors which mean that a key does not open one batch, the most telling first."""

type DecryptionKey = bytes | X25519PrivateKey | LedgerKey
"""A key that can decrypt a private batch's images.

It is the batch's symmetric key as bytes, the private key of a viewer who was granted access, or the signing
key of the batch's author.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class PrivateBatch:
    """A registered batch whose images are not public. Its author's signature has been verified."""

    id: bytes
    author: bytes
    header: BatchHeader
    payload: ImageBatch


class _Selection(NamedTuple):
    """The id of a batch, and each of its parts with the positions of the wanted images."""

    batch: bytes
    parts: list[tuple[PrivateBatch, range]]


@dataclass(frozen=True, slots=True, kw_only=True)
class DecryptedImage:
    """The result of fetching and decrypting one image of a private batch."""

    number: int
    record: Record
    data: bytes | None
    """The bytes of the decrypted image file; None if the node does not have the image, or if decrypting it failed."""
    suffix: str = ""
    """The file name extension for the image's format, with the dot."""
    fault: str | None = None
    """Why the downloaded image could not be decrypted or did not match its registered hashes. None if nothing failed."""


@short_repr("files", "missing", "faults", "removed", "folder")
@dataclass(kw_only=True)
class SavedImages:
    """The result of decrypting a batch: the files written, and the positions of missing or faulty images."""

    batch: bytes
    folder: Path
    files: list[str] = field(default_factory=list)
    missing: list[int] = field(default_factory=list)
    faults: dict[int, str] = field(default_factory=dict)
    removed: list[int] = field(default_factory=list)
    """The positions of the images that the node reports as withdrawn or erased. They are not in `missing`."""

    def to_json(self) -> dict[str, Any]:
        """Return the result as `facechain view show --json` prints it."""
        return {
            "batch": self.batch.hex(),
            "folder": str(self.folder),
            "images": len(self.files),
            "files": self.files,
            "missing": self.missing,
            "removed": self.removed,
            "damaged": sorted(self.faults),
        }

    def check(self) -> None:
        """Raise CheckFailedError if an image differs from its registration, or NotFoundError if one is missing."""
        for number, fault in self.faults.items():
            raise CheckFailedError(f"record {number}: {fault}", advice="ask another node with --api")
        if self.removed and not self.files and not self.missing:
            raise NotFoundError(f"the requested images of batch {self.batch.hex()} were withdrawn or erased")
        if self.missing:
            raise NotFoundError(
                f"the node is missing {len(self.missing)} of the images in batch {self.batch.hex()}",
                advice=(
                    "try another node with --api, or ask the author to submit the batch again with --encrypt"
                ),
            )


def checked_statement(data: bytes, wanted: bytes, network_id: bytes) -> tuple[Statement, AnyPayload]:
    """Decode a statement and its payload. Raise CheckFailedError unless it has the id `wanted` and a valid signature."""
    try:
        statement = Statement.decode(data)
        payload = statement.decode_payload()
    except DecodeError as error:
        raise CheckFailedError(
            f"the node sent a malformed statement {wanted.hex()}: {error.message}"
        ) from error
    same = statement.id == wanted and sha256(statement.payload) == statement.header.payload_hash
    if not same or not statement.has_valid_signature(network_id):
        raise CheckFailedError(
            f"the node sent a statement that is not {wanted.hex()}, signed for this network",
            advice="ask another node",
        )
    return statement, payload


async def find_grant(client: NodeApi, grant_id: bytes, network_id: bytes, height: int) -> ViewGrant:
    """Fetch the statement that gives a viewer access to an encrypted batch, and check that it is valid at `height`.

    Raises:
        UsageError: the statement is not a view grant.
        RefusedError: the grant has expired.
    """
    statement, payload = checked_statement(await client.statement_bytes(grant_id), grant_id, network_id)
    if not isinstance(payload, ViewGrant):
        raise UsageError(
            f"GRANT must be the id of a view grant, but this statement is of kind {statement.kind.label}"
        )
    if payload.has_ended(height):
        raise RefusedError(
            (
                f"grant {grant_id.hex()} ended at block {payload.until_height}, so it is not valid at block {height}"
            ),
            advice="ask the author of the batch for another grant",
        )
    return payload


async def find_batch(client: NodeApi, batch_id: bytes, network_id: bytes) -> PrivateBatch:
    """Fetch a private batch by its id. Raise UsageError if the statement is anything else."""
    statement, payload = checked_statement(await client.statement_bytes(batch_id), batch_id, network_id)
    header = statement.header.batch
    if header is None or header.public or not isinstance(payload, ImageBatch):
        got = "a public batch" if header is not None else f"a statement of kind {statement.kind.label}"
        raise UsageError(f"{batch_id.hex()} is {got}, not a private batch")
    return PrivateBatch(id=batch_id, author=statement.author, header=header, payload=payload)


async def _find_parts(
    client: NodeApi, batch_id: bytes, ids: Iterable[bytes], network_id: bytes
) -> list[PrivateBatch]:
    """Fetch the parts `ids`, which the node lists for `batch_id`, and check that they are that batch, whole and in order."""
    parts = [await find_batch(client, part, network_id) for part in ids]
    first = parts[0]
    origins = {(part.author, part.header.group, part.header.manifest_hash) for part in parts}
    if len(origins) > 1 or batch_id not in {first.id, first.header.group}:
        raise CheckFailedError(
            f"the node lists parts that do not belong to batch {batch_id.hex()}", advice="ask another node"
        )
    if [part.header.part_index for part in parts] != list(range(first.header.part_count)):
        raise NotFoundError(
            f"the node does not have all {first.header.part_count} parts of batch {batch_id.hex()}",
            advice="wait until all the parts are on the chain, or ask another node",
        )
    return parts


async def granted_key(
    client: NodeApi,
    batch: bytes,
    viewer: X25519PrivateKey,
    network_id: bytes,
    *,
    test: Callable[[bytes], Awaitable[bool | None]] | None = None,
) -> bytes:
    """Return the symmetric key of an encrypted batch, taken from the newest valid grant of access to `viewer`.

    A grant is skipped if `test` returns False for its key.

    Raises:
        NotFoundError: the viewer has no grant for the batch.
        RefusedError: all of the viewer's grants have expired.
        CheckFailedError: the grants that have not expired all have a wrong key.
    """
    from facechain.node.keys import view_keys

    answer = Fields.of("grants", await client.get(f"/v1/batches/{batch.hex()}/grants"))
    height, ended, wrong = answer.number("height"), None, None
    for item in reversed(answer.objects("grants")):
        about = view_keys.KeyWrapContext(network_id=network_id, batch=batch, viewer=item.hash("viewer"))
        try:
            wrapped = bytes.fromhex(item.text("wrapped_key"))
            key = view_keys.unwrap(wrapped, viewer, about)
        except view_keys.WrappedKeyInvalid, ValueError:
            continue
        try:
            grant = await find_grant(client, item.hash("id"), network_id, height)
        except RefusedError as error:
            ended = error
            continue
        if (grant.batch, grant.wrapped_key) != (batch, wrapped):
            raise CheckFailedError(
                f"the node sent a key that is not the one in grant {item.text('id')}",
                advice="ask another node",
            )
        if test is None or await test(key) is not False:
            return key
        wrong = item.text("id")
    if wrong is not None:
        raise CheckFailedError(
            f"the key in grant {wrong} does not decrypt the images of batch {batch.hex()}",
            advice="ask the author of the batch to run `facechain view grant` again, with this batch's key",
        )
    if ended is not None:
        raise ended
    raise NotFoundError(
        f"no grant for batch {batch.hex()} has been issued to this view key",
        advice="ask the author of the batch to run `facechain view grant`",
    )


async def open_images(
    client: NodeApi, batch: PrivateBatch, key: bytes, numbers: Iterable[int]
) -> AsyncGenerator[DecryptedImage]:
    """Fetch and decrypt the images at the positions `numbers` in a batch, and yield them in that order."""
    waiting = list(numbers)
    while waiting:
        group, waiting = waiting[:FETCHED_AT_ONCE], waiting[FETCHED_AT_ONCE:]
        for image in await asyncio.gather(*(_open_image(client, batch, key, number) for number in group)):
            yield image


async def _open_image(client: NodeApi, batch: PrivateBatch, key: bytes, number: int) -> DecryptedImage:
    record = batch.payload.records[number]
    data = await client.image_object(record.file_hash)
    if data is None:
        return DecryptedImage(number=number, record=record, data=None)
    return await asyncio.to_thread(_decrypt_and_check, number, record, data, key)


def _decrypt_and_check(number: int, record: Record, encrypted: bytes, key: bytes) -> DecryptedImage:
    """Decrypt one downloaded image, and check that both the file and its pixels have the registered hashes.

    A failure is reported in the result's `fault` instead of being raised.
    """
    from facechain.media.pixels.pixel_hashing import ImageRejected, decode_image, pixel_hash
    from facechain.node.keys.image_encryption import EncryptedFileInvalid, decrypt_image

    failed = partial(DecryptedImage, number=number, record=record, data=None)
    if sha256(encrypted) != record.file_hash:
        return failed(fault=f"the node's file does not match the registered hash {record.file_hash.hex()}")
    try:
        data = decrypt_image(encrypted, key)
        if pixel_hash(decode_image(data)) != record.pixel_hash:
            return failed(
                fault=f"the decrypted pixels do not match the registered hash {record.pixel_hash.hex()}"
            )
    except (EncryptedFileInvalid, ImageRejected) as error:
        return failed(fault=str(error))
    found = format_of(data)
    suffix = "" if found is None else min(found.suffixes)
    return DecryptedImage(number=number, record=record, data=data, suffix=suffix)


async def authors_key(client: NodeApi, batch_id: bytes, author: LedgerKey, network_id: bytes) -> bytes:
    """Derive the symmetric key of an encrypted batch from its author's signing key, and test it on an image.

    Raises:
        RefusedError: another key registered the batch.
        CheckFailedError: the derived key does not decrypt the image.
        NotFoundError: the node has none of the images, so the key cannot be tested.
    """
    from facechain.node.keys.image_encryption import content_key

    batch = await find_batch(client, batch_id, network_id)
    if batch.author != author.public:
        raise RefusedError(
            f"batch {batch_id.hex()} was registered by another key, {batch.author.hex()}",
            advice="specify that key with --key",
        )
    key = content_key(author, batch.header.manifest_hash)
    if await _opens_any(client, batch, key, [0]):
        return key
    is_all_gone = True
    async with aclosing(_samples(client, batch, network_id)) as samples:
        async for part, numbers in samples:
            if await _opens_any(client, part, key, numbers):
                return key
            is_all_gone &= not numbers
    if is_all_gone:
        raise NotFoundError(f"all images of batch {batch_id.hex()} were withdrawn or erased")
    raise NotFoundError(
        f"the node has no encrypted images of batch {batch_id.hex()}",
        advice="submit the batch with --encrypt, or specify the key that you encrypted it with (--content-key)",
    )


async def _opens_any(client: NodeApi, batch: PrivateBatch, key: bytes, numbers: Iterable[int]) -> bool:
    """Return whether the node has one of these images. Raise CheckFailedError if `key` does not open it."""
    for number in numbers:
        image = await _open_image(client, batch, key, number)
        if image.fault is not None:
            raise CheckFailedError(f"batch {batch.id.hex()}: {image.fault}")
        if image.data is not None:
            return True
    return False


async def _test_key(
    client: NodeApi, batch: PrivateBatch, network_id: bytes, key: bytes, *, first: int = 0
) -> bool | None:
    """Return whether `key` decrypts any of several images of a batch, or None if the node has no file to test it on.

    The image at the position `first` is tried first, which usually settles it.
    """
    if result := await _decrypts(client, batch.payload.records[first], key):
        return result
    failures = 0
    async with aclosing(_samples(client, batch, network_id)) as samples:
        async for part, numbers in samples:
            outcomes = [await _decrypts(client, part.payload.records[at], key) for at in numbers]
            if any(outcomes):
                return True
            failures += outcomes.count(False)
            if failures >= KEY_TESTS_MAX:
                break
    return False if failures else result


async def _samples(
    client: NodeApi, batch: PrivateBatch, network_id: bytes
) -> AsyncGenerator[tuple[PrivateBatch, list[int]]]:
    """Yield each part of a batch, beginning with `batch`, with the positions of a few images to test a key on."""
    yield batch, (await _remaining_images(client, batch))[:KEY_TESTS_MAX]
    for part_id in await _other_parts(client, batch):
        part = await find_batch(client, part_id, network_id)
        yield part, (await _remaining_images(client, part))[:KEY_TESTS_MAX]


async def _other_parts(client: NodeApi, batch: PrivateBatch) -> list[bytes]:
    parts = await all_parts(client, batch.id) if batch.header.part_count > 1 else ()
    return [part for part in parts if part != batch.id]


async def _decrypts(client: NodeApi, record: Record, key: bytes) -> bool | None:
    """Return whether `key` decrypts an image. A missing, damaged or unencrypted file says nothing, and gives None."""
    from facechain.node.keys.image_encryption import EncryptedFileInvalid, decrypt_image, is_encrypted_image

    data = await client.image_object(record.file_hash)
    if data is None or sha256(data) != record.file_hash or not is_encrypted_image(data):
        return None
    try:
        await asyncio.to_thread(decrypt_image, data, key)
    except EncryptedFileInvalid:
        return False
    return True


async def _remaining_images(client: NodeApi, part: PrivateBatch) -> list[int]:
    """Return the positions of the images that are neither withdrawn nor erased, first those that the node holds."""
    files, held = part.payload.records.file_hashes(), set[int]()
    gone = await removed_files(client, files)
    with suppress(NotFoundError):  # the batch is not in a block yet
        held = {
            image.index async for image in client.batch_images(part.id, record_count=len(files)) if image.held
        }
    return sorted(
        (at for at, digest in enumerate(files) if digest not in gone), key=lambda at: at not in held
    )


async def save_images(
    client: NodeApi,
    subject: Path | bytes,
    opener: DecryptionKey,
    folder: Path,
    *,
    trusted: bytes | None,
    is_whole_batch: bool = False,
) -> SavedImages:
    """Download and decrypt the images of a private batch, and save them in `folder`.

    `subject` is the id of a batch or of one part, which selects all its images, or the hash or path of one image.
    With `is_whole_batch`, the id of a first part means all parts, as it does in a link. The images of several parts
    are numbered consecutively.
    """
    network_id = trusted or (await client.status()).network_id
    choices = await _wanted_images(client, subject, network_id, is_whole_batch=is_whole_batch)
    (named, wanted), key = await _choose_batch(client, choices, opener, network_id)
    saved = SavedImages(batch=named, folder=folder)
    make_folders(folder, mode=0o700)
    first = 0
    for batch, numbers in wanted:
        async for image in open_images(client, batch, key, numbers):
            await _save(replace(image, number=first + image.number), saved)
        absent = {at: batch.payload.records[at - first].file_hash for at in saved.missing if at >= first}
        gone = await removed_files(client, absent.values())
        saved.removed += [at for at, digest in absent.items() if digest in gone]
        saved.missing = [at for at in saved.missing if absent.get(at) not in gone]
        first += len(numbers)
    return saved


async def _wanted_images(
    client: NodeApi, subject: Path | bytes, network_id: bytes, *, is_whole_batch: bool
) -> list[_Selection]:
    """Return the images that `subject` names. For one image, there is a selection for each batch that contains it.

    The node's list of parts is asked last where possible, since a node has none while it builds its index.
    """
    if isinstance(subject, bytes) and not is_whole_batch:
        is_whole_batch = await is_split_version(client, subject)
    ids = await whole_batch_parts(client, subject) if is_whole_batch and isinstance(subject, bytes) else ()
    if isinstance(subject, Path) or not ids:
        try:
            found = await _resolve_subject(client, subject, network_id)
        except NotFoundError:
            if isinstance(subject, Path) or not (ids := await registered_parts(client, subject)):
                raise
        else:
            return [_Selection(batch.id, [(batch, numbers)]) for batch, numbers in found]
    parts = await _find_parts(client, subject, ids, network_id)
    return [_Selection(subject, [(part, range(len(part.payload.records))) for part in parts])]


async def _choose_batch(
    client: NodeApi, choices: Sequence[_Selection], opener: DecryptionKey, network_id: bytes
) -> tuple[_Selection, bytes]:
    """Return the oldest of `choices` that `opener` decrypts, with its content key.

    If there is none, return one for which `opener` has a key, so that saving it reports what is wrong with the files.
    """
    if isinstance(opener, LedgerKey):
        choices = [choice for choice in choices if choice.parts[0][0].author == opener.public] or choices
    errors: list[ClientError] = []
    untested: list[tuple[_Selection, bytes]] = []
    wrong: list[tuple[_Selection, bytes]] = []
    for choice in choices:
        batch, numbers = choice.parts[0]
        try:
            key = await _content_key(client, batch, opener, network_id, first=numbers[0])
        except _NO_KEY as error:
            errors.append(error)
            continue
        if len(choices) == 1:
            return choice, key
        outcome = await _decrypts(client, batch.payload.records[numbers[0]], key)
        if outcome:
            return choice, key
        (untested if outcome is None else wrong).append((choice, key))
    if untested or wrong:
        return (untested or wrong)[0]
    raise _most_telling(errors)


def _most_telling(errors: Sequence[ClientError]) -> ClientError:
    """Choose the error to report. A wrong or expired grant says more than that another batch or part has none."""
    return next(error for kind in _NO_KEY for error in errors if isinstance(error, kind))


async def _save(image: DecryptedImage, saved: SavedImages) -> None:
    if image.fault is not None:
        saved.faults[image.number] = image.fault
    elif image.data is None:
        saved.missing.append(image.number)
    else:
        saved.files.append(await in_thread(_write, saved.folder, image, image.data))


async def _resolve_subject(
    client: NodeApi, subject: Path | bytes, network_id: bytes
) -> list[tuple[PrivateBatch, range]]:
    """Find the private batches that the user may mean, oldest first, each with the positions of the wanted images.

    `subject` is a batch's id, which selects all its images, or the hash or path of one image.
    """
    from facechain.client.auditing.image.image_reading import open_image

    if isinstance(subject, Path):
        with reading_input():
            digest = (await in_thread(open_image, subject)).digest
    else:
        digest = subject
        with suppress(NotFoundError):
            batch = await find_batch(client, digest, network_id)
            return [(batch, range(len(batch.payload.records)))]
    batches = []
    for found in await client.registrations(digest):
        if found.batch is not None and found.record is not None:
            with suppress(UsageError, NotFoundError):  # that batch may be public, or pruned
                batch = await find_batch(client, found.batch, network_id)
                if found.record < len(batch.payload.records):
                    batches.append((batch, range(found.record, found.record + 1)))
    if not batches:
        raise NotFoundError(f"{digest.hex()} is neither a private batch nor an image in one")
    return batches


async def _content_key(
    client: NodeApi, batch: PrivateBatch, opener: DecryptionKey, network_id: bytes, *, first: int
) -> bytes:
    """Return the batch's content key. A viewer's grants are tested, beginning with the image at position `first`."""
    if isinstance(opener, bytes):
        return opener
    if isinstance(opener, LedgerKey):
        return await authors_key(client, batch.id, opener, network_id)
    test = partial(_test_key, client, batch, network_id, first=first)
    try:
        return await granted_key(client, batch.id, opener, network_id, test=test)
    except _NO_KEY as error:
        errors = [error]
    for part in await _other_parts(client, batch):
        try:
            return await granted_key(client, part, opener, network_id, test=test)
        except _NO_KEY as error:
            errors.append(error)
    raise _most_telling(errors)


def _write(folder: Path, image: DecryptedImage, data: bytes) -> str:
    """Write one image with owner-only permissions and return its name. Never overwrite a different file."""
    from facechain.node.keys.owner_only_files import create_private_file

    path = folder / f"{image.number:08d}{image.suffix}"
    try:
        create_private_file(path, data)
    except FileExistsError:
        if path.read_bytes() != data:
            raise UsageError(
                f"{path} already exists with different contents", advice="choose another folder"
            ) from None
    return path.name


async def draft_grant(
    client: NodeApi,
    batch: bytes,
    viewer: bytes,
    *,
    key: bytes | LedgerKey,
    until_height: int | None,
    trusted: bytes | None,
    on_warning: Callable[[str], None] = _log.warning,
) -> ViewGrant:
    """Build the unsigned statement that lets `viewer` decrypt a private batch.

    The statement carries the batch's symmetric key, encrypted for the viewer. `key` is that symmetric key, or
    the author's signing key from which it is derived. The viewer's public encryption key is taken from the
    node, unverified. The grant for a batch of several parts names the first part, and opens all.

    A symmetric key is tested on the batch's images. If the node has none, `on_warning` is told so.
    """
    from facechain.node.keys import view_keys

    encryption_key = await client.encryption_key(viewer)
    if encryption_key is None:
        raise NotFoundError(
            f"key {viewer.hex()} does not have the viewer role",
            advice=Step(
                grant_advice("viewer", viewer),
                ", where HEX is what ",
                Command("facechain view key"),
                " printed for the viewer",
            ),
        )
    network_id = trusted or (await client.status()).network_id
    try:
        await client.statement_bytes(batch)
    except NotFoundError:
        if ids := await registered_parts(client, batch):
            batch = (await _find_parts(client, batch, ids, network_id))[0].id
    if isinstance(key, bytes):
        await _check_content_key(client, batch, key, network_id, on_warning)
    secret = key if isinstance(key, bytes) else await authors_key(client, batch, key, network_id)
    about = view_keys.KeyWrapContext(network_id=network_id, batch=batch, viewer=viewer)
    try:
        wrapped = view_keys.wrap(secret, encryption_key, about)
    except ValueError as error:
        raise CheckFailedError(
            f"viewer {viewer.hex()} has an invalid X25519 encryption key: {error}"
        ) from error
    return ViewGrant(batch=batch, viewer=viewer, wrapped_key=wrapped, until_height=until_height)


async def _check_content_key(
    client: NodeApi, batch_id: bytes, key: bytes, network_id: bytes, on_warning: Callable[[str], None]
) -> None:
    """Raise CheckFailedError if `key` decrypts none of the batch's images that were tried, and warn if none could be."""
    outcome = None
    with suppress(
        NotFoundError, UsageError
    ):  # if there is no such private batch, the chain refuses the grant
        outcome = await _test_key(client, await find_batch(client, batch_id, network_id), network_id, key)
    if outcome is None:
        on_warning(
            f"the content key could not be tested, because the node has no encrypted image of batch {batch_id.hex()}"
        )
    elif not outcome:
        raise CheckFailedError(
            f"the content key does not decrypt the images of batch {batch_id.hex()}, so no grant was signed",
            advice="pass this batch's key, or leave out --content-key if the batch was submitted with --encrypt",
        )
