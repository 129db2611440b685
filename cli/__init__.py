"""The `facechain` command line, a thin layer over `client`, `node`, `gan` and the packages below them.

This package defines options, output and exit codes. Heavy modules are imported inside the commands that need
them, so that the program starts quickly.
"""
