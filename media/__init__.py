"""Handles image files, their pixels, and the marks (watermarks and metadata) that label them as AI-generated.

The packages `node` and `gan` both use this package, so it imports neither. It talks to no node and defines no
consensus rule.
"""
