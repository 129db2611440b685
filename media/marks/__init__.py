"""Marks that travel with a picture: a signed C2PA manifest, and a plain field for readers that know none.

Nothing here fetches what a picture names. What is not the owner's to say, such as a key on disk, is handed in.
"""
