"""Builds the dictionaries ("views") that the API returns as JSON and the explorer shows in its pages.

Most views are computed from one `ChainSnapshot`. Hashes are hex, and times are Unix milliseconds.
"""
