"""Defines the interface through which the API marks an uploaded image as AI-generated and registers it.

`cli.operate.upload_registration` implements the interface.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from facechain.consensus.base.signing import LedgerKey
    from facechain.media.marks.generator_model import Model
    from facechain.media.marks.marker import MarkOptions
    from facechain.node.image_store.storage.comparison_thumbnails import References


@dataclass(frozen=True, slots=True, kw_only=True)
class RegistrationCredentials:
    """The credentials with which the node registers an image on behalf of an API client.

    `key` is the signing key that belongs to the client's token. `api` and `token` let the node submit the
    registration to its own HTTP API.
    """

    key: LedgerKey
    api: str
    token: str
    """The node's main API token (not the client's), with which the node submits the registration to its own API."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkChoices:
    """The options that a client chose for having an image marked as AI-generated, through `POST /v1/marked-images`."""

    model: Model
    publish: bool
    perceptual_hash: bool
    watermark: bool
    options: MarkOptions
    idempotency_key: str | None = None
    disclose: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkingStatus:
    """The metrics of the service that marks images as AI-generated: its backlog and its certificates' expiry."""

    backlog: int | None = 0
    """The number of marked images whose registration is not confirmed yet; None if their queue cannot be read."""
    backlog_age_seconds: float | None = 0.0
    certificate_expiry: float | None = None
    """The Unix time at which the signing certificate expires, or None if the node has none."""
    detector_certificate_expiry: float | None = None
    """The Unix time at which the certificate that signs detection results expires, or None if there is none."""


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
        """Warnings for the client about what marking could not carry over from the original file, one sentence each."""


class MarkingPort(Protocol):
    """The service that marks uploaded images as AI-generated and then registers them in the background.

    Its methods raise `ApiProblem` on failure.
    """

    async def mark(
        self, content: bytes, choices: MarkChoices, sender: RegistrationCredentials
    ) -> MarkedUpload:
        """Mark an image, and return the result once its registration is queued on disk."""

    async def receipt(
        self, file_hash: bytes, sender: RegistrationCredentials, *, wait: int
    ) -> dict[str, Any]:
        """Return, as JSON, how far the registration of a marked image file has got.

        The call first waits, for a limited time, until the registration has `wait` confirmations.
        """

    async def resume(self, api: str, token: str, references: References | None) -> None:
        """Start to submit the image registrations that were still queued when the node last stopped.

        `api` and `token` give access to the node's own HTTP API. `references` stores the small copies of
        images with which the node later recognises edited versions.
        """

    async def status(self) -> MarkingStatus:
        """Return how many marked images await registration and since when, and when the certificates expire."""

    async def close(self) -> None:
        """Submit the registrations that are still queued, and discard the clients' signing keys.

        Call this while the node's HTTP API is still running, because the registrations are submitted through
        it.
        """
