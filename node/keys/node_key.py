"""The key that identifies a node to its peers, stored as `node-key.pem` in the data directory.

It is created on first start. It is not encrypted, because a node must be able to start unattended and the key
signs only handshakes and detection results.
"""

from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from facechain.consensus.base.signing import NodeKey

from .keystore import KeyRefused, read_key_file, write_key_file

NODE_KEY_FILE = "node-key.pem"


def open_node_key(data_dir: Path) -> NodeKey:
    """Load the node's identity key, creating it if it does not exist.

    Raises:
        KeyRefused, KeyFileInvalid, UnsafePermissions: the file cannot be used.
    """
    path = data_dir / NODE_KEY_FILE
    if not path.exists():
        write_key_file(path, NodeKey(Ed25519PrivateKey.generate()), None)
    return read_key_file(path, NodeKey, _no_passphrase)


def _no_passphrase(name: str) -> bytes:
    raise KeyRefused(f"the node key {name} is encrypted, but a node key must not have a passphrase")
