"""The database index that maps image hashes to their registrations on the active chain.

It consists of several sorted lists, called *runs*. Each run covers a range of blocks, and runs are merged as
they accumulate.

Hashes are random, so with one key for each record, every insert into a large table would copy a page of its
own. Runs are only appended, and their cost stays flat. They are kept in LMDB and not in a library such as
RocksDB, so that a block and its index entries are committed together, and the stored bytes do not depend on
the timing of a background compaction. The size of a chunk and the rule for merging are part of the schema.
"""
