"""What the API needs to mark images. Whoever starts a node hands it an implementation (`node.registrar`)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from ....consensus.base.signing import LedgerKey
    from ....media.marks.marker import MarkOptions
    from ....media.marks.model import Model


@dataclass(frozen=True, slots=True, kw_only=True)
class Sender:
    """The key of a request's token, and how to submit its statements to this node."""

    key: LedgerKey
    api: str
    token: str
    """The node's own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkChoices:
    """The parameters of one request."""

    model: Model
    publish: bool
    perceptual_hash: bool
    watermark: bool
    options: MarkOptions


class MarkedFile(Protocol):
    """A marked image whose registration is on disk."""

    @property
    def data(self) -> bytes:
        """The file."""

    @property
    def media_type(self) -> str:
        """The media type of the file."""

    @property
    def pixel_hash(self) -> bytes:
        """The hash of its pixels."""

    @property
    def file_hash(self) -> bytes:
        """The SHA-256 of the file."""

    @property
    def notes(self) -> tuple[str, ...]:
        """A sentence for each thing that could not be kept."""


class MarkingPort(Protocol):
    """Marks images and registers them in the background. Failures are raised as ApiProblem."""

    async def mark(self, content: bytes, choices: MarkChoices, sender: Sender) -> MarkedFile:
        """Return the marked file once its registration is on disk."""

    async def receipt(self, file_hash: bytes, sender: Sender, *, wait: int) -> dict[str, Any]:
        """Return a file's receipt as JSON, once it has `wait` confirmations or the time to wait is over."""

    async def close(self) -> None:
        """Submit what is waiting and forget the keys. The API must still be listening."""
