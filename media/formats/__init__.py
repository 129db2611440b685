"""Identifies image file formats and parses their containers (chunks, JUMBF, CBOR) without decoding pixels.

It also reads the structure of ONNX files.
"""
