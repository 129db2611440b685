"""Stores the image files of registered batches by hash, and exchanges them with peers.

The chain contains only hashes. A node gets the files from clients' uploads (module `uploaded`), or downloads
them from peers (`fetching`) into a cache (`fetched_cache`). A mirror keeps whole published sets (`sets`). A node serves a file unless the operator hides it or
the chain says that it must be withheld.
"""
