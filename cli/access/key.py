"""`facechain key` creates, lists, exports, imports, links and rotates signing keys. It never prints a private key."""

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.key_files_and_passphrases import (
    NEW_PASSPHRASE,
    Passphrases,
    ledger_key_info,
    open_new_key,
)
from facechain.cli.common.options import (
    data_dir_option,
    examples,
    file_option,
    is_typed,
    json_option,
    passphrase_file_option,
    path_option,
)
from facechain.cli.common.output import columns, emit, facts, say, say_error, warn_of
from facechain.cli.common.path_types import PATH_OR_TEXT, PathType
from facechain.cli.common.submit_statement import Signing, statement_options
from facechain.cli.errors import RefusedError, UsageError
from facechain.consensus.enums_and_permissions import Kind

if TYPE_CHECKING:
    from facechain.client.administering.proof_reach import RotationNames
    from facechain.node.keys.keystore import KeyInfo, Keystore
    from facechain.system.data_dir import DataDir

NAME_ARGUMENT = click.argument("name")
"""The click argument for the name of a key in the data directory."""

UNPROTECTED = "warning: key {name} has no passphrase: anyone who can read {path} can sign with it"


@click.group()
def key() -> None:
    """Create and manage signing keys.

    Keys are encrypted PKCS#8 files in the data directory's `keys` folder. No other copy exists, so export
    each key to a safe place.
    """


@key.command(
    epilog=examples(
        "facechain key new alice",
        "facechain key new alice --passphrase-file /run/secrets/alice",
        "facechain key new tester --no-passphrase",
    )
)
@NAME_ARGUMENT
@passphrase_file_option
@click.option("--no-passphrase", is_flag=True, help="Store the key unencrypted; for test networks only.")
@data_dir_option
@json_option
def new(
    name: str, *, passphrase_file: Path | None, no_passphrase: bool, data_dir: DataDir, as_json: bool
) -> None:
    """Create a signing key, and print its public key.

    To use the key in other commands, pass --key NAME. Before the key can register images or mine, an
    administrator must grant its public key a role, with `facechain role propose`.
    """
    from facechain.node.keys.keystore import Keystore

    keystore = Keystore(data_dir.keys)
    keystore.check_free(name)
    info = keystore.new(name, None if no_passphrase else Passphrases(file=passphrase_file).new(name))
    _report(info, as_json=as_json)


@key.command("list", epilog=examples("facechain key list", "facechain key list --json"))
@data_dir_option
@json_option
def list_keys(*, data_dir: DataDir, as_json: bool) -> None:
    """List the keys in the data directory."""
    from facechain.node.keys.keystore import Keystore, KeystoreError
    from facechain.node.keys.owner_only_files import UnsafePermissions

    keystore = Keystore(data_dir.keys)
    infos: list[KeyInfo] = []
    problems: list[KeystoreError | UnsafePermissions] = []
    for name in keystore.names():
        try:
            infos.append(keystore.info(name))
        except (KeystoreError, UnsafePermissions) as problem:
            problems.append(problem)
    rows = [
        (info.name, info.public.hex(), "external" if info.external else "yes" if info.encrypted else "no")
        for info in infos
    ]
    emit(
        [_as_json(info) for info in infos],
        as_json=as_json,
        lines=columns(("NAME", "PUBLIC KEY", "ENCRYPTED"), rows),
    )
    for further in problems[1:]:
        say_error(further.diagnostics())
    if problems:
        raise problems[0]


@key.command(
    epilog=examples(
        "facechain key show alice",
        'facechain role propose --grant producer "$(facechain key show alice)" --key admin',
    )
)
@NAME_ARGUMENT
@data_dir_option
@json_option
def show(name: str, *, data_dir: DataDir, as_json: bool) -> None:
    """Print a public key, given the key's name or file."""
    info = ledger_key_info(data_dir, name)
    emit(_as_json(info), as_json=as_json, lines=[info.public.hex()])


@key.command(
    epilog=examples(
        "facechain key export alice --out /media/safe/alice.pem",
        "facechain key export alice --out alice.pem --check",
        "facechain key export alice --out alice.pem --new-passphrase",
    )
)
@NAME_ARGUMENT
@path_option("--out", required=True, help="File to write; must not exist.")
@passphrase_file_option
@click.option("--check", is_flag=True, help="Ask for the key's passphrase, and fail if it is wrong.")
@click.option(
    "--new-passphrase", is_flag=True, help="Encrypt the copy with a new passphrase, which you enter twice."
)
@file_option(
    "--new-passphrase-file",
    exists=True,
    help=f"File containing the copy's passphrase. Without it, {NEW_PASSPHRASE} is used, or you are prompted.",
)
@data_dir_option
@json_option
def export(
    name: str,
    *,
    out: Path,
    passphrase_file: Path | None,
    check: bool = False,
    new_passphrase: bool,
    new_passphrase_file: Path | None,
    data_dir: DataDir,
    as_json: bool,
) -> None:
    """Copy a key to an encrypted file (PKCS#8 PEM, mode 0600).

    The copy keeps the key's passphrase unless you choose a new one. If the key is not encrypted, you must
    choose a passphrase for the copy. The output says whether the passphrase was checked.
    """
    from facechain.node.keys.keystore import Keystore, inspect_key_file, write_key_file

    if out.exists():
        raise RefusedError(f"{out} already exists", advice="choose another name")
    keystore = Keystore(data_dir.keys)
    if keystore.info(name).external:
        raise RefusedError(
            f"cannot export key {name}: it is held externally and used through a signing command",
            advice="back it up with your HSM or KMS tools",
        )
    if keystore.info(name).encrypted and not new_passphrase and new_passphrase_file is None:
        is_required = check or is_typed("passphrase_file")
        outcome = _check_passphrase(
            keystore, name, Passphrases(file=passphrase_file), is_required=is_required
        )
        keystore.export(name, out)
    else:
        opened = keystore.open(name, Passphrases(file=passphrase_file).existing)
        fresh = Passphrases(file=new_passphrase_file, variable=NEW_PASSPHRASE).new(name)
        write_key_file(out, opened, fresh)
        outcome = "the key was checked, and the copy opens with the new passphrase"
    _report(inspect_key_file(out), as_json=as_json)
    say(outcome)


def _check_passphrase(keystore: Keystore, name: str, passphrases: Passphrases, *, is_required: bool) -> str:
    """Try the passphrase on key `name`, and return a message with the outcome. Raises only if `is_required`.

    A passphrase from the environment may belong to another key, so it must not prevent a backup.
    """
    from facechain.node.keys.keystore import KeyRefused

    unchecked = "the copy's passphrase was not checked; to check it, export with --check"
    if passphrases.source is None and not is_required:
        return f"note: {unchecked}"
    try:
        keystore.open(name, passphrases.existing)
    except KeyRefused, UsageError:
        if is_required:
            raise
        return f"warning: the passphrase from {passphrases.source} is wrong for key {name}, so {unchecked}"
    return "the passphrase was checked, and it opens the copy"


@key.command("import", epilog=examples("facechain key import alice /media/safe/alice.pem"))
@NAME_ARGUMENT
@click.argument("file", type=PathType(exists=True, dir_okay=False))
@passphrase_file_option
@click.option(
    "--no-passphrase",
    is_flag=True,
    help="If the key file is not encrypted, import it without adding a passphrase.",
)
@data_dir_option
@json_option
def import_key(
    name: str,
    file: Path,
    *,
    passphrase_file: Path | None,
    no_passphrase: bool,
    data_dir: DataDir,
    as_json: bool,
) -> None:
    """Import an Ed25519 key file as NAME.

    An encrypted key keeps its passphrase. Files from other programs work too, such as those created by
    `openssl genpkey -algorithm ed25519`.
    """
    from facechain.node.keys.keystore import Keystore

    passphrases = Passphrases(file=passphrase_file)
    info = Keystore(data_dir.keys).import_file(
        name, file, ask=passphrases.existing, passphrase=None if no_passphrase else passphrases.new
    )
    _report(info, as_json=as_json)


@key.command(epilog=examples("facechain key link alice alice.pub --sign-command /usr/local/bin/sign-alice"))
@NAME_ARGUMENT
@click.argument("public_key", type=PathType(exists=True, dir_okay=False))
@click.option(
    "--sign-command",
    metavar="COMMAND",
    required=True,
    help="Program that reads data from standard input and writes its 64-byte Ed25519 signature to standard output.",
)
@data_dir_option
@json_option
def link(name: str, public_key: Path, *, sign_command: str, data_dir: DataDir, as_json: bool) -> None:
    """Add a key held in an HSM or KMS, under the name NAME.

    PUBLIC_KEY is a file containing the Ed25519 public key, in PEM or DER format. The signing command is
    tested immediately, and then run whenever a signature is needed. It must not log signatures, because a
    signature can be used to decrypt a private batch.
    """
    from facechain.node.keys.keystore import Keystore

    _report(Keystore(data_dir.keys).link(name, public_key, sign_command), as_json=as_json)


@key.command(
    epilog=examples(
        "facechain key rotate alice-2 --key alice --wait 1",
        "facechain key rotate alice-2 --key alice --passphrase-file old --new-passphrase-file new",
    )
)
@click.argument("new_key", metavar="NEW", type=PATH_OR_TEXT)
@click.option(
    "--force",
    is_flag=True,
    help="Rotate an administrator's key even if new proof files would no longer verify on other machines.",
)
@file_option(
    "--new-passphrase-file",
    exists=True,
    help=f"File containing the passphrase for NEW. Without it, {NEW_PASSPHRASE} is used. Your usual "
    "passphrase is also tried.",
)
@statement_options
def rotate(
    *, new_key: str, signing: Signing, force: bool = False, new_passphrase_file: Path | None = None
) -> None:
    """Transfer all roles from --key to another key, NEW.

    NEW must be one of your own keys and must not have a role yet. Afterwards, the old key can no longer sign statements,
    but its registrations stay under its name. Grant viewers access to the old key's private batches first,
    because NEW cannot grant that access. If a node mines with the old key, make NEW its mining key. Restart any marking
    clients with NEW, and they will register the images that are still queued under the old key.
    """
    from facechain.client.administering.proof_reach import has_checkpoint
    from facechain.client.administering.role_checks import check_rotation
    from facechain.consensus.base.signing import Purpose
    from facechain.consensus.payloads import KeyRotate

    old = signing.author()
    new = open_new_key(
        signing.data_dir,
        new_key,
        new=Passphrases(file=new_passphrase_file, variable=NEW_PASSPHRASE),
        usual=Passphrases(file=signing.passphrase_file),
    )
    consent = new.sign(Purpose.KEY_ROTATE, signing.ask(old.greet).network_id, old.key.public)
    only_warns = force or not signing.ask(has_checkpoint)
    names = _rotation_names(new_key, signing)
    warn_of(signing.ask(lambda client: check_rotation(client, old.key.public, force=only_warns, names=names)))
    signing.submit(
        "rotation", Kind.KEY_ROTATE, KeyRotate(new_key=new.public, consent=consent), author=old.key
    )


def _rotation_names(new_key: str, signing: Signing) -> RotationNames:
    """Collect the key names and the options that the user typed, for the commands in the advice."""
    from facechain.client.administering.proof_reach import RotationNames
    from facechain.client.base.node_url import without_credentials

    def typed(parameter: str, value: object) -> tuple[str, ...]:
        return (f"--{parameter.replace('_', '-')}", str(value)) if is_typed(parameter) else ()

    return RotationNames(
        old=signing.key,
        new=new_key,
        options=(*typed("api", without_credentials(signing.api)), *typed("data_dir", signing.data_dir.root)),
        signing_options=typed("passphrase_file", signing.passphrase_file),
    )


def _report(info: KeyInfo, *, as_json: bool) -> None:
    if not info.encrypted and not info.external:
        say(UNPROTECTED.format(name=info.name, path=info.path), is_warning=True)
    lines = facts((("name", info.name), ("public key", info.public.hex()), ("file", info.path)))
    emit(_as_json(info), as_json=as_json, lines=lines)


def _as_json(info: KeyInfo) -> dict[str, Any]:
    return {
        "name": info.name,
        "kind": info.kind.value,
        "public_key": info.public.hex(),
        "encrypted": info.encrypted,
        "external": info.external,
        "file": str(info.path),
    }
