"""Compares the outbox's finished batches with a node: which ones the node has lost, and which may be deleted."""
