"""Creates, loads and checks the node's main API token, which is required for writes and optionally for reads.

A token is 32 random bytes in hex. Tokens are compared in constant time.
"""

import base64
import contextlib
import hmac
import secrets
from pathlib import Path
from typing import Final

from facechain.consensus.base.exit_codes import CodedError
from facechain.node.keys.owner_only_files import create_private_file, read_private_file
from facechain.system.files.synced import make_folders

TOKEN_BYTES: Final = 32
TOKEN_CHARACTERS_MIN: Final = 32
TOKEN_FILE_BYTES_MAX: Final = 1024


class TokenFileError(CodedError):
    """A token file is malformed, or a token name is invalid."""

    code = "api-token"


def load_or_create_token(path: Path) -> str:
    """Return the token stored in `path`, first creating the file with mode 0600 if it does not exist.

    Raises:
        TokenFileError: the token is too short, too long, or not ASCII.
        UnsafePermissions: other users can read the file.
        OSError: the file cannot be read or created.
    """
    if not path.exists():
        make_folders(path.parent)
        with contextlib.suppress(FileExistsError):  # another process created it first; use that token
            create_private_file(path, secrets.token_hex(TOKEN_BYTES).encode() + b"\n")
    content = read_private_file(path, max_bytes=TOKEN_FILE_BYTES_MAX)
    token = content.strip()
    if len(content) > TOKEN_FILE_BYTES_MAX or len(token) < TOKEN_CHARACTERS_MIN or not token.isascii():
        raise TokenFileError(
            f"the token in {path} must have at least {TOKEN_CHARACTERS_MIN} ASCII characters, but has "
            f"{len(token)}",
            advice="remove the file, and the node will create a new token when it next starts",
        )
    return token.decode("ascii")


def carries_token(authorization: str, token: str) -> bool:
    """Return whether the HTTP Authorization header `authorization` contains the secret `token`.

    The secret may be sent as a Bearer token or, as browsers do, as the password of Basic authentication.
    """
    given = given_token(authorization)
    return given is not None and hmac.compare_digest(given, token.encode())


def given_token(authorization: str) -> bytes | None:
    """Return the Bearer token or Basic password in an Authorization header, or None if it has neither."""
    scheme, _, value = authorization.partition(" ")
    given = value.strip()
    if scheme.lower() == "basic":
        try:
            given = base64.b64decode(given, validate=True).decode().partition(":")[2]
        except ValueError:
            return None
    elif scheme.lower() != "bearer":
        return None
    return given.encode("utf-8", "surrogateescape")
