"""The peer-to-peer wire protocol: message formats, limits, the identity handshake and the transport.

Nodes connect over WebSocket on TLS 1.3. Each message is one binary WebSocket message, called a *frame*: a
type byte followed by the fields in canonical MessagePack. The messages resemble Bitcoin's: headers are
requested with a block locator, statements (our transactions) are announced by inventory, and new blocks are
announced with the hashes of their statements, much like compact blocks. Statements are identified by their
*leaf*, the hash of their header and signature, which corresponds to Bitcoin's wtxid.

Unlike in Bitcoin, every node has an identity, its Ed25519 node key. TLS certificates are self-signed and not
validated. Instead, both sides sign a handshake that includes the hash of the server's certificate, which
exposes a man in the middle (:mod:`.handshake`).

One table, `messages.MESSAGES`, gives each message type its size limit, rate limit and valid replies.
:mod:`.session_rules` checks each frame against it before parsing, and rejects replies that were not requested. All
queues are bounded and every wait has a deadline (:mod:`.connection`, :mod:`.limits`).

This package delivers well-formed messages from authenticated peers. It does not interpret them, choose peers
or ban them; `node.sync` and `node.peers` do that. Only :mod:`.connection`, :mod:`.transport` and
:mod:`.listening` use sockets, and only :mod:`.tls` uses files. The rest is sans-I/O: bytes and the time go
in, values come out. The specification is ``docs/wire.md``.
"""
