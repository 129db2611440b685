"""Defines the interface through which the API marks and registers images. `node.upload_registration` implements it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from ....consensus.base.signing import LedgerKey
    from ....media.marks.generator_model import Model
    from ....media.marks.marker import MarkOptions


@dataclass(frozen=True, slots=True, kw_only=True)
class Sender:
    """The signing key attached to a request's token, and the URL and token for submitting to this node."""

    key: LedgerKey
    api: str
    token: str
    """The node's own API token, not the one in the request."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkChoices:
    """The options of one `POST /v1/marked-images` request."""

    model: Model
    publish: bool
    perceptual_hash: bool
    watermark: bool
    options: MarkOptions


class MarkedUpload(Protocol):
    """An image that has been marked as AI-generated, and whose registration is queued on disk."""

    @property
    def data(self) -> bytes:
        """The bytes of the marked image file."""

    @property
    def media_type(self) -> str:
        """The media type of the marked image file, such as `image/png`."""

    @property
    def pixel_hash(self) -> bytes:
        """The SHA-256 of the marked image's size and pixels."""

    @property
    def file_hash(self) -> bytes:
        """The SHA-256 of the marked image file."""

    @property
    def notes(self) -> tuple[str, ...]:
        """Warnings for the caller: one sentence for each thing in the original file that was lost in marking it."""


class MarkingPort(Protocol):
    """Marks images and registers them in the background. Failures are raised as `ApiProblem`."""

    async def mark(self, content: bytes, choices: MarkChoices, sender: Sender) -> MarkedUpload:
        """Mark an image, and return the result once its registration is queued on disk."""

    async def receipt(self, file_hash: bytes, sender: Sender, *, wait: int) -> dict[str, Any]:
        """Return a marked file's receipt as JSON, after waiting a limited time for `wait` confirmations."""

    async def close(self) -> None:
        """Submit the queued registrations and discard the signing keys. The API must still be listening."""
