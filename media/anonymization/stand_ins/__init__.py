"""Replaces large faces in photographs with faces from generated portraits, called stand-ins.

Stand-ins are sharper than the faces that the anonymiser's own network paints. The module `portraits` reads a
set of portraits and picks one for each face. `outline` finds the edge of a portrait's face, and `fitting`
adapts that face to a photograph.
"""
