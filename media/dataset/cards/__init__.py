"""The wordings of a data set's card and Croissant file, with one module for each version.

An audit compares a fetched folder byte for byte with what its writer gives, so a released wording is a stored format.
To change a sentence, add a subclass in a new module, and list it in `card.WORDINGS` and `fetched_texts.WRITERS`.
`tests/vectors/cards.json` pins the output of the released ones.
"""
