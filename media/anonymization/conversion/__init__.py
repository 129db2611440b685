"""Converts photographs to the size and format in which their results are published."""
