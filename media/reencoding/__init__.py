"""Re-encodes an image file with edited pixels, preserving its format, settings and metadata."""
