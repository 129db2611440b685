"""Identifies image file formats and parses their containers (chunks, JUMBF, CBOR) without decoding pixels."""
