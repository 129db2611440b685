"""The node's peer-to-peer networking: dialing, admission control, bans and the open connections.

`networking_service` builds the parts. `message_loop` connects them to the state machines of `node.sync`, and `rules` has the
policies that need no I/O.
"""
