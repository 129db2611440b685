"""Storage of private keys (ledger keys, view keys and the node key), and encryption of private images."""
