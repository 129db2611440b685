"""Peer management policies without I/O: the address book, bans, eviction and the choice of outbound peers.

Node keys cost nothing, and addresses are cheap within one network, so a flat address book and bans by key
would not stop an attacker. The policies are Bitcoin Core's, with smaller tables and with shares in place of
fixed numbers, so that they suit 5 nodes as well as 5,000. Eviction slows down an attacker with many keys
behind one address, but does not stop them.
"""
