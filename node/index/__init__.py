"""Stores blocks and indexes the active chain, so that statements and images can be found by id or hash."""
