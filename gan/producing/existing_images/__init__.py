"""Reads faces that another program made, for `produce --images` and the privacy report of a data set.

`image_folder` is the entry point. The other modules check the folder's files, and find its labels and terms of use.
"""
