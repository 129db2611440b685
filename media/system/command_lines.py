"""Splits and quotes command lines. On Windows, a backslash belongs to a path, and only double quotes are common."""

import re
import shlex

from .platforms import IS_POSIX


def split_words(command: str) -> list[str]:
    """Split a command line into the program and its arguments. Raise ValueError for an unclosed quote."""
    words = shlex.shlex(command, posix=True)
    words.whitespace_split, words.commenters = True, ""
    if not IS_POSIX:
        words.escape = ""
    return list(words)


def quote_word(word: str) -> str:
    """Quote a path or an argument, if necessary, for a command that the user will paste into a shell."""
    if IS_POSIX:
        return shlex.quote(word)
    return word if re.fullmatch(r"[\w.:\\/-]+", word) else f'"{word}"'
