"""`facechain node token` creates, lists and revokes named tokens for programs that use a node's API."""

from contextlib import contextmanager
from typing import TYPE_CHECKING

import click

from facechain.cli.common.key_files_and_passphrases import Passphrases, open_key
from facechain.cli.common.options import data_dir_option, examples, json_option, passphrase_file_option
from facechain.cli.common.output import columns, emit, say
from facechain.cli.errors import NotFoundError, RefusedError, UsageError
from facechain.consensus.base.steps import Command, Step

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from facechain.node.api.auth.named_tokens import Tokens
    from facechain.system.data_dir import DataDir


@click.group()
def token() -> None:
    """Create and revoke API tokens for programs."""


@token.command(
    epilog=examples(
        "facechain node token new museum --key alice",
        "facechain node token new monitor --scope read",
    )
)
@click.argument("name")
@click.option(
    "--scope",
    type=click.Choice(("read", "submit", "admin")),
    default="submit",
    help="What the token allows. 'read' allows reading from a node that requires a token, 'submit' allows "
    "reading and writing, and 'admin' only allows changing peers and bans.",
)
@click.option(
    "--key",
    metavar="NAME",
    help="Key that the node uses to register images sent with this token. The node keeps a copy that only "
    "the token can decrypt.",
)
@passphrase_file_option
@data_dir_option
def new(*, name: str, scope: str, key: str | None, passphrase_file: Path | None, data_dir: DataDir) -> None:
    """Create a token and print it.

    Only its hash is stored, so it cannot be shown again. A running node accepts it immediately.
    """
    from facechain.node.api.auth.named_tokens import Scope

    if key is not None and scope != Scope.SUBMIT:
        raise UsageError(f"--key works only with --scope submit, not with --scope {scope}")
    signer = None if key is None else open_key(data_dir, key, Passphrases(file=passphrase_file))
    try:
        with _tokens(data_dir) as tokens:
            click.echo(tokens.add(name, Scope(scope), signer))
    except FileExistsError:
        raise RefusedError(
            f"a token named {name} already exists", advice="choose another name, or drop that token first"
        ) from None


@token.command(name="list", epilog=examples("facechain node token list"))
@data_dir_option
@json_option
def list_command(*, data_dir: DataDir, as_json: bool) -> None:
    """List the tokens with their scopes and signing keys."""
    with _tokens(data_dir) as tokens:
        rows = [
            (item.name, item.scope.value, None if item.signer is None else item.signer.public.hex())
            for item in tokens.all()
        ]
    lines = columns(("NAME", "SCOPE", "KEY"), [(name, scope, key or "-") for name, scope, key in rows])
    content = [{"name": name, "scope": scope, "key": key} for name, scope, key in rows]
    emit(content, as_json=as_json, lines=lines if rows else ["no named tokens"])


@token.command(epilog=examples("facechain node token drop museum"))
@click.argument("name")
@data_dir_option
def drop(*, name: str, data_dir: DataDir) -> None:
    """Revoke a token. A running node stops accepting it immediately."""
    try:
        with _tokens(data_dir) as tokens:
            tokens.drop(name)
    except FileNotFoundError:
        raise NotFoundError(
            f"there is no token named {name}",
            advice=Step(Command("facechain node token list"), " shows the tokens"),
        ) from None
    say(f"dropped {name}")


@contextmanager
def _tokens(data_dir: DataDir) -> Iterator[Tokens]:
    """Yield the named API tokens that are stored in a data directory.

    If root runs the command, it acts as the directory's owner inside the `with` block.
    """
    from facechain.node.api.auth.named_tokens import Tokens
    from facechain.node.settings.run_as_data_dir_owner import acting_for_owner

    with acting_for_owner(data_dir.root, switch=True):
        yield Tokens(data_dir.tokens)
