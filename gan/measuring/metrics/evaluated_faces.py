"""Chooses the name by which an evaluation refers to its real faces, and recognises them under an earlier name.

An evaluation is registered with the generator's next batch. The plain digest of the faces would let anyone who has all
of them but one confirm a guess of the last, so it is written only if the generator's data set stage already shows it.
All other faces are named by a salted commitment. docs/formats.md lists the possible names.
"""

import hmac
import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache, partial
from typing import Final, Self

from facechain.consensus.audit.privacy_claims import DATA_DIGEST, WITHHELD
from facechain.gan.real_faces.datasets import FaceSet
from facechain.gan.training.training_data import SALTED, TrainingData

SALT_ID: Final = "data_salt_id"
"""The field of `evaluation.json` that tells one author's salt from another's, without revealing it."""
_SALT_ID_BYTES: Final = 8
_PURPOSE: Final = b"facechain/evaluated-faces/v1/"


@cache
def secret_of_this_process() -> bytes:
    """Return a random secret that is never saved, for programs that keep none of their own."""
    return secrets.token_bytes()


def _salted_by_author(digest: str, open_secret: Callable[[], bytes]) -> tuple[str, str]:
    """Return a commitment to `digest` with the author's salt, and the id of that salt."""
    salt = hmac.digest(open_secret(), _PURPOSE + b"salt", "sha256")
    salt_id = hmac.digest(salt, _PURPOSE + b"id", "sha256")[:_SALT_ID_BYTES]
    return SALTED + hmac.digest(salt, digest.encode(), "sha256").hex(), salt_id.hex()


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class EvaluatedFaces:
    """The names of the real faces of one evaluation. Only `public_name` and `salt_id` may be saved."""

    public_name: str = WITHHELD
    salt_id: str | None = None
    """Identifies the author's salt, if `public_name` was made with it."""
    other_names: frozenset[str] = frozenset()
    """The other names that an earlier evaluation may have given to the same faces."""
    unverifiable_name: str | None = None
    """A private run's commitment, if the files that would show whether it stands for these faces are missing."""
    salted_by_author: Callable[[], tuple[str, str]] | None = None
    """Returns the name that the author's salt gives to these faces, and the id of that salt."""

    @classmethod
    def of(cls, faces: FaceSet, data: TrainingData, open_secret: Callable[[], bytes]) -> Self:
        """Name `faces` for a generator that was trained on `data`.

        `open_secret` returns the author's secret. It is called only if a name has to be made or checked with it.
        """
        known = frozenset(filter(None, (faces.digest, faces.former_digest, data.salted_digest(faces))))
        salted_by_author = cache(partial(_salted_by_author, faces.digest, open_secret))
        if (name := data.public_digest(faces)) != WITHHELD:
            return cls(public_name=name, other_names=known, salted_by_author=salted_by_author)
        name, salt_id = salted_by_author()
        return cls(
            public_name=name,
            salt_id=salt_id,
            other_names=known,
            unverifiable_name=None if data.is_other(faces) else data.commitment,
            salted_by_author=salted_by_author,
        )

    @classmethod
    def salted(cls, faces: FaceSet, open_secret: Callable[[], bytes]) -> Self:
        """Name `faces` with the author's salt, for images whose generator is not known."""
        name, salt_id = _salted_by_author(faces.digest, open_secret)
        return cls(public_name=name, salt_id=salt_id)

    def are_those_of(self, earlier: Mapping[str, object]) -> bool | None:
        """Return whether an earlier `evaluation.json` was measured on these faces, or None if that cannot be told."""
        name = str(earlier.get(DATA_DIGEST))
        if name in {WITHHELD, self.unverifiable_name}:
            return None
        if name == self.public_name or name in self.other_names:
            return True
        if SALT_ID not in earlier:
            return False
        if self.salted_by_author is None:
            return None
        salted, salt_id = self.salted_by_author()
        return name == salted if earlier[SALT_ID] == salt_id else None
