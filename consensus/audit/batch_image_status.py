"""Decides whether an image of a batch is withdrawn. Audits, `fetch`, the API and the explorer all use this rule.

The same pixels can be in several batches, and their oldest registration decides whether they are withdrawn
(`combine_registrations.deciding_registration`). Pixels that are withdrawn in this way are withdrawn in every batch.
The author of a later batch can withdraw the image too, but only from that batch.
"""

from collections.abc import Sequence

from .combine_registrations import Result, result_of
from .revocation import Reason


def status_in_batch(own: Sequence[Reason], deciding: Sequence[Reason]) -> Result:
    """Return whether an image of a batch is verified, withdrawn or disputed. The caller must trust the chain.

    Args:
        own: the problems of the batch's own record of the image, with those of the batch and its stages.
        deciding: the problems of the registration that decides for the image's pixels, which may be the same.
    """
    return Result.WITHDRAWN if result_of(deciding) is Result.WITHDRAWN else result_of(own)
