"""The node's database: a transactional, ordered key-value store.

Everything about the chain is in this one store: headers, bodies, undo data, the ledger state, the indexes and
the acknowledged mempool statements. Bitcoin Core spreads these over block files and several databases, and
reconciles them after a crash. Here one transaction commits a block with all its effects, so there is nothing
to reconcile. Image files are kept elsewhere (`node.image_store`).

`interface` defines the interface. Readers see a snapshot, there is one writer at a time, and a transaction is on
disk when it returns. A transaction is passed as a function because it may have to run again: LMDB must abort
it to enlarge its memory map. `lmdb_store` is the implementation that nodes use, and `memory` is an equivalent
one for tests, which can inject failures.

`schema` lists the tables (*buckets*) and the layout of their keys, and `migrations` upgrades older stores
when they are opened. The largest table, the index from image hashes to registrations, would need a random
write for every image. `record_runs` instead keeps it as sorted runs that are merged as they accumulate, like
an LSM tree.
"""
