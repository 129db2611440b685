"""Turns ordinary photographs into a data set of aligned faces, for `facechain crop`. It needs no torch.

`face_crops` cuts the usable faces out of one photograph. `output_folder` stores them with their labels and a
contact sheet, and `crop_photographs` does both for a folder or archive of photographs.
"""
