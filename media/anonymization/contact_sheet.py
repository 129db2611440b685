"""Builds the contact sheet, an HTML page on which a person checks anonymised images for missed faces.

The page links to the result files and embeds no pixels. So it cannot show an original, and a deleted result
disappears from it too. It has no script: a click enlarges an image by opening it as a popover, which Esc closes.
"""

import hashlib
import os
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from html import escape
from itertools import compress
from typing import Final
from urllib.parse import quote

from facechain.consensus.base.display import counted
from facechain.media.anonymization.review.folder_check import FolderCheck
from facechain.media.faces.cover_reasons import explain_fills

from .anonymization_json import ResultEntry

LIMITS: Final = "Hair, ears, body, clothes, text and the location stay recognisable, and so do file names."

_HIDE_DELETED: Final = "addEventListener('error', event => event.target.closest('figure').remove(), true)"
_HEAD: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; img-src 'self' file:; style-src 'unsafe-inline'">
<title>Contact sheet</title>
<style>
body { font: 16px/1.4 system-ui, sans-serif; margin: 1.5rem; }
section { display: flex; flex-wrap: wrap; gap: 1rem; }
figure { margin: 0; width: min-content; }
.view { display: block; position: static; width: auto; height: auto; margin: 0; padding: 0; border: 0; overflow: visible; }
.view > button { display: block; position: relative; width: max-content; padding: 0; border: 0; background: none; cursor: zoom-in; }
img { display: block; width: auto; height: auto; min-width: 8rem; max-width: min(30rem, 85vw); max-height: 30rem; }
svg { position: absolute; inset: 0; width: 100%; height: 100%; }
rect { fill: none; stroke: #0c6; stroke-width: 2; vector-effect: non-scaling-stroke; }
rect.filled { stroke: #f80; stroke-dasharray: 6 3; }
rect.dropped { stroke: #999; stroke-dasharray: 2 3; }
rect.kept { stroke: #f2f; stroke-dasharray: 2 3; }
.view nav, .view .full { display: none; }
.view:popover-open { position: fixed; overflow: auto; background: #222; }
:popover-open nav { display: block; position: fixed; top: 0; left: 0; padding: 0.4rem; background: #fff; }
.view:popover-open > button { margin: auto; cursor: auto; }
:popover-open img { min-width: min(32rem, 100vw, 60vh); max-width: 100vw; max-height: 100vh; }
:popover-open:not(:has(:checked)) .full { display: block; position: absolute; inset: 0; cursor: zoom-in; }
:popover-open:has(:checked) img { max-width: none; max-height: none; }
nav > * { margin: 0 0.4rem; }
.no-face { order: -1; }
.no-face figcaption::after { content: ": no face found"; font-weight: bold; }
figcaption { font-size: 0.8rem; overflow-wrap: anywhere; }
</style>
<h1>Contact sheet</h1>
"""
_INSTRUCTIONS: Final = """<p><b>Look for faces without a frame: these are real faces that were missed.</b> A green frame marks a new face, a dashed orange
one a cover, a dotted violet one a real face that was kept on purpose, and a grey one a detection that was left visible. Click an image to enlarge it, and click again to see it at full
size. Esc closes it. To correct a result, run the command again with <code>--review</code>. Most browsers cannot display TIFF or HEIC files, so open those in an image viewer.</p>
"""


_TITLES: Final = (
    "No face found",
    "Real faces kept",
    "Detections left visible",
    "Faces replaced",
    "Faces covered",
)

UNFINISHED_RUN: Final = b"<h2>Results of a run that has not finished</h2>\n<section>\n"
"""The HTML heading under which `facechain anonymize` appends each image to the contact sheet while it runs.

The `<section>` is left open on purpose. Browsers close it themselves.
"""


def contact_sheet(
    images: Mapping[str, ResultEntry], unrecorded: Sequence[str] = (), check: FolderCheck | None = None
) -> bytes:
    """Return an HTML page on which a person can check a folder of anonymised images.

    `images` maps each image's relative path to its entry in `anonymization.json`. `unrecorded` lists the
    images that have no entry, and so may not be anonymised. The page begins with whatever differs from the
    record, without frames, and goes on with the images in which no face was found.
    """
    check = check or FolderCheck()
    sections = {
        "Changed after they were anonymised, so real faces may be visible again": [
            figure(name, None) for name in sorted(set(check.changed) - set(check.unreadable))
        ],
        "Could not be read, so not compared with the record": [
            figure(name, None) for name in check.unreadable
        ],
        "Not in the record, so possibly not anonymised": [figure(name, None) for name in unrecorded],
        **{title: [] for title in _TITLES},
    }
    for name in sorted(images.keys() - set(check.changed)):
        entry = images[name]
        applies = (entry.has_no_face, entry.kept, entry.dropped, entry.replaced, True)
        sections[next(compress(_TITLES, applies))].append(figure(name, entry))
    others = ", ".join(map(escape, sorted(set(check.other_files) - set(unrecorded))))
    warning = (
        others
        and f"<p><b>Warning: the folder also contains files that are not anonymised results: {others}</b></p>\n"
    )
    return sheet_page(f"{warning}{_INSTRUCTIONS}<p>{LIMITS}</p>\n", sections)


def sheet_page(
    introduction: str, sections: Mapping[str, Sequence[bytes]], *, hides_deleted: bool = False
) -> bytes:
    """Return an HTML page of images. It begins with the HTML `introduction`, and `sections` maps titles to figures.

    With `hides_deleted`, the page has a script that removes the figures whose files are gone.
    """
    head = _HEAD
    if hides_deleted:
        allowed = f"script-src 'sha256-{b64encode(hashlib.sha256(_HIDE_DELETED.encode()).digest()).decode()}'"
        head = f"{head.replace('; img-src', f'; {allowed}; img-src')}<script>{_HIDE_DELETED}</script>\n"
    parts = [f"{head}{introduction}".encode(errors="replace")]
    for title, figures in sections.items():
        if figures:
            count = counted(len(figures), "image")
            parts += [f"<h2>{title} ({count})</h2>\n<section>\n".encode(), *figures, b"</section>\n"]
    return b"".join(parts)


def figure(name: str, entry: ResultEntry | None, *, remark: str = "") -> bytes:
    """Return the HTML that shows the image file `name`, with a frame around each face that was removed.

    `entry` says where those faces are. It is None for an image that `anonymization.json` does not list.
    `remark` is text that is shown below the name.
    """
    address, frames, fills = f"./{quote(os.fsencode(name))}", "", remark and f"<br>{escape(remark)}"
    if entry is not None:
        fills += "".join(f"<br>{phrase}" for phrase in _remarks(entry))
        frames = (
            f'<svg viewBox="0 0 {entry.width} {entry.height}" preserveAspectRatio="none" aria-hidden="true">'
            f"{''.join(_frames(entry))}</svg>"
        )
    tag = "figure" if entry is None or not entry.has_no_face else 'figure class="no-face"'
    bare = frames and f'<a href="{address}">Without frames</a>'
    target = hashlib.sha256(os.fsencode(name)).hexdigest()[:16]
    return (
        f'<{tag}><div class="view" id="{target}" popover><button popovertarget="{target}" popovertargetaction="show">'
        f'<img src="{address}" alt="{escape(name)}" loading="lazy">{frames}</button>'
        f'<label class="full" for="{target}-full"></label>'
        f'<nav><button popovertarget="{target}">Close</button>'
        f'<label><input type="checkbox" id="{target}-full">Full size</label>{bare}{escape(name)}</nav>'
        f"</div><figcaption>{escape(name)}{fills}</figcaption></figure>\n"
    ).encode(errors="replace")


def _remarks(entry: ResultEntry) -> Iterator[str]:
    yield from explain_fills(reason for _, reason in entry.fills)
    yield from (f"<b>Warning: {escape(warning)}</b>" for warning in entry.all_warnings)
    if entry.kept:
        yield f"<b>{counted(len(entry.kept), 'real face')} kept</b>"
    if entry.dropped:
        cause = "dropped or missed" if entry.undecided else "dropped"
        yield f"<b>{counted(len(entry.dropped), 'detection')} {cause}</b>"
    if entry.is_checked:
        yield "checked by a person"


def _frames(entry: ResultEntry) -> Iterator[str]:
    kinds = {
        "replaced": entry.replaced,
        "filled": (*entry.filled, *entry.boxes),
        "kept": entry.kept,
        "dropped": entry.dropped,
    }
    for kind, boxes in kinds.items():
        for left, top, right, bottom in boxes:
            yield f'<rect class="{kind}" x="{left}" y="{top}" width="{right - left}" height="{bottom - top}"/>'
