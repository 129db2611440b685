"""Renders an author's README from Markdown, for a batch's page.

The text is a stranger's. HTML in it stays text, an image becomes its description, and only full web addresses are links.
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
"""The page's title and the README's own heading come before the author's headings."""
_WEB_ADDRESS: Final = re.compile(r"https?://.{1,500}", re.IGNORECASE)
"""The length is limited, because a text can refer to one address thousands of times."""
_FRONT_MATTER: Final = re.compile(r"\A---\r?\n\w+:.*?\n---\r?\n", re.DOTALL)
"""The settings with which a card for the Hugging Face Hub begins."""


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
