"""Converts photographs for publication: their colours to sRGB, and their size and format to those asked for."""
