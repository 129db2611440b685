"""Detects a file that a power cut has truncated, by comparing it with its intended content."""


def is_cut_short(found: bytes, whole: bytes) -> bool:
    """Return whether `found` is a truncated copy of `whole`, so that replacing it loses nothing.

    A truncated copy may be empty. It may also end in zeros, because a file's size can reach the disk before
    its content.
    """
    return found != whole and len(found) <= len(whole) and whole.startswith(found.rstrip(b"\0"))
