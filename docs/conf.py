"""Sphinx settings for the manual. `make docs` builds it into `build/docs` and needs no network.

The source folder is the whole checkout, so that a link to a model card or to CONTRIBUTING.md is the same on the site
as in the repository.
"""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent / "site"))

project = "facechain"
root_doc = "docs/index"
include_patterns = ["*.md", *(f"{folder}/**.md" for folder in ("docs", "gan", "media", "tests"))]
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.napoleon", "reference"]

myst_heading_anchors = 4
highlight_language = "text"
smartquotes = False  # it would turn --option into a dash

default_role = "literal"  # docstrings write `name` as Markdown does
autodoc_member_order = "bysource"
autodoc_default_options = {"members": True}
autodoc_preserve_defaults = True
python_maximum_signature_line_length = 80
toc_object_entries_show_parents = "hide"
add_module_names = False

html_theme = "furo"
html_title = "facechain manual"
html_extra_path = ["site/root"]
html_copy_source = False
html_show_copyright = False
