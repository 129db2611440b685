"""Splits and quotes command lines.

On Windows, a backslash is a path separator, and cmd.exe accepts only double quotes. Most of the lines built
here work in both cmd.exe and PowerShell. Where that is impossible, the line is written for the shell that
started this process.
"""

import re
import shlex
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from .platforms import IS_POSIX

_SPECIAL_IN_POWERSHELL: Final = "[$`\u201c-\u201e]"
"""The characters that PowerShell interprets inside double quotes.

They include typographic quotes, which PowerShell treats like plain ones.
"""
_SINGLE_QUOTES: Final = "['\u2018-\u201b]"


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
    if re.fullmatch(r"[\w.:\\/-]+", word):
        return word
    if re.search(_SPECIAL_IN_POWERSHELL, word) and _runs_in_powershell():
        return "'" + re.sub(_SINGLE_QUOTES, r"\g<0>\g<0>", word) + "'"
    # Programs take a backslash before a quote for an escape.
    return '"' + re.sub(r'(\\+)(?="|\Z)', r"\1\1", word).replace('"', '""') + '"'


def join_words(words: Iterable[str]) -> str:
    """Return a command line, or its arguments, for the user's shell."""
    return " ".join(map(quote_word, words))


def quote_program(path: str) -> str:
    """Quote the program's path at the start of a command line.

    PowerShell needs `&` before a quoted program, but cmd.exe rejects it, so it is added only for PowerShell.
    """
    quoted = quote_word(path)
    return f"& {quoted}" if not IS_POSIX and quoted != path and _runs_in_powershell() else quoted


def in_turn(first: str, second: str) -> str:
    """Return a command line that runs `first` and then `second`.

    The separator depends on the user's shell, because none works in both cmd.exe and Windows PowerShell.
    """
    return f"{first}; {second}" if IS_POSIX or _runs_in_powershell() else f"{first} & {second}"


def quote_url(url: str) -> str:
    """Quote a URL so that it can be pasted into any shell.

    Characters that some shell would expand inside double quotes are percent-encoded.
    """
    from urllib.parse import quote  # `--help` loads this module

    encoded = quote(url, safe=":/[]%+?=#,")
    return encoded if re.fullmatch(r"[\w.:/-]+", encoded) else f'"{encoded}"'


def _runs_in_powershell() -> bool:
    """Return whether the nearest shell among this process's ancestors is PowerShell."""
    import psutil

    with suppress(psutil.Error, OSError):
        for parent in psutil.Process().parents():
            if (name := str(parent.name()).lower().removesuffix(".exe")) in {"cmd", "powershell", "pwsh"}:
                return name != "cmd"
    return False
