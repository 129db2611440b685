"""`facechain node picture` lets an operator stop their own node from showing particular images, batches or text."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.options import api_option, data_dir_option, examples, json_option
from facechain.cli.common.output import emit, say, say_warning
from facechain.cli.common.path_types import PATH_OR_TEXT
from facechain.cli.common.questions import require_yes, yes_option
from facechain.cli.errors import CommandError, NotFoundError, UsageError

if TYPE_CHECKING:
    from facechain.client.administering.hiding import HidingTarget
    from facechain.system.data_dir import DataDir


@click.group()
def picture() -> None:
    """Hide images, batches or authors' text on this node, or show them again."""


@picture.command(
    name="hide",
    epilog=examples("facechain node picture hide 9d3e…01", "facechain node picture hide face.png"),
)
@click.argument("image", metavar="IMAGE|HASH|BATCH", type=PATH_OR_TEXT)
@click.option(
    "--delete",
    is_flag=True,
    help="Also delete this node's copies permanently. A batch's images stay on disk as long as another "
    "batch includes them.",
)
@yes_option
@api_option
@data_dir_option
def hide_command(*, image: str, api: str, data_dir: DataDir, delete: bool = False, yes: bool = False) -> None:
    """Stop this node from showing an image, a batch or a statement's text.

    Specify an image or attachment by its file or hash, and a batch by its link, or by the id of its group or
    of any part. Hiding a batch hides its images, its title and the text of its stages and withdrawals. A
    model's name stays visible as long as another batch uses the model. To hide the text of any other
    statement, such as a model or a withdrawal, pass its id.

    A running node applies the change immediately. The registration stays on the chain, signed statements and
    proofs are still served, and other nodes are not affected. To delete a file from all nodes, use `facechain
    erase`.
    """
    from facechain.node.image_store.storage.operator_hidden import DELETED, hide, hide_statement

    target = _find_with_hidden(image, api, data_dir)
    _warn_of_other_sets(target, api, data_dir)
    require_yes("This node may have the only copy. Delete it anyway?", is_waived=yes or not delete)
    for digest in target.files:
        hide(data_dir.hidden_pictures, digest)
    for statement in target.statements:
        hide_statement(data_dir.hidden_pictures, statement)
    for name in (*target.files, *target.statements) if delete else ():
        hide(data_dir.hidden_pictures / DELETED, name)
    _report("hidden", target)
    if delete:
        say(
            "the node will now delete its copies, though it keeps a batch's images while it is catching "
            "up; existing backups still contain the files"
        )


def _warn_of_other_sets(target: HidingTarget, api: str, data_dir: DataDir) -> None:
    from facechain.client.administering.hiding import thinned_sets
    from facechain.client.base.api_tokens import ask_node
    from facechain.node.image_store.storage.operator_hidden import HiddenStatements

    hidden = HiddenStatements(data_dir.hidden_pictures).ids()
    try:
        warnings = ask_node(api, data_dir, lambda client: thinned_sets(client, target, hidden))
    except CommandError as error:
        warnings = [f"cannot check whether other batches will lose files: {error.message}"]
    for warning in warnings:
        say_warning(warning)


@picture.command(name="show", epilog=examples("facechain node picture show 9d3e…01"))
@click.argument("image", metavar="IMAGE|HASH|BATCH", type=PATH_OR_TEXT)
@api_option
@data_dir_option
def show_command(*, image: str, api: str, data_dir: DataDir) -> None:
    """Undo `hide` for an image, a batch or a statement.

    Anything that was erased stays hidden. An image that was hidden as part of a batch reappears only when you
    show that batch.
    """
    from facechain.node.image_store.storage.operator_hidden import (
        DELETED,
        HiddenImages,
        show_again,
        show_statement,
    )

    target, hidden = _find_with_hidden(image, api, data_dir), HiddenImages(data_dir.hidden_pictures)
    for name in hidden.to_delete() & {*target.files, *target.statements}:
        show_again(data_dir.hidden_pictures / DELETED, name)
    for digest in target.files:
        show_again(data_dir.hidden_pictures, digest)
    for statement in target.statements:
        show_statement(data_dir.hidden_pictures, statement)
    _report("shown", target)


@picture.command(name="list", epilog=examples("facechain node picture list"))
@data_dir_option
@json_option
def list_command(*, data_dir: DataDir, as_json: bool) -> None:
    """List hidden images by file hash, then hidden batches and statements by id."""
    from facechain.node.image_store.storage.operator_hidden import HiddenImages

    hidden = HiddenImages(data_dir.hidden_pictures)
    hashes = [digest.hex() for digest in (*hidden.all(), *sorted(hidden.statements.ids()))]
    emit(hashes, as_json=as_json, lines=hashes or ["no hidden images"])


def _report(word: str, target: HidingTarget) -> None:
    for digest in (*target.files, *target.statements):
        say(f"{word}: {digest.hex()}")
    if target.warning:
        say_warning(f"{target.warning}")


def _find_with_hidden(image: str, api: str, data_dir: DataDir) -> HidingTarget:
    """Return what `_find` does, and also the named file or statement if it is hidden already."""
    from facechain.client.administering.hiding import HidingTarget, hash_of_file
    from facechain.client.base.hash_parsing import hash_unless_file
    from facechain.node.image_store.storage.operator_hidden import HiddenImages

    digest = hash_of_file(Path(image)) if Path(image).is_file() else hash_unless_file(image)
    hidden = HiddenImages(data_dir.hidden_pictures)
    try:
        target = _find(image, api, data_dir)
    except (
        NotFoundError,
        UsageError,
    ):  # the node names no hidden attachment, and may have lost the statement
        if digest is None or not (digest in hidden or digest in hidden.statements.ids()):
            raise
        target = HidingTarget(files=(digest,)) if digest in hidden else HidingTarget(statements=(digest,))
    if target.files and digest is not None and digest in hidden:  # the node named only others with its pixels
        target = HidingTarget(files=tuple(dict.fromkeys((*target.files, digest))))
    return target


def _find(text: str, api: str, data_dir: DataDir) -> HidingTarget:
    """Ask the node what `text` names. It is an image's path, a hash, an id, a batch's short id or a link."""
    from facechain.cli.common.hexadecimal import read_hash
    from facechain.client.administering.hiding import find_file, find_target
    from facechain.client.base.api_tokens import ask_node
    from facechain.client.base.hash_parsing import parse_short_id
    from facechain.client.base.links import read_batch_id, read_link
    from facechain.media.dataset.link import is_web_address

    if is_web_address(text):
        digest = read_link(text).batch
    elif Path(text).exists():
        return ask_node(api, data_dir, lambda client: find_file(client, Path(text)))
    elif parse_short_id(text) is not None:
        digest = ask_node(api, data_dir, lambda client: read_batch_id(client, text))
    else:
        digest = read_hash("IMAGE|HASH|BATCH, unless it is an existing file or a link,", text)
    return ask_node(api, data_dir, lambda client: find_target(client, digest))
