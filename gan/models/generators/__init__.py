"""Render faces from a generator, a seed and an index, and write them as PNG files or contact sheets."""
