"""Primitives that the consensus rules are built on: errors, encoding, hashes, signatures and Merkle trees."""
