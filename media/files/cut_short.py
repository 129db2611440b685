"""Recognises what a power cut leaves of a file that was not synced."""


def is_cut_short(found: bytes, whole: bytes) -> bool:
    """Return whether `found` is only the beginning of `whole`, so that replacing it loses nothing.

    The beginning may be empty. Zeros may follow it, because a file's size can reach the disk before its content.
    """
    return found != whole and len(found) <= len(whole) and whole.startswith(found.rstrip(b"\0"))
