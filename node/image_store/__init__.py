"""Stores the image files of registered batches by hash, and exchanges them with peers.

The chain contains only hashes. Files reach a node by upload (`uploaded`) or from peers (`fetching`, into the
cache `fetched_cache`). They are served unless the operator hides them or the chain says that they must be withheld.
"""
