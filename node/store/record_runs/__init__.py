"""The database index that maps image hashes to their registrations on the active chain.

It consists of several sorted lists, called *runs*. Each run covers a range of blocks, and runs are merged as
they accumulate (docs/adr/0011-sorted-runs.md).
"""
