"""Finds faces in images, and aligns them so that eyes, nose and mouth are at fixed positions.

Cropping, training, the release filter and the anonymiser all build on this package, which imports none of them.
"""
