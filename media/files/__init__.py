"""Finds the images in folders and archives, says where they came from, and writes one result for each."""
