"""Builds the JSON-ready dictionaries ("views") that both the JSON API and the explorer present.

Most views are computed from one `Snapshot` of the chain. Hashes are hex, and times are Unix milliseconds.
"""
