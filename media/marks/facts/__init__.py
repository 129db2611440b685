"""Reads what an image file's metadata claims about its origin, and records how much of that could be verified.

`reader.read_facts` is the entry point. The package `media.verdict` combines the result with other evidence,
such as a watermark.
"""
