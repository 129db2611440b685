"""Fetches a published batch from a node into a folder, as a data set."""
