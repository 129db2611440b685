"""Decides which network is trusted, and keeps the block headers and checkpoints that were verified for it."""
