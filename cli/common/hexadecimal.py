"""Parses 32-byte hashes, ids and keys that are given in hexadecimal on the command line."""

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.cli.errors import UsageError
from facechain.client.base.hash_parsing import HASH_DIGITS, hash_fault, hash_unless_file, parse_hash

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir


def read_hash(what: str, text: str) -> bytes:
    """Parse 64 hex digits. If `text` is anything else, raise a UsageError that names the argument `what`."""
    digest = parse_hash(text)
    if digest is None:
        raise UsageError(f"{what} must be {HASH_DIGITS} hex digits, not {text[:80]!r}: {hash_fault(text)}")
    return digest


def batch_id_of(text: str, api: str, data_dir: DataDir) -> str:
    """Return the batch's id in hex if `text` is a link, and otherwise `text`. The node must be on the link's network."""
    from facechain.client.base.api_tokens import ask_node
    from facechain.client.base.links import linked_batch_id, read_link
    from facechain.media.dataset.link import is_web_address

    if not is_web_address(text):
        return text
    return ask_node(api, data_dir, partial(linked_batch_id, link=read_link(text))).hex()


def hash_or_file(text: str) -> bytes | Path:
    """Parse an argument that is an existing file or a hash of 64 hex digits. Raises UsageError if it is neither."""
    digest = hash_unless_file(text)
    if digest is None and not Path(text).is_file():
        raise UsageError(
            f"{text!r} is neither an existing file nor a hash of 64 hex digits",
            advice="check the path or the hash",
        )
    return digest or Path(text)
