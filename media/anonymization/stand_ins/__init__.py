"""Gives large faces the features of generated portraits, called stand-ins, which are sharper than painted faces.

`portraits` reads a set of them and draws one for a face. `outline` finds the edge of a portrait's face, and `fitting` adapts
that face to a photograph.
"""
