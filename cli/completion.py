"""`facechain completion` prints a script with which a shell completes commands, options and file names."""

from typing import Final

import click
from click.shell_completion import get_completion_class

from facechain.cli.common.options import examples

from .errors import UsageError

_BASH_FILES: Final = (
    "[[ ${COMP_WORDS[COMP_CWORD]} == = || ${COMP_WORDS[COMP_CWORD-1]} == = ]] && compopt -o default"
)
_AMENDMENTS: Final = {
    "bash": {"local response\n": f"local response\n    {_BASH_FILES}\n"},
    "zsh": {"_path_files ": "compset -P 1 '--*='; _path_files "},
    "fish": {
        # For a command that it does not know, fish completes files.
        "__fish_complete_path $metadata[2]": 'complete -C "__facechain_any_file "(commandline -ct)',
        "__fish_complete_directories $metadata[2]": "__fish_complete_directories (commandline -ct)",
        "echo $metadata[2]\t$metadata[3]": r"printf '%s\t%s\n' $metadata[2..3]",
    },
}
"""For each shell, parts of click's script and their replacements, with which Tab also completes `--option=~/FILE`."""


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
        raise UsageError(f"the installed version of click does not support completion for {shell}")
    name = str(root.info_name)
    script = completion_class(root.command, {}, name, f"_{name.replace('-', '_').upper()}_COMPLETE").source()
    for part, replacement in _AMENDMENTS[shell].items():
        script = script.replace(part, replacement)
    click.echo(script)
