"""`facechain completion` prints a script with which a shell completes commands, options and file names."""

from __future__ import annotations

import click
from click.shell_completion import get_completion_class

from .common.options import examples
from .errors import UsageError


@click.command(
    epilog=examples(
        "facechain completion bash > ~/.local/share/bash-completion/completions/facechain",
        "facechain completion zsh > ~/.zfunc/_facechain",
        "facechain completion fish > ~/.config/fish/completions/facechain.fish",
    )
)
@click.argument("shell", type=click.Choice(("bash", "zsh", "fish")))
@click.pass_context
def completion(context: click.Context, *, shell: str) -> None:
    """Print a shell completion script."""
    completion_class = get_completion_class(shell)
    root = context.find_root()
    if completion_class is None:
        raise UsageError(f"the installed version of click has no completion for {shell}")
    name = str(root.info_name)
    click.echo(
        completion_class(root.command, {}, name, f"_{name.replace('-', '_').upper()}_COMPLETE").source()
    )
