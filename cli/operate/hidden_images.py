"""`facechain node picture` lets an operator stop their own node from serving particular registered images."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from ..common.options import api_option, data_dir_option, examples, json_option
from ..common.output import emit, say
from ..errors import NotFoundError

if TYPE_CHECKING:
    from ...node.settings.data_dir import DataDir


@click.group()
def picture() -> None:
    """Hide registered images on this node, or show them again."""


@picture.command(
    name="hide",
    epilog=examples("facechain node picture hide 9d3e…01", "facechain node picture hide face.png"),
)
@click.argument("image", metavar="IMAGE|HASH")
@api_option
@data_dir_option
def hide_command(*, image: str, api: str, data_dir: DataDir) -> None:
    """Stop this node from showing or serving a registered image.

    A running node applies this at once. The registration stays on the chain, and other nodes are not
    affected. To delete a file from all nodes, use `facechain erase`.
    """
    from ...node.image_store.operator_hidden import hide

    for digest in _file_hashes(image, api, data_dir):
        hide(data_dir.hidden_pictures, digest)
        say(f"hidden: {digest.hex()}")


@picture.command(name="show", epilog=examples("facechain node picture show 9d3e…01"))
@click.argument("image", metavar="IMAGE|HASH")
@api_option
@data_dir_option
def show_command(*, image: str, api: str, data_dir: DataDir) -> None:
    """Show a hidden image again."""
    from ...node.image_store.operator_hidden import show_again

    for digest in _file_hashes(image, api, data_dir):
        show_again(data_dir.hidden_pictures, digest)
        say(f"shown: {digest.hex()}")


@picture.command(name="list", epilog=examples("facechain node picture list"))
@data_dir_option
@json_option
def list_command(*, data_dir: DataDir, as_json: bool) -> None:
    """List the file hashes of the hidden images."""
    from ...node.image_store.operator_hidden import HiddenImages

    hashes = [digest.hex() for digest in HiddenImages(data_dir.hidden_pictures).all()]
    emit(hashes, as_json=as_json, lines=hashes or ["no hidden images"])


def _file_hashes(image: str, api: str, data_dir: DataDir) -> set[bytes]:
    """Ask the node for the hashes of all registered files that show `image`, which is an image's path or hash."""
    from ...node.client.auditing.image_reading import open_image
    from ...node.client.base.api_tokens import ask_node
    from ..common.hexadecimal import hash_unless_file, read_hash

    digest = hash_unless_file(image)
    if digest is None and Path(image).exists():
        opened = open_image(Path(image))
        digest = opened.pixel_hash or opened.file_hash
    digest = digest or read_hash("IMAGE|HASH, unless it is an existing file,", image)
    registrations = ask_node(api, data_dir, lambda client: client.registrations(digest))
    files = {item.file_hash for item in registrations if item.file_hash is not None}
    if not files:
        raise NotFoundError(f"no registered image has the hash {digest.hex()}")
    return files
