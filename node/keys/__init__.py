"""Stores private keys, and encrypts private images.

Ledger keys sign statements, view keys give access to encrypted images, and the node key identifies a node to
its peers.
"""
