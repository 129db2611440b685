"""Holds the wordings (text templates) of a data set's card and Croissant file, one module for each version.

An audit writes these texts again, and compares them byte for byte with the files of a fetched folder. A
released wording is therefore a file format, and must not change. `tests/vectors/cards.json` pins the output
of the released wordings.

To change a sentence, add a subclass in a new module, list it in `card.WORDINGS`, and raise
`card.CARD_VERSION`.
"""
