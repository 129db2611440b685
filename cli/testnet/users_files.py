"""Moves the keys, seeds and certificates that the user has made out of a test network, before that is deleted.

They end up there whenever a command runs in a shell that still has the network's `export` line.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain, count
from pathlib import Path

from facechain.consensus.base.exit_codes import ReportedError
from facechain.system.data_dir import CHAIN_FILE, PRIVATE_MODE, DataDir

from .create import CERTIFICATE_NAME
from .state_file import NetworkRecord


def move_out_users_files(record: NetworkRecord) -> Path | None:
    """Move the user's files to a new folder, and return it. Return None if there are no such files.

    The wallet's files keep their places, so the folder can serve as a data directory.
    """
    places = {record.wallet.root: Path(), record.producer_dir.root: Path(record.producer_dir.root.name)}
    places |= {record.data_dir(name).root: Path(name) for name in record.nodes}
    founders = _keys_in_genesis(record)
    moves = {
        path: place / path.relative_to(root)
        for root, place in places.items()
        for path in _users_files(DataDir(root=root), founders, is_producers=root == record.producer_dir.root)
    }
    if not moves:
        return None
    folder = _new_folder(record.root)
    for path, name in moves.items():
        for parent in reversed(name.parents):
            (folder / parent).mkdir(mode=PRIVATE_MODE, exist_ok=True)
        shutil.move(path, folder / name)
    return folder


def _new_folder(root: Path) -> Path:
    """Return an unused path beside the network's folder, or inside it if the user may not write there."""
    parent = root.parent if os.access(root.parent, os.W_OK) else root
    endings = chain([""], (f"-{number}" for number in count(2)))
    return next(
        path for ending in endings if not os.path.lexists(path := parent / f"{root.name}-kept{ending}")
    )


def _keys_in_genesis(record: NetworkRecord) -> set[bytes]:
    """Return the public keys that were made with the network, or none if its genesis cannot be read."""
    from facechain.consensus.base.errors import ConsensusError
    from facechain.node.settings.genesis_file import read_genesis

    try:
        genesis = read_genesis(record.genesis_file)
    except ConsensusError, ReportedError, OSError:
        return set()
    return {*genesis.administrators, *(grant.subject for grant in genesis.grants)}


def _users_files(layout: DataDir, founders: set[bytes], *, is_producers: bool) -> Iterator[Path]:
    from facechain.node.keys.node_key import NODE_KEY_FILE

    yield from (path for path in layout.keys.glob("*") if _public_key(path) not in founders)
    own = {layout.root / NODE_KEY_FILE, layout.tls_certificate}
    yield from (path for path in layout.root.glob("*.pem") if path not in own)  # such as a viewer's key
    folders = [] if is_producers else [layout.seeds, layout.names, layout.root / "reviews"]
    if not _is_networks_certificate(layout.certificate / CHAIN_FILE):
        folders.append(layout.certificate)
    yield from (folder for folder in folders if any(folder.glob("*")))


def _public_key(path: Path) -> bytes | None:
    from facechain.node.keys.keystore import inspect_key_file

    with suppress(ReportedError, OSError):
        return inspect_key_file(path).public
    return None


def _is_networks_certificate(path: Path) -> bool:
    from cryptography import x509

    with suppress(OSError, ValueError):
        return CERTIFICATE_NAME in x509.load_pem_x509_certificate(path.read_bytes()).subject.rfc4514_string()
    return False
