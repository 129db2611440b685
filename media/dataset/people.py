"""Gives the people in a data set ids that stay unique when batches are joined."""

import json
from typing import Final

from facechain.consensus.base.hashing import tagged_hash
from facechain.media.portraits.labels import requested_columns
from facechain.media.portraits.options import PERSON_ATTRIBUTES, PortraitOptions

PERSON: Final = "person"
PERSON_ID: Final = "person_id"
PERSON_HEADINGS: Final = (
    PERSON,
    "identity",
    PERSON_ID,
    "subject",
    "identity_id",
    "subject_id",
    "person_name",
)
"""The headings of the columns that may say who is in an image, in order of preference."""
ID_BYTES: Final = 12


def portrait_columns(seed: bytes, index: int, options: PortraitOptions, generator: str) -> dict[str, object]:
    """Return a portrait's labels. `generator` is the hash of the generator's file, in hex.

    The id depends on all that determines the person and on nothing else, so a batch that adds images of the same
    person gives the same id. Audits derive it again, so it must never change.
    """
    columns = requested_columns(seed, index, options)
    person = (columns[name] for name in (PERSON, *PERSON_ATTRIBUTES))
    return {**columns, PERSON_ID: person_id(seed, generator, options.details()["sampling"], *person)}


def person_id(origin: bytes, *facts: object) -> str:
    """Return the id of the person whom `facts` single out among those of `origin`. It reveals neither."""
    return tagged_hash("facechain/person/v1", origin, json.dumps(facts).encode())[:ID_BYTES].hex()
