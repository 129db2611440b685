"""Creates the data directory of a network that one organisation runs on one server.

The directory gets two keys. The administrator's key votes for checkpoints and grants roles, and the
publisher's key mines and registers images. With separate keys, the administrator's key can be moved off the
server when the network grows, while the publisher's key remains the author of all earlier batches.

The genesis file is written first under a temporary name, and is renamed in the last step. Until then no
network exists. If the setup is interrupted, the temporary file shows which keys belong to the unfinished
attempt. The next attempt moves those keys aside, and starts again.
"""

import os
import shutil
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.base.steps import Command, Step
from facechain.node.keys.keystore import Keystore, KeystoreError
from facechain.system.data_dir import PRIVATE_MODE, DataDir, DataDirError
from facechain.system.files.atomic_write import sync_folder, write_file
from facechain.system.files.locks import FOLDER_FLAGS, acquire
from facechain.system.files.synced import make_folders, sync_files

from .config import SETTINGS, NodeConfig, SettingsError, render_config
from .genesis_file import GenesisDocument, read_document, write_document

ADMIN_KEY: Final = "admin"
PUBLISHER_KEY: Final = "publisher"
WITNESS_DEPTH: Final = 0
"""No block of a network's only miner goes stale, and a block is on disk before the witness hears of it."""
UNFINISHED_GENESIS: Final = "genesis.unfinished"

_WRITTEN_SETTINGS: Final = ("public_url", "author_name", "mine", "mining_key", "witness_key", "witness_depth")


@dataclass(frozen=True, slots=True, kw_only=True)
class SingleServer:
    """The keys and settings of a new single server, which are only in memory until `write` is called."""

    config: NodeConfig
    admin: LedgerKey
    publisher: LedgerKey

    @classmethod
    def plan(cls, data_dir: DataDir, *, name: str, public_url: str) -> Self:
        """Generate the keys and choose the settings. `public_url` may be empty.

        Raises:
            SettingsError: the name cannot be an author's, or the URL is invalid.
            DataDirError: the directory already has a network, settings, or a key of one of the two names.
        """
        config = NodeConfig(
            data_dir=data_dir.root.absolute(),
            public_url=_checked("public_url", public_url, "--public-url"),
            author_name=_checked("author_name", name, "--name is also the author's name, so it"),
            mine=True,
            mining_key=PUBLISHER_KEY,
            witness_key=ADMIN_KEY,
            witness_depth=WITNESS_DEPTH,
        )
        _check_unused(data_dir)
        admin, publisher = (LedgerKey(Ed25519PrivateKey.generate()) for _ in range(2))
        return cls(config=config, admin=admin, publisher=publisher)

    def write(self, draft: GenesisDocument, passphrase: bytes | None) -> GenesisDocument:
        """Sign the genesis `draft`, write it with the keys and settings, and return it.

        No file is replaced. After a failure, the files that were written are removed, so that the caller can try again.
        """
        document = draft.signed(self.admin)
        document.complete()
        layout = self.config.layout.create()
        unfinished = layout.root / UNFINISHED_GENESIS
        with ExitStack() as lock, ExitStack() as undo:
            with suppress(OSError):  # some network file systems cannot lock a folder
                lock.enter_context(acquire(layout.keys, FOLDER_FLAGS, wait=True))
            _check_unused(layout)
            _set_aside(layout)
            write_document(unfinished, document, replace_existing=True)
            undo.callback(unfinished.unlink)
            for name, key in ((ADMIN_KEY, self.admin), (PUBLISHER_KEY, self.publisher)):
                undo.callback(Keystore(layout.keys).add(name, key, passphrase).path.unlink)
            settings = render_config(self.config, _WRITTEN_SETTINGS)
            write_file(layout.config_file, settings.encode(), replace=False)
            undo.callback(layout.config_file.unlink)
            unfinished.rename(layout.genesis_file)
            undo.pop_all()
        sync_folder(layout.root)
        return document


def _checked(setting: str, text: str, subject: str) -> str:
    kind = SETTINGS[setting].metadata["kind"]
    try:
        return str(kind.read(text))
    except ValueError as error:
        raise SettingsError(f"{subject} must be {kind.expected}, not {text[:80]!r}") from error


def _check_unused(data_dir: DataDir) -> None:
    keystore = Keystore(data_dir.keys)
    keys = (keystore.path(name) for name in (ADMIN_KEY, PUBLISHER_KEY))
    for path in (data_dir.genesis_file, *data_dir.store.glob("*.mdb")):
        if os.path.lexists(path):
            raise _taken(path, Step("run that network with ", Command("facechain node start")))
    leftovers = _leftovers(data_dir)
    for path in (data_dir.config_file, *keys):
        if os.path.lexists(path) and path not in leftovers:
            raise _taken(path, "if no network uses that file, move it elsewhere")


def _taken(path: Path, other_way: str) -> DataDirError:
    return DataDirError(
        f"{path} already exists and will not be overwritten",
        advice=Step("choose another --data-dir, or ", other_way),
    )


def _leftovers(data_dir: DataDir) -> list[Path]:
    """Return the keys and settings that an unfinished attempt has written, the latest first."""
    if not (data_dir.root / UNFINISHED_GENESIS).exists():
        return []
    genesis, keystore = read_document(data_dir.root / UNFINISHED_GENESIS).genesis, Keystore(data_dir.keys)
    named, found = {*genesis.administrators, *(grant.subject for grant in genesis.grants)}, []
    for name in (PUBLISHER_KEY, ADMIN_KEY):
        with suppress(KeystoreError):
            if keystore.info(name).public in named:
                found.append(keystore.path(name))
    if keystore.path(PUBLISHER_KEY) in found and data_dir.config_file.exists():
        return [data_dir.config_file, *found]
    return found


def _set_aside(data_dir: DataDir) -> None:
    """Move the files of an unfinished attempt to `keys/unused-NETWORK/`.

    The files are not deleted, because the user may have used or edited them since.
    """
    if leftovers := _leftovers(data_dir):
        network = read_document(data_dir.root / UNFINISHED_GENESIS).genesis.network_id
        aside = data_dir.keys / f"unused-{network.hex()[:16]}"
        make_folders(aside, mode=PRIVATE_MODE)
        for path in leftovers:
            shutil.move(path, aside / path.name)
            sync_files([aside / path.name, path])
