"""Fetching evidence from a node and checking it locally."""
