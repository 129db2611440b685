"""Everything that depends on the operating system, or on how facechain was installed.

The rest of the code uses only calls that work alike on Linux, macOS and Windows, and comes here for the others.
Each function either works on all three systems, or raises `UnsupportedSystemError`.
"""
