"""Measures a generator or a set of faces: image quality in `metrics`, and what it reveals in `privacy`."""
