"""Renders an author's README from Markdown, for a batch's page, and finds its opening for link previews.

The README is untrusted input. HTML tags in it are dropped, and each image is replaced by its alt text. A link may
lead to an HTTP or HTTPS URL, a mail address, a heading of the README, or a file that the caller names. Any other link
stays text. The parser needs quadratic time for some texts, so its time is limited.
"""

import posixpath
import re
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from html import escape
from itertools import pairwise
from typing import Any, Final
from urllib.parse import quote, unquote

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock
from markdown_it.rules_inline import StateInline
from markdown_it.token import Token

TABLE_CELLS_MAX: Final = 50_000
"""Maximum number of table cells in a README.

Markdown pads short rows with empty cells, so a small text could describe a huge table.
"""
HTML_CHARACTERS_MAX: Final = 2**20
OPENING_CHARACTERS_MAX: Final = 300
"""Search engines and link previews show no more than this."""
PARSE_SECONDS_MIN: Final = 0.2
PARSE_SECONDS_MAX: Final = 0.75
_CHARACTERS_PER_SECOND: Final = 50_000
"""Between those limits, a text gets processor time by its length. Ordinary Markdown is parsed several times as fast."""
_HEADINGS_ABOVE: Final = 2
"""Number of levels by which the author's headings are lowered.

They then rank below the page's title and the heading of the README section.
"""
_WEB_ADDRESS: Final = re.compile(r"https?://.{1,500}", re.IGNORECASE)
"""Matches a URL that may become a link.

Its length is limited, because a short README can refer to one URL thousands of times.
"""
_MAIL_ADDRESS: Final = re.compile(r"mailto:[\w.+%'-]{1,200}@[\w.%-]{1,255}", re.IGNORECASE)
_RELATIVE_ADDRESS: Final = re.compile(
    r"(?!//)(?P<path>[^:?#]{0,2000})(?:\?[^#]{0,200})?(?:#(?P<heading>.{0,1000}))?"
)
_HEADING_PREFIX: Final = "readme-"
"""Begins the id of each heading, so that an author cannot take over an id of the page, such as `#use`."""
LINKED_PATHS_MAX: Final = 100
_PATH_MARK: Final = re.compile(r'<a data-path="(\d+)">')
"""Matches a link to a path in the cached HTML. An author cannot write it, because `<` is escaped."""
_FRONT_MATTER: Final = re.compile(
    r"\A\s*+(?:---|\+\+\+)[ \t\r]*+\n(?:\s|#[^\n]*+)*+(?:(?:[\w\"'.-]++ *+[:=]|\{).*?)?^(?:---|\.\.\.|\+\+\+)[ \t\r]*+$",
    re.DOTALL | re.MULTILINE,
)
"""Matches front matter, such as the YAML at the start of a Hugging Face data set card."""
_TAG: Final = re.compile(
    r"""<[/!?]?[A-Za-z][A-Za-z0-9-]*+(?:\s(?:"[^"<]*+"|'[^'<]*+'|[^<>])*+|/)?>|<!--[^<>]*+>"""
)
"""Matches an HTML tag. It never reads past the next `<`, so a search takes linear time."""
_SEPARATING_TAG: Final = re.compile(r"<(?:br|/(?:t[dh]|li|p|div|h\d|summary))\b", re.IGNORECASE)
_HTML_HEADING: Final = re.compile(r"<h[1-6]\b.*?(?:</h[1-6]>|\Z)", re.DOTALL | re.IGNORECASE)
_UNSEEN: Final = re.compile(r"<!--.*?-->|<(script|style)\b.*?</\1>", re.DOTALL | re.IGNORECASE)
_UNSEEN_TO_END: Final = re.compile(
    r"<!--.*?(?:-->|\Z)|<(script|style)\b.*?(?:</\1>|\Z)", re.DOTALL | re.IGNORECASE
)
"""Like `_UNSEEN`, but an element that is not closed takes the rest, so a search takes linear time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FileLink:
    """Where a link to one of the folder's paths leads."""

    address: str
    saved_as: str | None = None
    """The name under which a browser saves the file, or None if the address is that of a page."""


def readme_plain_text(text: str) -> str:
    """Return Markdown without its front matter and its HTML tags, for when `readme_html` gives up."""
    return _TAG.sub("", _UNSEEN_TO_END.sub("", _FRONT_MATTER.sub("", text))).strip()


def readme_html(text: str, links: Mapping[str, FileLink] | None = None) -> str | None:
    """Return the text as HTML that is safe to embed, or None if that would be too long or take too long.

    `links` has the targets of those `readme_paths` that may be linked.
    """
    html, _, paths = _read(text)
    if html is None:
        return None
    tags = [_opening_tag((links or {}).get(path)) for path in paths]
    if len(html) + sum(len(tags[int(number)]) for number in _PATH_MARK.findall(html)) > HTML_CHARACTERS_MAX:
        return None
    return _PATH_MARK.sub(lambda mark: tags[int(mark[1])], html)


def _opening_tag(link: FileLink | None) -> str:
    if link is None:
        return "<a>"
    download = "" if link.saved_as is None else f' download="{escape(link.saved_as)}" rel="nofollow"'
    return f'<a href="{escape(link.address)}"{download}>'


def readme_paths(text: str) -> tuple[str, ...]:
    """Return the first paths in its own folder that the text links to."""
    return _read(text)[2]


def readme_opening(text: str) -> str:
    """Return the first paragraphs as one line of plain text, without headings and badges. It may be empty."""
    return _read(text)[1]


@lru_cache(maxsize=16)
def _read(text: str) -> tuple[str | None, str, tuple[str, ...]]:
    """Return the HTML and the opening of a text, and the paths that the HTML's `_PATH_MARK`s stand for."""
    text = _FRONT_MATTER.sub("", text)
    markdown = _parser(min(max(len(text) / _CHARACTERS_PER_SECOND, PARSE_SECONDS_MIN), PARSE_SECONDS_MAX))
    if _table_cells(text) <= TABLE_CELLS_MAX:
        markdown.enable("table")
    references: dict[str, Any] = {}
    try:
        tokens = markdown.parse(text, references)
        opening = _shortened(_first_paragraphs(markdown, tokens, references))
    except TimeoutError, RecursionError:
        return None, "", ()
    links = _Links(tokens)
    for token in tokens:
        token.attrs.pop("style", None)  # the page's policy forbids inline styles
        if token.type in {"heading_open", "heading_close"}:
            token.tag = f"h{min(int(token.tag[1]) + _HEADINGS_ABOVE, 6)}"
        for child in token.children or ():
            _disarm(child, links)
    html: str = markdown.renderer.render(tokens, markdown.options, {})
    return html if len(html) <= HTML_CHARACTERS_MAX else None, opening, tuple(links.paths)


def _first_paragraphs(
    markdown: MarkdownIt, tokens: Sequence[Token], references: dict[str, Any]
) -> Iterator[str]:
    """Yield the text of the paragraphs in the first section that has any. Lists, tables and code are left out."""
    has_begun, list_depth = False, 0
    for token, following in pairwise(tokens):
        if token.type == "heading_open" and has_begun:
            return
        if token.tag == "li":
            list_depth += token.nesting
        is_directive = following.content.startswith(".. ")  # of reStructuredText
        if token.type == "paragraph_open" and not list_depth and not is_directive:
            children = following.children
            if (rest := _HTML_HEADING.sub("", following.content)) != following.content:
                children = markdown.parseInline(rest, references)[0].children
            if text := _prose(children or ()):
                has_begun = True
                yield text


def _prose(children: Sequence[Token]) -> str:
    """Return a paragraph's text, or nothing if it has only links and images, as a row of badges does."""
    pieces, has_words, link_depth = [], False, 0
    for child in children:
        if child.tag == "a":
            link_depth += child.nesting
        elif child.type in {"softbreak", "hardbreak"}:
            pieces.append(" ")
        elif child.type in {"text", "code_inline"}:
            pieces.append(child.content)
            has_words |= not link_depth and any(map(str.isalnum, child.content))
    return " ".join("".join(pieces).split()) if has_words else ""


def _shortened(paragraphs: Iterator[str]) -> str:
    """Join paragraphs up to `OPENING_CHARACTERS_MAX`, and cut after a word if the language has spaces."""
    text = ""
    for paragraph in paragraphs:
        text = f"{text} {paragraph}".lstrip()
        if len(text) > OPENING_CHARACTERS_MAX:
            space = text.rfind(" ", OPENING_CHARACTERS_MAX // 2, OPENING_CHARACTERS_MAX)
            return f"{text[: OPENING_CHARACTERS_MAX - 1 if space < 0 else space]}…"
    return text


def _parser(seconds: float) -> MarkdownIt:
    """Return a parser that drops HTML, and raises TimeoutError once this thread has worked for `seconds`.

    The longest step does not count. It may be a run of the garbage collector, which says nothing about the text.
    """
    started = last = time.thread_time()
    longest = 0.0

    def check_time(*_: object) -> bool:
        nonlocal last, longest
        now = time.thread_time()
        last, longest = now, max(longest, now - last)
        if now - started - longest > seconds:
            raise TimeoutError
        return False

    markdown = MarkdownIt("commonmark", {"html": False}).enable("strikethrough")
    # These rules look ahead for the end of their block, and try their alternatives on each line.
    searching = ["paragraph", "reference", "blockquote", "list"]
    markdown.block.ruler.before("table", "time", check_time, {"alt": searching})
    markdown.inline.ruler.before("text", "time", check_time)
    markdown.block.ruler.at("html_block", _skip_unseen_lines, {"alt": ["paragraph"]})
    markdown.inline.ruler.at("html_inline", _skip_tag)
    return markdown


def _skip_unseen_lines(state: StateBlock, line: int, end: int, silent: bool) -> bool:  # noqa: FBT001
    """Skip a comment, script or style that has its lines to itself. Unlike a paragraph, it may have empty ones."""
    found = _UNSEEN.match(state.src, state.bMarks[line] + state.tShift[line], state.eMarks[end - 1])
    if found is None:
        return False
    last = line + found[0].count("\n")
    if state.src[found.end() : state.eMarks[last]].strip():
        return False
    if not silent:
        state.line = last + 1
    return True


def _skip_tag(state: StateInline, silent: bool) -> bool:  # noqa: FBT001
    rest = state.src, state.pos, state.posMax
    if (found := _UNSEEN.match(*rest) or _TAG.match(*rest)) is None:
        return False
    if not silent and _SEPARATING_TAG.match(found[0]):
        state.push("text", "", 0).content = " "
    state.pos = found.end()
    return True


def _table_cells(text: str) -> int:
    """Return an upper limit for the number of cells. A table ends at an empty line."""
    cells = columns = 0
    for line in re.split(r"\r\n?|\n", text):
        columns = max(columns, line.count("|") + 1) if line.strip(" \t") else 0
        cells += columns
    return cells


class _Links:
    """Decides where the links of one README lead."""

    def __init__(self, tokens: Sequence[Token]) -> None:
        self.paths: dict[str, int] = {}
        """The paths that are linked to, each with its number."""
        self._headings: dict[str, Token] = {}
        seen = Counter[str]()
        for token, following in pairwise(tokens):
            if token.type == "heading_open":
                words = (
                    item.content for item in following.children or () if item.type in {"text", "code_inline"}
                )
                name = _anchor("".join(words))
                self._headings.setdefault(f"{name}-{seen[name]}" if seen[name] else name, token)
                seen[name] += 1

    def attributes(self, address: str) -> dict[str, str | int | float]:
        """Return the attributes of a link to `address`. They are empty if it must stay text."""
        if _WEB_ADDRESS.fullmatch(address):
            return {"href": address, "rel": "nofollow ugc noopener"}
        if mail := _MAIL_ADDRESS.fullmatch(address.partition("?")[0]):
            return {"href": mail[0], "title": unquote(mail[0].partition(":")[2])}
        if (relative := _RELATIVE_ADDRESS.fullmatch(address)) is None:
            return {}
        path = posixpath.normpath(unquote(relative["path"]).lstrip("/"))
        if path == "." or path.lower() == "README.md".lower():
            return self._to_heading(_anchor(unquote(relative["heading"] or "")))
        if path not in self.paths and len(self.paths) >= LINKED_PATHS_MAX:
            return {}
        return {"data-path": self.paths.setdefault(path, len(self.paths))}

    def _to_heading(self, name: str) -> dict[str, str | int | float]:
        if not name:
            return {"href": "#readme"}
        if (heading := self._headings.get(name)) is None:
            return {}
        heading.attrs["id"] = _HEADING_PREFIX + name
        return {"href": f"#{_HEADING_PREFIX}{quote(name)}"}


def _anchor(heading: str) -> str:
    """Return the name by which links refer to a heading on GitHub and on the Hugging Face Hub."""
    return re.sub(r"[^\w -]", "", heading.strip().lower()).replace(" ", "-")


def _disarm(token: Token, links: _Links) -> None:
    if token.type == "image":
        token.type, token.attrs, token.children = "text", {}, None
        token.content = _TAG.sub("", token.content)
    elif token.type == "link_open":
        token.attrs = links.attributes(str(token.attrs["href"]))
