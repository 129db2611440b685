"""Finds and reads image files in folders and zip archives, and writes files atomically."""
