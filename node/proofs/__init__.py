"""Builds the proofs that a node serves: of registration, of absence, of roles and of headers.

Nodes only collect this evidence. Clients verify it with `consensus.audit`.
"""
