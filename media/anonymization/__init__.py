"""Replaces the faces in photographs with synthetic ones. It needs neither torch nor a node."""
