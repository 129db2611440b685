"""Defines the errors with which the client refuses a batch."""

from facechain.client.base.errors import RefusedError
from facechain.media.disclosure import PrivacyRefusedError


class DisclosureRefusedError(RefusedError, PrivacyRefusedError):
    """A batch would make something private public, and its author has not asked for that."""

    code: str = "disclosure-refused"
    saved_as: str | None = None
    """The name of the refused draft, if it waits in the outbox."""


class PixelsErasedError(DisclosureRefusedError):
    """A batch has new files with the pixels of erased ones. Once it is signed, no key could publish those files."""

    code: str = "pixels-erased"


class NotConfirmedError(RefusedError):
    """A batch looks like a mistake, and nobody could be asked about it."""

    code: str = "not-confirmed"
