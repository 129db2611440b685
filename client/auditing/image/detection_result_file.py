"""Checks a saved result of a node's detector for AI-generated images, without contacting a node.

The node signed the result. The checks cover that signature, the signer, and the image file that the result is
about.
"""

import hashlib
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.errors import ExitCode, UsageError
from facechain.system.files.bounded_read import read_bounded

if TYPE_CHECKING:
    from facechain.media.verdict.signed_result import SignedResult


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckedResult:
    """The outcome of checking a file in which a node signed its answer to whether an image is AI-generated."""

    signed: SignedResult | None
    """The parsed detection result from the checked file; None unless its signature is valid."""
    problem: str = ""
    """Why the checked file is invalid, or is about another image; empty if neither is the case."""
    distrust: str | None = None
    """Why the signer is not trusted; None if the signer is trusted or the signature is not valid."""
    is_of_image: bool | None = None
    """Whether the result is about the given image file; None if no image was compared."""

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of `facechain verify` for this result file.

        It says whether the file is valid and its signer is trusted, not whether the image is AI-generated.
        """
        return ExitCode.FAILED if self.problem else ExitCode.UNVOUCHED if self.distrust else ExitCode.OK


def is_result_file(path: Path) -> bool:
    """Return whether a file starts like a JSON object, in any Unicode encoding. Images and proof files do not."""
    if not path.is_file():  # reading from a pipe would use up its start
        return False
    with path.open("rb") as file:
        return file.read(64).lstrip(b"\xef\xbb\xbf\xff\xfe\x00 \t\r\n").startswith(b"{")


def check_result_file(
    path: Path, image: Path | None = None, *, node_keys: Collection[bytes] = (), roots: bytes = b""
) -> CheckedResult:
    """Check a file in which a node signed its answer to whether an image is AI-generated.

    If `image` is given, the answer must be about exactly that file. The signer is trusted if it is one of
    `node_keys`, or has a certificate under one of the PEM `roots`.
    """
    from facechain.media.verdict.signed_result import (
        FILE_BYTES_MAX,
        InvalidResultError,
        looks_like_result,
        verify_result,
    )

    with path.open("rb") as file:
        data = read_bounded(file, FILE_BYTES_MAX)
    if len(data) > FILE_BYTES_MAX:
        raise UsageError(
            f"{path} is too large to be a signed detection result: the limit is {FILE_BYTES_MAX:,} bytes"
        )
    if not looks_like_result(data):
        raise UsageError(
            f"{path} is not a signed detection result or a proof file",
            advice="download a signed result from a node's /detect page, or save the response to POST /v1/detect",
        )
    try:
        signed = verify_result(data)
    except InvalidResultError as error:
        return CheckedResult(signed=None, problem=f"{path}: {error.message}")
    is_of_image, problem = None, ""
    if image is not None:
        with image.open("rb") as file:
            is_of_image = hashlib.file_digest(file, "sha256").digest() == signed.file_hash
        if not is_of_image:
            problem = (
                f"{path} is about another file than {image}; even saving an image again changes its SHA-256"
            )
    distrust = signed.distrust(node_keys=node_keys, roots=roots)
    return CheckedResult(signed=signed, problem=problem, distrust=distrust, is_of_image=is_of_image)
