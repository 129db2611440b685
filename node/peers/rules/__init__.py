"""Peer management policies without I/O: the address book, bans, eviction and the choice of outbound peers."""
