"""Builds the contact sheet, an HTML page on which a person checks anonymised images for missed faces.

The page links to the result files and embeds no pixels. So it cannot show an original, and a deleted result
disappears from it too.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from html import escape
from typing import Final
from urllib.parse import quote

from .fill_reasons import explain_fills
from .record import ResultEntry

LIMITS: Final = "Hair, ears, body, clothes, text and the place stay recognisable, and so do file names."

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
.no-face { order: -1; }
.no-face figcaption::after { content: ": no face found"; font-weight: bold; }
figcaption { font-size: 0.8rem; overflow-wrap: anywhere; }
</style>
<h1>Contact sheet</h1>
<p><b>Look for faces without a frame: they were missed, and are real.</b> A green frame shows a new face, a dashed orange
one a solid fill. Click an image to see it at full size. Most browsers cannot show TIFF and HEIC: open those in an image viewer.</p>
"""


UNFINISHED_RUN: Final = b"<h2>Results of a run that has not finished</h2>\n<section>\n"
"""The HTML heading under which `facechain anonymize` appends each image to the review page while it runs.

The `<section>` is left open on purpose. Browsers close it themselves.
"""


def contact_sheet(images: Mapping[str, ResultEntry], unrecorded: Sequence[str] = ()) -> bytes:
    """Return an HTML page on which a person can check a folder of anonymised images.

    `images` maps each image's relative path to its entry in `anonymization.json`. `unrecorded` lists the
    images that have no entry, and so may not be anonymised. The page shows those first, and then the images
    in which no face was found.
    """
    results = sorted(images.items())
    sections = {
        "Not in the record, so possibly not anonymised": [figure(name, None) for name in unrecorded],
        "No face found": [figure(name, entry) for name, entry in results if not entry.has_faces],
        "Faces replaced": [figure(name, entry) for name, entry in results if entry.has_faces],
    }
    parts = [f"{_HEAD}<p>{LIMITS}</p>\n".encode()]
    for title, figures in sections.items():
        if figures:
            parts += [f"<h2>{title} ({len(figures):,})</h2>\n<section>\n".encode(), *figures, b"</section>\n"]
    return b"".join(parts)


def figure(name: str, entry: ResultEntry | None) -> bytes:
    """Return the HTML that shows the image file `name`, with a frame around each face that was removed.

    `entry` says where those faces are. It is None for an image that `anonymization.json` does not list.
    """
    address, frames, fills = f"./{quote(os.fsencode(name))}", "", ""
    if entry is not None:
        fills = "".join(f"<br>{phrase}" for phrase in explain_fills(reason for _, reason in entry.fills))
        frames = (
            f'<svg viewBox="0 0 {entry.width} {entry.height}" preserveAspectRatio="none" aria-hidden="true">'
            f"{''.join(_frames(entry))}</svg>"
        )
    tag = "figure" if entry is None or entry.has_faces else 'figure class="no-face"'
    return (
        f'<{tag}><a href="{address}"><img src="{address}" alt="{escape(name)}" loading="lazy">'
        f"{frames}</a><figcaption>{escape(name)}{fills}</figcaption></figure>\n"
    ).encode(errors="replace")


def _frames(entry: ResultEntry) -> Iterator[str]:
    for kind, boxes in (("replaced", entry.replaced), ("filled", entry.filled)):
        for left, top, right, bottom in boxes:
            yield f'<rect class="{kind}" x="{left}" y="{top}" width="{right - left}" height="{bottom - top}"/>'
