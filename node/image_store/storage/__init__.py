"""Keeps the bytes of files, on disk or in a bucket, and records which files the node has had.

`combined_store` is the one interface to uploads (`uploaded`) and to the cache (`fetched_cache`).
"""
