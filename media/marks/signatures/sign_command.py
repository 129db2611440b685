"""Runs a signing command: a program that signs with a key which facechain cannot read, such as one in an HSM.

The program reads the bytes to sign from standard input, and writes the binary signature to standard output.
"""

import subprocess
from collections.abc import Sequence
from typing import Final

from facechain.consensus.base.exit_codes import GOT_CHARACTERS_MAX
from facechain.media.errors import SigningError
from facechain.system.command_lines import split_words

COMMAND_SECONDS: Final = 60.0


class SignCommandFailedError(SigningError):
    """A signing command ran, but ended with an error."""


def split_command(command: Sequence[str]) -> tuple[str, ...]:
    """Return a signing command as a program and its arguments. A single string is split as a shell would split it.

    Raises:
        SigningError: the string has an unclosed quote.
    """
    try:
        return tuple(split_words(command) if isinstance(command, str) else command)
    except ValueError as error:
        raise SigningError(
            f"cannot split the signing command into arguments: {error}", advice="check its quotes"
        ) from error


def run_sign_command(command: Sequence[str], data: bytes) -> bytes:
    """Pass `data` to a signing command, and return its output. The caller must verify that signature.

    Errors name only the program, because its arguments may contain a PIN.

    Raises:
        SigningError: the command cannot be started, fails or does not finish in time.
    """
    if not command:
        raise SigningError("cannot run the signing command: it is empty")
    name = command[0]
    try:
        done = subprocess.run(command, input=data, capture_output=True, check=False, timeout=COMMAND_SECONDS)
    except OSError as error:
        raise SigningError(f"cannot run the signing command: {error}") from error
    except subprocess.TimeoutExpired:
        raise SigningError(
            f"the signing command {name} did not finish within {COMMAND_SECONDS:g} s"
        ) from None
    if done.returncode:
        stderr = done.stderr.decode(errors="replace").strip()[:GOT_CHARACTERS_MAX] or "no message"
        raise SignCommandFailedError(
            f"the signing command {name} failed with exit code {done.returncode}: {stderr}"
        )
    return done.stdout
