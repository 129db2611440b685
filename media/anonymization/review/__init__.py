"""Lets a person or a program correct anonymised photographs, and remembers the corrections.

`decisions` is the file format of the corrections, and `apply_decisions` applies them to the faces that were found.
`redraw` changes the pixels. `review_folder` keeps all this outside the folder that gets published.
`earlier_covers` carries covers over to a result that is made again, and `folder_check` describes the whole folder.
"""
