"""Backs up and restores a node's data directory."""
