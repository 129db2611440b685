"""Saves the proofs of old checkpoints in a file, so that a node need not rebuild them after a restart.

Rebuilding them is slow, and impossible once the data is pruned. The file is verified like untrusted input
when it is read, so damage only costs a rebuild.
"""

from contextlib import suppress
from pathlib import Path

from facechain.consensus.audit.checkpoint_chain import (
    MAX_KEYS,
    MAX_LINK_BYTES,
    MAX_LINKS,
    AdministratorSet,
    CheckpointLink,
)
from facechain.consensus.base.encoding import as_array, as_bytes, as_list, pack, unpack
from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.params import Genesis
from facechain.system.files.atomic_write import Durability, write_file

LinkCache = dict[tuple[bytes, AdministratorSet], CheckpointLink]
"""A cache of proofs that administrators signed a block as final (a checkpoint).

The key is the block's hash, and the set of administrators that the signatures are checked against.
"""

_MAX_BYTES = MAX_LINKS * (MAX_LINK_BYTES + MAX_KEYS * HASH_BYTES + 16)


def read_links(path: Path, genesis: Genesis) -> LinkCache:
    """Load the saved proofs of checkpoints, stopping at the first invalid one. A missing file gives none."""
    found: LinkCache = {}
    with suppress(OSError, ConsensusError):
        for item in as_list(unpack(path.read_bytes(), max_bytes=_MAX_BYTES), "links", max_items=MAX_LINKS):
            keys, encoded = as_array(item, "kept link", 2)
            known = AdministratorSet.decode(as_bytes(keys, "administrators"))
            link = CheckpointLink.decode(as_bytes(encoded, "link"))
            link.check(genesis, known.keys, known.quorum)
            found[link.sealed.hash, known] = link
    return found


def write_links(path: Path, links: LinkCache) -> None:
    """Replace the cache file with the checkpoint proofs in `links`. Write errors, such as a full disk, are ignored."""
    items = [[known.encode(), link.encode()] for (_, known), link in links.items()]
    with suppress(OSError):
        write_file(path, pack(items), durability=Durability.NONE)
