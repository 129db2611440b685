"""Starts the other processes that share a command's work, on this machine or on a Ray cluster."""
