"""Builds the contact sheet, an HTML page on which a person checks anonymised images for missed faces.

The page links to the result files and embeds no pixels. So it cannot show an original, and a deleted result
disappears from it too.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from html import escape
from typing import Final
from urllib.parse import quote

from .record import Entry

LIMITS: Final = (
    "Hair, ears, body, clothes, text and the place stay recognisable, and so do file names. "
    "New faces have 64 x 64 pixels, so large portraits look blurred."
)

_HEAD: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; img-src 'self' file:; style-src 'unsafe-inline'">
<title>Contact sheet</title>
<style>
body { font: 16px/1.4 system-ui, sans-serif; margin: 1.5rem; }
section { display: flex; flex-wrap: wrap; gap: 1rem; }
figure { margin: 0; width: min-content; }
figure a { display: block; position: relative; width: max-content; }
img { display: block; width: auto; height: auto; min-width: 8rem; max-width: min(30rem, 85vw); max-height: 30rem; }
svg { position: absolute; inset: 0; width: 100%; height: 100%; }
a:hover svg { display: none; }
rect { fill: none; stroke: #0c6; stroke-width: 2; vector-effect: non-scaling-stroke; }
rect.filled { stroke: #f80; stroke-dasharray: 6 3; }
figcaption { font-size: 0.8rem; overflow-wrap: anywhere; }
</style>
<h1>Contact sheet</h1>
<p><b>Look for faces without a frame: they were missed, and are real.</b> A green frame shows a new face, a dashed orange
one a solid fill. Click an image to see it at full size. Most browsers cannot show TIFF and HEIC: open those in an image viewer.</p>
"""


def contact_sheet(images: Mapping[str, Entry]) -> bytes:
    """Return the HTML page for a folder's results, keyed by relative path. Images without a detected face come first."""
    parts = [_HEAD, f"<p>{LIMITS}</p>\n"]
    for title, has_faces in (("No face found", False), ("Faces replaced", True)):
        chosen = [
            _figure(name, entry) for name, entry in sorted(images.items()) if entry.has_faces is has_faces
        ]
        if chosen:
            parts += [f"<h2>{title} ({len(chosen):,})</h2>\n<section>\n", *chosen, "</section>\n"]
    return "".join((*parts, "</html>\n")).encode(errors="replace")


def _figure(name: str, entry: Entry) -> str:
    address = f"./{quote(os.fsencode(name))}"
    return (
        f'<figure><a href="{address}"><img src="{address}" alt="{escape(name)}" loading="lazy">'
        f'<svg viewBox="0 0 {entry.width} {entry.height}" preserveAspectRatio="none" aria-hidden="true">'
        f"{''.join(_frames(entry))}</svg></a><figcaption>{escape(name)}</figcaption></figure>\n"
    )


def _frames(entry: Entry) -> Iterator[str]:
    for kind, boxes in (("replaced", entry.replaced), ("filled", entry.filled)):
        for left, top, right, bottom in boxes:
            yield f'<rect class="{kind}" x="{left}" y="{top}" width="{right - left}" height="{bottom - top}"/>'
