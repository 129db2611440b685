"""The miner: builds block templates, searches for a nonce, and signs and submits the block.

Proof of work is a single SHA-256 of the 160-byte header, with a 64-bit nonce at its end. There is no block
reward. Only keys with the producer role may mine, and each signs (*seals*) its blocks, so the work merely
orders blocks and limits their rate. Blocks are often easy, and the miner tries to waste as little work as
possible.

:mod:`.controller` decides when to mine. It starts when statements are waiting, and otherwise sleeps until an
empty *heartbeat* block is due. It abandons a search as soon as the tip changes. To avoid stale blocks,
producers stagger their starts in an order derived from the tip's hash (:mod:`.staggered_start`).
They also keep to the block interval, so that the difficulty stays low (:mod:`.pacing`).

The search runs in child processes, so that it cannot stall the node's event loop.
:mod:`.worker_pool` divides the nonce space among them, restarts them and checks their results. Each process
(:mod:`.worker`) starts with a plain `hashlib` loop (:mod:`.hashlib_nonce_search`), and may switch to a faster backend
(:mod:`.backends`): machine code generated with LLVM, or a CUDA kernel. If that fails to compile, it continues
with `hashlib`.
"""
