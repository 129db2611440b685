"""Fetches evidence about images from a node, and verifies it locally."""
