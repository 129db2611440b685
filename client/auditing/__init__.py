"""Fetches evidence from a node, and verifies it locally.

data_set   batches and data sets as wholes
image      single images and hashes
trust      the trusted network, its block headers and its checkpoints
"""
