"""Words the authors and counts that the short answers of several commands have."""

from collections import Counter
from collections.abc import Iterator

from facechain.client.base.versions import NewerVersion
from facechain.consensus.base.display import counted
from facechain.media.files.image_finder import SHOWN_MAX


def author_text(key: bytes, name: str | None) -> str:
    """Return an author's name, if administrators have given one, and the whole key, whose start could be imitated."""
    return f"{name} (key {key.hex()})" if name else f"key {key.hex()}"


def remark_lines(remarks: Counter[str]) -> Iterator[str]:
    """Yield the most frequent remarks on the images of a set, each with the number of images that it is about."""
    for text, count in sorted(remarks.items(), key=lambda remark: (-remark[1], remark[0]))[:SHOWN_MAX]:
        yield f"For {counted(count, 'image')}: {text.removesuffix('.')}."
    if len(remarks) > SHOWN_MAX:
        yield f"There are {len(remarks) - SHOWN_MAX:,} more remarks on individual images; --json shows them."


def newer_version_lines(newer: NewerVersion | None) -> list[str]:
    """Return output lines with the title and link of a batch's newer version, or none if `newer` is None."""
    if newer is None:
        return []
    title = "" if newer.title is None else f', "{newer.title}"'
    return [
        f"According to the node, the author has replaced this batch with a newer version{title}:",
        f"  {newer.link}",
    ]
