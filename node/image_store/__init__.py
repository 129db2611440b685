"""Stores the files of registered batches by hash, and exchanges them with peers.

The chain contains only hashes. `storage` keeps the bytes, `due` decides which files should be here and who may
have them, and `exchange` sends and fetches them. `node/README.md` follows one file through all three.
"""
