"""Image files, their pixels and the marks that they carry.

Nodes and producers both use this package, so it imports neither. It talks to no node and defines no consensus rule.
"""
