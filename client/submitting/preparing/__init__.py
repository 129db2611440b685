"""Reads a request's images, applies its choices and has them checked. Start at `prepare.py`."""
