"""Builds the proofs that a node serves to clients.

A proof shows that an image is or is not registered, that a key had a role, or that one block descends from
another. Nodes only collect this evidence. Clients verify it with `consensus.audit`.
"""
