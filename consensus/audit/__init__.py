"""Proofs, the light client that checks them, and the result of an audit."""
