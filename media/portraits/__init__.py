"""Derives the labels of portraits from what the chain records: a seed, an image's index and the options.

Producers, auditors and the explorer all need them, so this package runs no generator. Only `codes` imports NumPy.
"""
