"""Writes the BibTeX entry of a batch, for its page and for `citeAs` in its Croissant file.

An audit compares the Croissant file of a fetched folder byte for byte. Any change to the entry therefore
needs a new version in `card.WORDINGS`.
"""

from typing import Final
from urllib.parse import quote

_KEY_DIGITS: Final = 12
_LATEX: Final = str.maketrans(
    {
        **{sign: f"\\{sign}" for sign in "#$%&_"},
        "\\": r"\textbackslash{}",
        # BibTeX counts a brace even after a backslash.
        "{": r"\textbraceleft{}",
        "}": r"\textbraceright{}",
        "~": r"\textasciitilde{}",
        "^": r"\textasciicircum{}",
    }
)


def bibtex(
    *, batch: bytes, title: str, author: str, year: int, version: int, url: str, prints_url: bool = False
) -> str:
    """Return the entry. The title and the author are plain text, and stay text in LaTeX.

    `prints_url` repeats the link in `howpublished`, because the standard styles do not print the field `url`.
    """
    fields = {
        "author": f"{{{author.translate(_LATEX)}}}",
        "title": f"{{{title.translate(_LATEX)}}}",
        "year": str(year),
        "note": f"Data set, version {version}",
        "url": quote(url, safe=":/?=[]%+#,&", errors="replace"),
    }
    if prints_url:
        fields["howpublished"] = f"\\url{{{fields['url']}}}"
    body = ",\n".join(f"  {name} = {{{value}}}" for name, value in fields.items())
    return f"@misc{{facechain-{batch.hex()[:_KEY_DIGITS]},\n{body}\n}}"
