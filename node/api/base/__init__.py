"""Shared infrastructure of the HTTP handlers: limits, errors, chain snapshots and stored images."""
