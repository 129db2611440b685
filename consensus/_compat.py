"""Keeps definitions from earlier releases that facechain itself no longer uses.

Programs can still import them by their old paths, which are listed in `facechain.moves`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.revocation import Cause

if TYPE_CHECKING:
    from facechain.consensus.audit.combine_registrations import (
        AuthoredRegistration,
        Result,
    )

SUFFIX: Final = ".fcproof"
IMAGE_WITHDRAWAL_CAUSES: Final = frozenset({Cause.IMAGE_WITHDRAWN, Cause.BATCH_WITHDRAWN})
"""Causes that mean the image itself was withdrawn, as opposed to its model or training data."""


def common_result(registrations: Sequence[AuthoredRegistration]) -> Result:
    """Return the overall result for an image's registrations on a trusted chain, given oldest first."""
    from facechain.consensus.audit.combine_registrations import deciding_registration, result_of

    return result_of(deciding_registration(registrations).reasons)
