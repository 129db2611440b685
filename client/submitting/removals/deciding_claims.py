"""Finds the registrations that must be withdrawn for an audit to call an image withdrawn, and who may withdraw them.

The rule is that of audits (`combine_registrations.oldest_undisputed`). The node's answers are not verified.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import NotFoundError, RefusedError
from facechain.client.submitting.batch_parts import registered_records
from facechain.client.submitting.key_rotation_lookup import predecessors
from facechain.consensus.audit.combine_registrations import Result, oldest_undisputed
from facechain.consensus.base.errors import DecodeError

from .withdrawal_targets import RegistrationRecord, WithdrawalTarget, claims_of

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

AUDITED_MAX: Final = 16
"""How many of an image's registrations an audit considers, oldest first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageClaims:
    """The registrations of an image that a user has named."""

    claims: Sequence[RegistrationRecord]
    deciding: RegistrationRecord
    """The one that decides an audit of the image."""
    of_file: RegistrationRecord | None
    """The one that decides among those of exactly this file, as in an audit of the file's hash."""
    is_certain: bool = True
    """False if only an unrelated key's claim says that the named file has the pixels of `deciding`."""

    def to_withdraw(self, key: bytes, *, is_admin: bool) -> list[RegistrationRecord]:
        """Return the registrations that `key` should withdraw. If it may not withdraw `deciding`, those are its own."""
        wanted = dict.fromkeys(filter(None, (self.deciding if self.is_certain else None, self.of_file)))
        allowed = [item for item in wanted if is_admin or item.author == key]
        return allowed or [item for item in self.claims if item.author == key][:1]

    def stays_valid(self, withdrawn: Sequence[RegistrationRecord]) -> bool:
        """Return whether an audit would not call the image withdrawn after these withdrawals."""
        return not self.deciding.is_withdrawn and self.deciding not in withdrawn


async def image_claims(client: NodeApi, target: WithdrawalTarget, key: bytes = b"") -> ImageClaims | None:
    """Look up the image that the owner of `key` has named. Return None for a statement's id or an unknown hash.

    Raises the errors of `claims_of`.
    """
    claims = await claims_of(client, target)
    of_pixels = [item for item in claims if item.pixel_hash == (target.pixel_hash or target.digest)]
    of_file = [item for item in claims if item.file_hash == target.digest]
    if not of_pixels and not of_file:
        return None
    if target.is_file:
        deciding = _deciding(of_pixels or of_file)
        same = [item for item in of_file if item.pixel_hash == deciding.pixel_hash]
        # A record that pairs this file with other pixels may decide about another image.
        own = _deciding(same) if same else None
        return ImageClaims(claims=claims, deciding=deciding, of_file=own)
    # Any key can register a file's hash as a pixel hash, or the other way round.
    meant = next((item for item in claims if item.author == key), claims[0])
    if meant in of_pixels:
        return ImageClaims(claims=of_pixels, deciding=_deciding(of_pixels), of_file=None)
    return await _by_file_hash(client, of_file)


async def _by_file_hash(client: NodeApi, of_file: Sequence[RegistrationRecord]) -> ImageClaims:
    """Look up a file that is not at hand, through the pixel hash in its first registration."""
    first = of_file[0]
    named = WithdrawalTarget(digest=first.file_hash, pixel_hash=first.pixel_hash, is_file=True)
    deciding = _deciding(
        [item for item in await claims_of(client, named) if item.pixel_hash == first.pixel_hash]
    )
    is_certain = deciding in of_file or deciding.author == first.author
    is_certain = is_certain or deciding.author in await predecessors(client, first.author)
    return ImageClaims(claims=of_file, deciding=deciding, of_file=_deciding(of_file), is_certain=is_certain)


def _deciding(claims: Sequence[RegistrationRecord]) -> RegistrationRecord:
    return oldest_undisputed(claims[:AUDITED_MAX], lambda item: item.is_disputed)


async def valid_elsewhere(
    client: NodeApi, parts: Sequence[bytes], record: int | None, on_warning: Callable[[str], object]
) -> dict[bytes, bytes]:
    """Map the pixel hash of each image that outlasts the withdrawal of `parts` to the batch that decides for it.

    If the node cannot tell, for example because it has pruned a part, that is reported through `on_warning`.
    """
    found, unknown = {}, None
    for part in parts:
        try:
            if not (hashes := list((await registered_records(client, part)).pixel_hashes())):
                continue
            images = await client.find(hashes if record is None else hashes[record : record + 1])
        except (NotFoundError, RefusedError, DecodeError) as error:
            unknown = error
            continue
        is_later_copy = record is not None and hashes[record] in hashes[:record]
        for image in images:
            if image.result == Result.WITHDRAWN or image.deciding_batch is None:
                continue
            if is_later_copy or image.deciding_batch not in parts:
                found[image.hash] = image.deciding_batch
    if unknown is not None:
        on_warning(f"cannot tell whether any images remain valid through older batches: {unknown}")
    return found
