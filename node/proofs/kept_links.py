"""Old links, kept in a file: the way back to their blocks is long, and what leads there may be pruned meanwhile.

Owns the file. What is read from it is checked like links from a stranger, so damage costs only the work again.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from ...consensus.audit.checkpoint_chain import MAX_KEYS, MAX_LINK_BYTES, MAX_LINKS, Board, Link
from ...consensus.base.encoding import as_array, as_bytes, as_list, pack, unpack
from ...consensus.base.errors import ConsensusError
from ...consensus.base.hashing import HASH_BYTES
from ...consensus.params import Genesis
from ...media.files.writing import Durability, write_file

Kept = dict[tuple[bytes, Board], Link]
"""By the block's hash and the administrators whose votes count."""

_MAX_BYTES = MAX_LINKS * (MAX_LINK_BYTES + MAX_KEYS * HASH_BYTES + 16)


def read_links(path: Path, genesis: Genesis) -> Kept:
    """Return the links in a file that hold; none when it is missing or damaged."""
    found: Kept = {}
    try:
        for item in as_list(unpack(path.read_bytes(), max_bytes=_MAX_BYTES), "links", max_items=MAX_LINKS):
            keys, encoded = as_array(item, "kept link", 2)
            known = Board.decode(as_bytes(keys, "administrators"))
            link = Link.decode(as_bytes(encoded, "link"))
            link.check(genesis, known.keys, known.quorum)
            found[link.sealed.hash, known] = link
    except (OSError, ConsensusError):
        return found
    return found


def write_links(path: Path, links: Kept) -> None:
    """Keep links, in place of what was there. A disk that is full keeps none."""
    items = [[known.encode(), link.encode()] for (_, known), link in links.items()]
    with suppress(OSError):
        write_file(path, pack(items), durability=Durability.NONE)
