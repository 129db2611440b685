"""Derive the randomness of differentially private training from a secret key and the step number.

That randomness picks each step's images and makes its noise. Differential privacy holds only against
attackers who do not know it. So the key comes from the operating system, not from the public seed, and is
never stored in a checkpoint. PyTorch's CPU generator is unsuitable, because its seed has only 32 effective
bits.

A step that is repeated after a crash draws the same numbers, so it costs no further privacy. The key is
deleted when the run ends.
"""

import hashlib
import hmac
import secrets
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import numpy as np
import torch
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import ChaCha20
from numpy.typing import NDArray
from torch import Tensor

from facechain.gan.base.errors import PrivacyError
from facechain.media.dataset.secret_files import SECRET_START
from facechain.system.files.atomic_write import write_file
from facechain.system.files.synced import make_folders

FOLDER = "secret"
KEY_FILE = "noise.key"
SALT_FILE = "dataset.salt"
KEY_BYTES = 32
SUMMED = 4
"""Each privacy noise value is the scaled sum of this many Gaussian samples.

A single floating-point sample would leave gaps in the possible values that an attacker can exploit (arXiv
2107.10138).
"""
UNIT_BITS = 53
_NONCE = bytes(16)
_ZEROS = memoryview(bytes(2**20))
"""Encrypting zeros gives the cipher's stream. One block that is used again and again stays in the processor's cache."""
_COMMITMENT = b"facechain/dataset-commitment/v1"


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class Secret:
    """The key from which differentially private training derives each step's sample and noise."""

    key: bytes

    def words(self, purpose: str, step: int, count: int) -> NDArray[np.uint64]:
        """Return `count` pseudorandom 64-bit integers, determined by this secret key, `purpose` and `step`."""
        words = np.empty(count, np.uint64)
        self.fill(purpose, step, words)
        return words

    def fill(self, purpose: str, step: int, words: NDArray[np.uint64]) -> None:
        """Overwrite an array of 64-bit integers with the values that `words` returns. Other threads run meanwhile."""
        derived = hmac.digest(self.key, f"facechain/private/{purpose}/{step}".encode(), "sha256")
        stream, target = Cipher(ChaCha20(derived, _NONCE), mode=None).encryptor(), words.data.cast("B")
        for start in range(0, len(target), len(_ZEROS)):
            stream.update_into(_ZEROS[: len(target) - start], target[start:])

    def sample(self, step: int, *, records: int, rate: float) -> NDArray[np.int64]:
        """Draw the Poisson sample of one DP-SGD step: each index below `records` is included with probability `rate`."""
        threshold = np.uint64(min(int(rate * 2.0**64), 2**64 - 1))
        return np.flatnonzero(self.words("sample", step, records) < threshold)

    def noise(self, step: int, count: int) -> Tensor:
        """Return the privacy noise for training step number `step`: `count` standard normal values in float64."""
        words = self.words("noise", step, noise_words(count))
        return normal_values(torch.from_numpy(words.view(np.int64)), count)

    @property
    def fingerprint(self) -> str:
        """A hash in hex that identifies this secret noise key without revealing it."""
        return hmac.digest(self.key, b"facechain/private/fingerprint", "sha256").hex()


def noise_words(count: int) -> int:
    """Return the number of random 64-bit words that `count` values of noise need."""
    return 2 * SUMMED * -(-count // 2)


def normal_values(words: Tensor, count: int) -> Tensor:
    """Turn random int64 `words` into `count` standard normal values in float64, on the device of the words.

    This is the Box-Muller transform of each word's highest `UNIT_BITS` bits.
    """
    highest = (words >> (64 - UNIT_BITS)).bitwise_and_(2**UNIT_BITS - 1)  # the shift copies the sign bit
    radius, angle = highest.double().add_(0.5).mul_(2.0**-UNIT_BITS).view(2, SUMMED, -1)
    radius = radius.log_().mul_(-2.0).sqrt_()
    angle = angle.mul_(2.0 * torch.pi)
    both = torch.cat([angle.cos().mul_(radius).sum(0), angle.sin_().mul_(radius).sum(0)])
    values: Tensor = both[:count] / SUMMED**0.5
    return values


def require_secret(secret: Secret | None) -> Secret:
    """Return `secret`, the key from which a differentially private run derives its noise, if it is not None.

    Raises:
        PrivacyError: it is None, because the key file is missing.
    """
    if secret is None:
        raise PrivacyError(
            "this run's secret key, secret/noise.key, is missing from the run folder",
            advice="start a new run, because repeating the steps since the checkpoint would spend the "
            "privacy budget twice",
        )
    return secret


@dataclass(frozen=True, slots=True, kw_only=True)
class SecretFolder:
    """The subfolder `secret` of a differentially private training run. No command copies or submits it.

    It holds the key from which the privacy noise is derived, and the salt that hides the data set's hash.
    """

    path: Path

    @classmethod
    def of(cls, run: Path) -> Self:
        """Return the folder that holds the noise key and salt of the training run in `run`. It need not exist."""
        return cls(path=run / FOLDER)

    def create(self) -> Secret:
        """Create and save a run's secrets: the key for its privacy noise, and the salt that hides its data set's hash.

        Only their owner can read the files. Returns the key.
        """
        make_folders(self.path, mode=0o700)
        for name in (SALT_FILE, KEY_FILE):
            write_file(self.path / name, SECRET_START + secrets.token_bytes(KEY_BYTES), mode=0o600)
        return Secret(key=(self.path / KEY_FILE).read_bytes())

    def read(self) -> Secret | None:
        """Return the key from which the run's privacy noise is derived.

        Return None if the key file is missing, as it is once the run has ended.
        """
        path = self.path / KEY_FILE
        return Secret(key=path.read_bytes()) if path.exists() else None

    def commit(self, digest: str) -> bytes:
        """Hash a private data set's digest with a secret salt, giving an identifier that is safe to publish.

        With the plain digest, an attacker who has all images but one could confirm a guess of the last.
        """
        salt = (self.path / SALT_FILE).read_bytes()
        return hashlib.sha256(_COMMITMENT + salt + bytes.fromhex(digest)).digest()

    def end(self) -> None:
        """Delete the key at the end of the run, because anyone who has it could subtract the noise."""
        (self.path / KEY_FILE).unlink(missing_ok=True)
