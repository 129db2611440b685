"""The record index, which maps image hashes to their registrations on the active chain.

It is stored as sorted *runs*, each covering a range of blocks, which are merged as they accumulate
(docs/adr/0011-sorted-runs.md).
"""
