"""Sphinx settings for the manual. `make docs` builds it into `build/docs` and needs no network.

The source folder is the whole checkout, so that a link to a model card or to CONTRIBUTING.md is the same on the site
as in the repository.
"""

import re
from typing import Any

project = "facechain"
root_doc = "docs/index"
include_patterns = [
    "*.md",
    "client/README.md",
    "node/README.md",
    *(f"{folder}/**.md" for folder in ("docs", "gan", "media", "tests")),
]
exclude_patterns = [".*", "build"]  # or Sphinx would list every file of the virtual environments
extensions = ["myst_parser"]

myst_heading_anchors = 4
highlight_language = "text"
smartquotes = False  # it would turn --option into a dash

html_theme = "furo"
html_title = "facechain manual"
html_extra_path = ["site/root"]
html_copy_source = False
html_show_copyright = False


def add_menu(_application: Any, page: str, source: list[str]) -> None:
    """Make the site's menu from the lists of links in the index, which so stays plain Markdown in a checkout."""
    if page.startswith(
        ("tests/", "client/", "gan/README", "node/")
    ):  # linked from other pages, and not in the menu
        source[0] = f"---\norphan: true\n---\n{source[0]}"
    if page == "docs/index":
        for title, section in re.findall(r"^#+ (.+)\n([^#]*)", source[0], re.MULTILINE):
            if entries := re.findall(r"^- \[(.+)\]\((.+)\.md\)$", section, re.MULTILINE):
                lines = "".join(f"{text.replace('`', '')} <{target}>\n" for text, target in entries)
                source[0] += f"\n```{{toctree}}\n:hidden:\n:caption: {title}\n\n{lines}```\n"


def setup(application: Any) -> None:
    """Register `add_menu` with Sphinx."""
    application.connect("source-read", add_menu)
