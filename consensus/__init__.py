"""The consensus rules: everything that all nodes must compute identically, byte for byte.

The chain resembles Bitcoin's: blocks are linked by hash, carry proof of work, and the valid chain with the
most work wins. There is no currency. In place of transactions, a block contains *statements*: signed messages
that register a batch of images, describe a stage in making them, withdraw a registration or govern the
network. Each author numbers its statements consecutively, as an Ethereum account does, which prevents replay.

The network is permissioned. The genesis names the first administrators, and a quorum of administrators grants
and revokes roles. Only a *producer* may mine, and it signs each header that it mines; the code calls this
signature the *seal*. Proof of work only orders blocks and limits their rate. A block is final once a quorum
of administrators has signed a *checkpoint* of it or of a descendant.

Every header commits to the state after its block: roles, sequence numbers, stages, all earlier block hashes
and, since protocol version 2, an index of all registered pixel hashes. An auditor can therefore check with
Merkle proofs that an image is registered, or that it is not, without running a node.

To read the code, start with :mod:`.block` and :mod:`.statement` (data), then :mod:`.validation` and
:mod:`.state_transition` (rules), :mod:`.state` and :mod:`.chain` (fork choice). :mod:`.base` has the encodings and
cryptography, and :mod:`.audit` verifies proofs. The package does no I/O and uses no clock or randomness: the
time and any entropy are arguments. The specification is ``docs/protocol.md``.
"""
