"""`facechain view` creates viewers' keys, grants access to encrypted batches, and decrypts their images."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.hexadecimal import batch_id_of, hash_or_file, read_hash
from facechain.cli.common.key_files_and_passphrases import Passphrases, open_key, public_key
from facechain.cli.common.options import (
    LongNameOption,
    api_option,
    data_dir_option,
    examples,
    file_option,
    folder_option,
    json_option,
    passphrase_file_option,
)
from facechain.cli.common.output import emit, facts, say, say_warning
from facechain.cli.common.path_types import PATH_OR_TEXT
from facechain.cli.common.submit_statement import Signing, statement_options
from facechain.cli.errors import RefusedError, UsageError
from facechain.consensus.enums_and_permissions import Kind
from facechain.media.dataset.link import is_web_address
from facechain.node.settings.known_network import known_network

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.decrypting import DecryptionKey, SavedImages
    from facechain.consensus.payloads import ViewGrant
    from facechain.system.data_dir import DataDir

OUT = file_option(
    "--out",
    cls=LongNameOption,
    required=True,
    metavar="FILE",
    help="File to create. It will be readable only by you.",
)


UNPROTECTED = (
    "warning: the viewer's key has no passphrase: anyone who can read {path} can open the images "
    "granted to it"
)


@click.group()
def view() -> None:
    """Share encrypted batches with viewers.

    First the viewer creates a key (`view key`), and the administrators grant them the viewer role (`role
    propose --grant viewer --encryption-key`). The author of an encrypted batch (`submit --encrypt`) then
    grants access (`view grant`), and the viewer decrypts the images (`view show`).
    """


@view.command(
    epilog=examples(
        "facechain view key --out viewer.pem",
        "facechain view key --out viewer.pem --passphrase-file /run/secrets/viewer",
    )
)
@OUT
@click.option("--no-passphrase", is_flag=True, help="Store the key unencrypted; for test networks only.")
@passphrase_file_option
@json_option
def key(*, out: Path, no_passphrase: bool, passphrase_file: Path | None, as_json: bool) -> None:
    """Create a viewer's key for decrypting private images.

    The command prints the public key, which administrators need in order to grant you the viewer role.
    """
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

    from facechain.node.keys.view_keys import public_bytes, write_view_key

    made = X25519PrivateKey.generate()
    passphrase = None if no_passphrase else Passphrases(file=passphrase_file).new(out.name)
    write_view_key(out, made, passphrase)
    if passphrase is None:
        say(UNPROTECTED.format(path=out), is_warning=True)
    public = public_bytes(made).hex()
    emit(
        {"encryption_key": public, "file": str(out)},
        as_json=as_json,
        lines=facts((("encryption key", public), ("file", out))),
    )


@view.command(
    epilog=examples(
        "facechain view grant 9d3e…01 6f1c…9a --key alice --wait 1",
        "facechain view grant 9d3e…01 6f1c…9a --content-key batch.key --key alice --until 5000",
    )
)
@click.argument("batch")
@click.argument("viewer", type=PATH_OR_TEXT)
@file_option(
    "--content-key",
    exists=True,
    cls=LongNameOption,
    metavar="FILE",
    help="The batch's content key: a 32-byte file that only you can read. The key is tested against the "
    "stored images.  [default: the key that `submit --encrypt` used]",
)
@click.option(
    "--until",
    "until_height",
    cls=LongNameOption,
    type=click.IntRange(min=1, max=2**63 - 1),
    metavar="HEIGHT",
    help="Last block at which the grant is valid. Requires protocol version 2.  [default: no end]",
)
@statement_options
def grant(
    *, batch: str, viewer: str, content_key: Path | None, until_height: int | None, signing: Signing
) -> None:
    """Give VIEWER access to an encrypted batch.

    BATCH is the batch's link or id. VIEWER is a public key, or the name of one of your keys. Only the batch's
    author can grant access. The command relies on the node for the viewer's encryption key, so use your own
    node.

    A grant cannot be revoked, because the viewer may keep the content key. Once the chain passes the --until
    height, `view open` and `view show` reject the grant.
    """
    from facechain.client.decrypting import draft_grant

    batch_id = read_hash("BATCH", batch_id_of(batch, signing.api, signing.data_dir))
    viewer_key = public_key(signing.data_dir, viewer)
    given = None if content_key is None else _content_key(content_key)
    author, trusted = signing.open_key(), known_network(signing.data_dir)
    warnings: list[str] = []
    payload = signing.ask(
        lambda client: draft_grant(
            client,
            batch_id,
            viewer_key,
            key=given or author,
            until_height=until_height,
            trusted=trusted,
            on_warning=warnings.append,
        )
    )
    try:
        signing.submit("view grant", Kind.VIEW_GRANT, payload, author=author)
    except RefusedError:
        warnings.clear()  # they are about a grant that does not exist
        raise
    finally:
        for warning in warnings:
            say_warning(warning)


@view.command("open", epilog=examples("facechain view open 51ac…7e --view-key viewer.pem --out batch.key"))
@click.argument("grant_id", metavar="GRANT")
@file_option(
    "--view-key",
    exists=True,
    cls=LongNameOption,
    required=True,
    metavar="FILE",
    help="The viewer's key, from `view key`.",
)
@OUT
@passphrase_file_option
@api_option
@data_dir_option
@json_option
def open_grant(
    *,
    grant_id: str,
    view_key: Path,
    out: Path,
    passphrase_file: Path | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
) -> None:
    """Save a batch's decryption key to a file.

    GRANT is the id of the statement in which the batch's author gave you access (`view grant`). That
    statement contains the batch's key, encrypted for your view key.
    """
    from facechain.client.base.api_tokens import ask_node
    from facechain.client.decrypting import find_grant
    from facechain.media.dataset.seed_store import SeedStore
    from facechain.node.keys import view_keys
    from facechain.node.keys.owner_only_files import create_private_file

    wanted = read_hash("GRANT", grant_id)
    trusted = known_network(data_dir)

    async def find(client: NodeApi) -> tuple[ViewGrant, bytes]:
        status = await client.status()
        network_id = trusted or status.network_id
        return await find_grant(client, wanted, network_id, status.height), network_id

    payload, network_id = ask_node(api, data_dir, find)
    private = view_keys.read_view_key(view_key, Passphrases(file=passphrase_file).existing)
    about = view_keys.KeyWrapContext(network_id=network_id, batch=payload.batch, viewer=payload.viewer)
    content_key = view_keys.unwrap(payload.wrapped_key, private, about)
    create_private_file(out, content_key)
    SeedStore(folder=data_dir.seeds).note_saved_key(content_key)
    say(f"wrote {out}")
    rows = {"batch": payload.batch.hex(), "viewer": payload.viewer.hex()}
    emit({**rows, "file": str(out)}, as_json=as_json, lines=facts(tuple(rows.items())))


@view.command(
    epilog=examples(
        "facechain view show 9d3e…01 --view-key viewer.pem --out faces/",
        "facechain view show 51ac…7e --view-key viewer.pem --out faces/",
        "facechain view show 9d3e…01 --key alice --out faces/",
    )
)
@click.argument("subject", metavar="IMAGE|BATCH", type=PATH_OR_TEXT)
@file_option(
    "--view-key", exists=True, cls=LongNameOption, metavar="FILE", help="The viewer's key, from `view key`."
)
@file_option(
    "--content-key",
    exists=True,
    cls=LongNameOption,
    metavar="FILE",
    help="Decrypt with the batch's content key, from `view open`.",
)
@click.option(
    "--key", metavar="NAME", type=PATH_OR_TEXT, help="Decrypt with the key that registered the batch."
)
@folder_option(
    "--out",
    cls=LongNameOption,
    required=True,
    metavar="FOLDER",
    help="Folder for the images. Existing files are not overwritten.",
)
@passphrase_file_option
@api_option
@data_dir_option
@json_option
def show(
    *,
    subject: str,
    view_key: Path | None,
    content_key: Path | None,
    key: str | None,
    out: Path,
    passphrase_file: Path | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
) -> None:
    """Decrypt the images of a batch that was submitted with --encrypt.

    Specify a BATCH by its link or id, or a single IMAGE by its hash or file. Each image is checked against
    its record on the chain.
    """
    from facechain.client.base.api_tokens import ask_node
    from facechain.client.decrypting import save_images

    if [view_key, content_key, key].count(None) != 2:
        raise UsageError("specify exactly one of --view-key, --content-key and --key")
    passphrases = Passphrases(file=passphrase_file)
    opener: DecryptionKey
    if content_key is not None:
        opener = _content_key(content_key)
    elif view_key is not None:
        from facechain.node.keys.view_keys import read_view_key

        opener = read_view_key(view_key, passphrases.existing)
    else:
        opener = open_key(data_dir, str(key), passphrases)
    named, trusted = batch_id_of(subject, api, data_dir), known_network(data_dir)
    shown = ask_node(
        api,
        data_dir,
        lambda client: save_images(
            client, hash_or_file(named), opener, out, trusted=trusted, is_whole_batch=is_web_address(subject)
        ),
    )
    emit(shown.to_json(), as_json=as_json, lines=_saved_lines(shown))
    shown.check()


def _content_key(path: Path) -> bytes:
    from facechain.node.keys.owner_only_files import read_private_file
    from facechain.node.keys.view_keys import CONTENT_KEY_BYTES

    secret = read_private_file(path, max_bytes=CONTENT_KEY_BYTES)
    if len(secret) != CONTENT_KEY_BYTES:
        size = len(secret) if len(secret) < CONTENT_KEY_BYTES else "more"
        raise UsageError(
            f"{path} is not a content key: it must be {CONTENT_KEY_BYTES} bytes long, not {size}"
        )
    return secret


def _saved_lines(saved: SavedImages) -> list[str]:
    rows: list[tuple[str, object]] = [
        ("batch", saved.batch.hex()),
        ("images", len(saved.files)),
        ("folder", saved.folder),
    ]
    if saved.removed:
        rows.append(("withdrawn or erased", len(saved.removed)))
    if saved.missing:
        rows.append(("not on this node", len(saved.missing)))
    if saved.faults:
        rows.append(("damaged", len(saved.faults)))
    return facts(rows)
