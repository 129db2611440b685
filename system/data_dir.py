"""Defines the layout of the data directory, in which a node and the commands keep their files.

The directory holds private keys, so its folders are created with owner-only permissions (0700).
"""

import os
import stat
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.consensus.base.exit_codes import CodedError
from facechain.system.files.permissions import how_to_close

APPLICATION: Final = "facechain"
DATA_DIR_VARIABLE: Final = "FACECHAIN_DATA_DIR"
PRIVATE_MODE: Final = 0o700
CATALOGUE_FILE: Final = "catalogue.sqlite"
CHAIN_FILE: Final = "chain.pem"
KEY_FILE: Final = "key.pem"
ROOT_FILE: Final = "root.pem"
"""The file name of the root certificate, in the folder of the certificates that sign C2PA manifests."""

_SECRETS: Final = (
    *("store", "keys", "keys/*.pem", "tokens", "tokens/*.json", f"certificate/{KEY_FILE}"),
    *("node-key.pem", "p2p-tls.pem", "api-token", "admin-token"),
)
"""Patterns of the files and folders in a data directory that other users must not access."""


class DataDirError(CodedError):
    """The data directory cannot be created or written, or its permissions are too open."""

    code = "data-dir"


def default_data_dir() -> Path:
    """Return the platform's default data directory for this user (`~/.local/share/facechain` on Linux)."""
    import platformdirs

    return platformdirs.user_data_path(APPLICATION, appauthor=False).absolute()


def usual_data_dir() -> Path:
    """Return the data directory of a command without `--data-dir`."""
    named = os.environ.get(DATA_DIR_VARIABLE)
    return Path(named).expanduser().absolute() if named else default_data_dir()


@dataclass(frozen=True, slots=True, kw_only=True)
class DataDir:
    """The paths of the files and folders in a data directory."""

    root: Path

    @property
    def config_file(self) -> Path:
        """The node's configuration file, which is optional."""
        return self.root / "config.toml"

    @property
    def mirror_file(self) -> Path:
        """Says whether the node was a mirror at its last start. A node that never was one lacks it."""
        return self.root / "mirror.toml"

    @property
    def bucket_file(self) -> Path:
        """Names the S3 bucket that the node had at its last start. A node that never had one lacks it."""
        return self.root / "bucket.toml"

    @property
    def ports_file(self) -> Path:
        """The settings file with the ports that the node chose because its default ports were taken."""
        return self.root / "ports.toml"

    @property
    def genesis_file(self) -> Path:
        """The genesis file of the network that this data directory belongs to."""
        return self.root / "genesis.json"

    @property
    def store(self) -> Path:
        """The folder of the chain database, and of the lock that keeps a second node out."""
        return self.root / "store"

    @property
    def catalogue(self) -> Path:
        """The SQLite database with the node's index of batches and stages, which it can build again."""
        return self.store / CATALOGUE_FILE

    @property
    def keys(self) -> Path:
        """The folder of the private keys that sign statements and blocks."""
        return self.root / "keys"

    @property
    def certificate(self) -> Path:
        """The folder of the certificate and key that sign the C2PA manifests of marked images."""
        return self.root / "certificate"

    @property
    def seeds(self) -> Path:
        """The folder in which `facechain produce` keeps the seeds of private batches."""
        return self.root / "seeds"

    @property
    def names(self) -> Path:
        """The folder in which `facechain produce --images` keeps the names that private batches omit."""
        return self.root / "names"

    @property
    def known_images(self) -> Path:
        """The SQLite database with what facechain has learned about images, such as that a run trained on them."""
        return self.root / "known-images.sqlite"

    @property
    def batch_index(self) -> Path:
        """The SQLite database that finds batches in the outbox, from which it can be built again."""
        return self.root / "batch-index.sqlite"

    @property
    def former_image_index(self) -> Path:
        """The SQLite database in which release 0.17.0 kept both `known_images` and `batch_index`."""
        return self.root / "image-index.sqlite"

    @property
    def audits(self) -> Path:
        """The folder in which audits save the newest verified checkpoint and block headers of each network."""
        return self.root / "audits"

    @property
    def fetched(self) -> Path:
        """The folder that remembers the node and the network of each fetched batch."""
        return self.root / "fetched"

    @property
    def objects(self) -> Path:
        """Folder of images that were uploaded or fetched from peers."""
        return self.root / "objects"

    @property
    def log_file(self) -> Path:
        """The node's log file."""
        return self.root / "node.log"

    @property
    def run_file(self) -> Path:
        """The file with the node's process id and addresses, which exists while the node runs."""
        return self.root / "node.json"

    @property
    def last_start_file(self) -> Path:
        """The file with the address that the node's API had at its last start."""
        return self.root / "last-start.json"

    @property
    def last_restore_file(self) -> Path:
        """An empty file that is written whenever the directory is restored, or abandons final blocks."""
        return self.root / "last-restore"

    @property
    def final_block_file(self) -> Path:
        """The record of the node's newest final block, by which it notices that its store has lost blocks."""
        return self.root / "final-block.json"

    @property
    def tls_certificate(self) -> Path:
        """The file with the node's TLS certificate for its peers, which its first start creates."""
        return self.root / "p2p-tls.pem"

    @property
    def api_token_file(self) -> Path:
        """The default path of the file with the secret token that clients send to use the HTTP API."""
        return self.root / "api-token"

    @property
    def admin_token_file(self) -> Path:
        """The default path of the token for the operator's routes of the HTTP API."""
        return self.root / "admin-token"

    @property
    def tokens(self) -> Path:
        """The folder with the hashes of additional HTTP API tokens."""
        return self.root / "tokens"

    @property
    def bucket_index(self) -> Path:
        """The SQLite database that lists which uploaded images the node keeps in S3-compatible storage."""
        return self.root / "image-store.sqlite"

    @property
    def upload_list(self) -> Path:
        """The SQLite database that lists the images which were uploaded to the node, even if they were lost."""
        return self.root / "uploads.sqlite"

    @property
    def hidden_pictures(self) -> Path:
        """The folder that lists the images which the operator has hidden on this node."""
        return self.root / "hidden"

    @property
    def erasures(self) -> Path:
        """The file in which the node records the requests to delete image files that it has found in blocks."""
        return self.root / "erasures"

    @property
    def references(self) -> Path:
        """The folder of thumbnails of images whose files are not published.

        The node compares a suspected copy of such an image with its thumbnail. It never serves the
        thumbnails.
        """
        return self.root / "references"

    def open_secrets(self) -> list[Path]:
        """Return the paths of the keys, tokens and folders that other users can access. A node refuses to use those."""
        from facechain.system.files.permissions import is_private

        paths = (path for pattern in _SECRETS for path in sorted(self.root.glob(pattern)) if path.exists())
        return [path for path in paths if not is_private(path, path.stat())]

    def create(self) -> DataDir:
        """Create any missing folders with owner-only permissions, and return self.

        Raises:
            DataDirError: a folder cannot be created or written, or other users can access the keys or the
                store. The error then names all secrets that are open.
        """
        from facechain.system.files.permissions import describe_open, make_private
        from facechain.system.files.synced import make_folders

        for folder in (self.root, self.store, self.keys):
            try:
                make_folders(folder, mode=PRIVATE_MODE)
            except OSError as error:
                raise DataDirError(
                    f"cannot create the folder {folder}: {error.strerror}", advice="choose another --data-dir"
                ) from error
        for folder in (self.store, self.keys):
            if not make_private(folder, found := folder.stat()):
                others = [path for path in self.open_secrets() if path != folder]
                raise DataDirError(
                    describe_open(folder, stat.S_IMODE(found.st_mode)), advice=how_to_close([folder, *others])
                )
        if not os.access(self.root, os.W_OK | os.X_OK):
            raise DataDirError(f"this user cannot write to {self.root}", advice="choose another --data-dir")
        return self
