"""The options, labels and codes of portraits. They are defined in `media.portraits`, because auditors need them too."""

from facechain.media.portraits.codes import portrait_codes
from facechain.media.portraits.labels import GLASSES_ONE_IN, INFANTS, PortraitRequest, portrait_request
from facechain.media.portraits.options import MAX_PER_PERSON, SAMPLING, PortraitOptions

__all__ = [
    "GLASSES_ONE_IN",
    "INFANTS",
    "MAX_PER_PERSON",
    "SAMPLING",
    "PortraitOptions",
    "PortraitRequest",
    "portrait_codes",
    "portrait_request",
]
