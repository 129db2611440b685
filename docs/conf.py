"""Sphinx settings for the manual. `make docs` builds it into `build/docs` and needs no network.

The source folder is the whole checkout, so that a link to a model card or to CONTRIBUTING.md is the same on the site
as in the repository.
"""

project = "facechain"
root_doc = "docs/index"
include_patterns = ["*.md", *(f"{folder}/**.md" for folder in ("docs", "gan", "media", "tests"))]
extensions = ["myst_parser"]

myst_heading_anchors = 4
highlight_language = "text"
smartquotes = False  # it would turn --option into a dash

html_theme = "furo"
html_title = "facechain manual"
html_extra_path = ["site/root"]
html_copy_source = False
html_show_copyright = False
