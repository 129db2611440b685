"""Words the authors and counts that the short answers of several commands have."""

from facechain.node.client.base.versions import NewerVersion


def author_text(key: bytes, name: str | None) -> str:
    """Return an author's name, if administrators have given one, and the whole key, whose start could be imitated."""
    return f"{name} (key {key.hex()})" if name else f"key {key.hex()}"


def images_text(count: int) -> str:
    """Return a number of images in words, such as "1 image"."""
    return f"{count:,} image{'' if count == 1 else 's'}"


def newer_version_lines(newer: NewerVersion | None) -> list[str]:
    """Return output lines with the title and link of a batch's newer version, or none if `newer` is None."""
    if newer is None:
        return []
    title = "" if newer.title is None else f', "{newer.title}"'
    return [
        f"According to the node, the author has replaced this batch with a newer version{title}:",
        f"  {newer.link}",
    ]
