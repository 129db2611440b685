"""Metadata of image files: finding, reading and editing XMP, EXIF and text without decoding pixels."""
