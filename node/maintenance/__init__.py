"""Implements the operator's tools for a node's store: verify, statistics, backup, reindex, rollback and prune."""
