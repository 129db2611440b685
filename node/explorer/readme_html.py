"""Renders an author's README from Markdown, for a batch's page.

The README is untrusted input. HTML in it is escaped, and each image is replaced by its alt text. Only
absolute HTTP and HTTPS URLs become links.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from markdown_it import MarkdownIt
from markdown_it.token import Token

TABLE_CELLS_MAX: Final = 50_000
"""Maximum number of table cells in a README.

Markdown pads short rows with empty cells, so a small text could describe a huge table.
"""
HTML_CHARACTERS_MAX: Final = 2**20
_HEADINGS_ABOVE: Final = 2
"""Number of levels by which the author's headings are lowered.

They then rank below the page's title and the heading of the README section.
"""
_WEB_ADDRESS: Final = re.compile(r"https?://.{1,500}", re.IGNORECASE)
"""Matches a URL that may become a link.

Its length is limited, because a short README can refer to one URL thousands of times.
"""
_FRONT_MATTER: Final = re.compile(r"\A---\r?\n\w+:.*?\n---\r?\n", re.DOTALL)
"""Matches the YAML front matter at the start of a Hugging Face data set card."""


@lru_cache(maxsize=8)
def readme_html(text: str) -> str | None:
    """Return the text as HTML that is safe to embed, or None if that would be too long."""
    text = _FRONT_MATTER.sub("", text)
    markdown = MarkdownIt("commonmark", {"html": False}).enable("strikethrough")
    if _table_cells(text) <= TABLE_CELLS_MAX:
        markdown.enable("table")
    tokens = markdown.parse(text)
    for token in tokens:
        token.attrs.pop("style", None)  # the page's policy forbids inline styles
        if token.type in {"heading_open", "heading_close"}:
            token.tag = f"h{min(int(token.tag[1]) + _HEADINGS_ABOVE, 6)}"
        for child in token.children or ():
            _disarm(child)
    html: str = markdown.renderer.render(tokens, markdown.options, {})
    return html if len(html) <= HTML_CHARACTERS_MAX else None


def _table_cells(text: str) -> int:
    """Return an upper limit for the number of cells. A table ends at an empty line."""
    cells = columns = 0
    for line in re.split(r"\r\n?|\n", text):
        columns = max(columns, line.count("|") + 1) if line.strip(" \t") else 0
        cells += columns
    return cells


def _disarm(token: Token) -> None:
    if token.type == "image":
        token.type, token.attrs, token.children = "text", {}, None
    elif token.type == "link_open":
        address = str(token.attrs["href"])
        token.attrs = (
            {"href": address, "rel": "nofollow ugc noopener"} if _WEB_ADDRESS.fullmatch(address) else {}
        )
