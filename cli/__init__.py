"""The `facechain` command line, a thin layer over `node`, `gan`, `media` and `consensus`.

This package defines options, output and exit codes. Heavy modules are imported inside the commands that need
them, so that the program starts quickly.
"""
