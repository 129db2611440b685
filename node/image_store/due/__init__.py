"""Decides which files this node should have, and which of them it may hand out."""
