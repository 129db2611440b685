"""The click types of all parameters that can name a file or folder.

Shells leave a tilde alone after `=` and in variables, so these types expand it. They also tell the completion script
that Tab should offer files.
"""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem


class PathType(click.Path):
    """The path of a file or folder, which the command receives as a `Path`."""

    def __init__(self, *, exists: bool = False, file_okay: bool = True, dir_okay: bool = True) -> None:
        """Take the checks of `click.Path`."""
        super().__init__(path_type=Path, exists=exists, file_okay=file_okay, dir_okay=dir_okay)

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Expand a leading tilde, and then check the path."""
        return super().convert(_with_home(os.fspath(value)), param, ctx)


class _PathOrText(click.types.StringParamType):
    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        return _with_home(super().convert(value, param, ctx))

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        return PathType().shell_complete(ctx, param, incomplete)


PATH_OR_TEXT: Final = _PathOrText()
"""The type of a value that is either a path, or a name, hash or URL. The command receives a string."""


def _with_home(text: str) -> str:
    """Replace a leading `~` or `~user` with that home folder. A file that is really named like `~user` stays."""
    first = text.replace(os.sep, "/").partition("/")[0]
    if first != "~" and os.path.lexists(first):
        return text
    return os.path.expanduser(text)  # noqa: PTH111 - Path would rewrite URLs, and raise for an unknown user
