"""`facechain network` creates, signs and shows genesis files. Its `upgrade` commands are in `network_upgrade`."""

import json
import shlex
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.key_files_and_passphrases import Passphrases, bare_public_key, open_key, public_key
from facechain.cli.common.options import (
    LongNameOption,
    data_dir_option,
    examples,
    file_option,
    is_typed,
    json_option,
    key_option,
    passphrase_file_option,
)
from facechain.cli.common.output import emit, facts, say_warning
from facechain.cli.common.path_types import PATH_OR_TEXT, PathType
from facechain.cli.errors import CheckFailedError, RefusedError, UsageError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.cli.terminal_text import next_lines
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.steps import Command, Step

from .network_upgrade import upgrade
from .single_server import init_single_server

if TYPE_CHECKING:
    from facechain.consensus.params import Genesis, Params
    from facechain.node.settings.genesis_file import GenesisDocument
    from facechain.system.data_dir import DataDir

GENESIS_ARGUMENT = click.argument("file", type=PathType(dir_okay=False))

PRESET_NAMES = ("standard", "paper", "test")
"""The choices of `--preset`: named sets of parameters for a new network.

They repeat the keys of `network_presets.PRESETS`, so that the help page need not import that module.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class _GenesisOptions:
    """The options of `network init` that describe a new network, apart from its administrators and active producers."""

    name: str
    reserve: str | None
    submitters: tuple[str, ...]
    preset: str
    params: tuple[str, ...]
    version: int
    time_ms: int | None


@click.group()
def network() -> None:
    """Create a network, or upgrade its protocol.

    A genesis file defines a network: its parameters and its initial administrators, miners and submitters.
    Every administrator signs the file, and its hash is the network's id.
    """


network.add_command(upgrade)


@network.command(
    cls=SectionedCommand,
    sections={
        USUAL: [
            "--name",
            "--single-server",
            "--public-url",
            "--admin",
            "--producer",
            "--reserve-producer",
            "--submitter",
            "--out",
            "--dry-run",
            "--passphrase-file",
            "--no-passphrase",
        ],
        "Parameters of the chain": ["--preset", "--param", "--protocol", "--time-ms"],
    },
    epilog=examples(
        "facechain network init --name 'Example Lab' --single-server --public-url https://faces.example.org",
        "facechain network init --name trial --admin alice --producer alice --preset test --out genesis.json",
        "facechain network init --name faces --admin alice --admin 6f1c…9a --admin 03ab…71 \\",
        "    --producer miner --reserve-producer reserve --out genesis.json",
    ),
)
@click.option(
    "--name", required=True, help="Name of the network. With --single-server, this is also the author's name."
)
@click.option(
    "--single-server",
    is_flag=True,
    help="Create the keys, genesis file and settings in the data directory, for a single node that is its "
    "own miner and witness.",
)
@click.option(
    "--public-url", metavar="URL", help="With --single-server: the public address to use in batch links."
)
@click.option(
    "--admin",
    "admins",
    cls=LongNameOption,
    multiple=True,
    metavar="KEY",
    type=PATH_OR_TEXT,
    help="An initial administrator: the name of one of your keys (used to sign the file immediately), or "
    "someone else's public key. Repeatable.",
)
@click.option(
    "--producer",
    "producers",
    cls=LongNameOption,
    multiple=True,
    metavar="KEY",
    type=PATH_OR_TEXT,
    help="An initial miner. At least one is required. Repeatable.",
)
@click.option(
    "--reserve-producer",
    "reserve",
    cls=LongNameOption,
    metavar="KEY",
    type=PATH_OR_TEXT,
    help="An extra miner whose key you keep offline, in case all other miners' keys are lost.",
)
@click.option(
    "--submitter",
    "submitters",
    cls=LongNameOption,
    multiple=True,
    metavar="KEY",
    type=PATH_OR_TEXT,
    help="An initial submitter. Repeatable.",
)
@click.option(
    "--preset",
    type=click.Choice(PRESET_NAMES),
    default=PRESET_NAMES[0],
    help="Parameters to start from: 'standard' targets one block per minute, 'test' one per second, and "
    "'paper' uses a fixed difficulty.",
)
@click.option(
    "--param",
    "params",
    cls=LongNameOption,
    multiple=True,
    metavar="NAME=VALUE",
    help="Change one parameter, as in spacing-ms=2000. Repeatable.",
)
@click.option(
    "--protocol",
    type=click.IntRange(min=1, max=3),
    help="Initial protocol version. Earlier versions cannot undo withdrawals made with a stolen key.  [default: 3]",
)
@click.option(
    "--time-ms",
    type=click.IntRange(min=0, max=2**64 - 1),
    help="Unix time of block 0 in milliseconds.  [default: now]",
)
@file_option("--out", help="File to write; must not exist.")
@click.option("--dry-run", is_flag=True, help="Print the genesis file without signing or writing it.")
@passphrase_file_option
@click.option("--no-passphrase", is_flag=True, help="With --single-server: store the new keys unencrypted.")
@data_dir_option
@json_option
def init(
    *,
    name: str,
    admins: tuple[str, ...],
    producers: tuple[str, ...],
    reserve: str | None,
    submitters: tuple[str, ...],
    preset: str,
    params: tuple[str, ...],
    protocol: int | None,
    time_ms: int | None,
    out: Path | None,
    dry_run: bool,
    passphrase_file: Path | None,
    data_dir: DataDir,
    as_json: bool,
    single_server: bool = False,
    public_url: str | None = None,
    no_passphrase: bool = False,
) -> None:
    """Create and sign the genesis file of a new network.

    For a network run by one organisation, pass --name and --single-server, and then run `facechain node
    start`. If several organisations are involved, specify their keys with --admin and --producer.

    By default, more than half of the administrators must agree on roles and checkpoints, so that two groups
    of them cannot decide differently. Use --param quorum=N to require more. With fewer than three
    administrators, losing one key permanently blocks all such decisions.

    The --reserve-producer key can restart the chain when no other miner is left. Keep that key and its
    passphrase offline.
    """
    from facechain.node.settings.network_presets import RECOMMENDED_VERSION

    version = protocol or RECOMMENDED_VERSION
    draft = partial(
        _draft,
        _GenesisOptions(
            name=name,
            reserve=reserve,
            submitters=submitters,
            preset=preset,
            params=params,
            version=version,
            time_ms=time_ms,
        ),
        data_dir,
    )
    if single_server:
        _refuse_given({"--admin": admins, "--producer": producers, "--out": out}, "cannot be used with")
        passphrases = None if no_passphrase else Passphrases(file=passphrase_file)
        init_single_server(data_dir, name, public_url, draft, passphrases, dry_run=dry_run, as_json=as_json)
    else:
        _refuse_given({"--public-url": public_url, "--no-passphrase": no_passphrase}, "needs")
        _check_options(admins, producers, out, dry_run=dry_run)
        document = draft(admins, producers)
        if dry_run or out is None:
            click.echo(document.encode(), nl=False)
        else:
            document = _sign_and_write(document, out, admins, data_dir, passphrase_file)
            emit(_as_json(document), as_json=as_json, lines=_created_lines(document, out, data_dir))
        _warn_of_quorum(document.genesis)


def _draft(
    options: _GenesisOptions, data_dir: DataDir, admins: Sequence[str], producers: Sequence[str]
) -> GenesisDocument:
    """Return the unsigned genesis of a network with these administrators and producers."""
    from facechain.node.settings.genesis_file import draft_genesis

    reserve, version = [options.reserve] if options.reserve else [], options.version
    try:
        return draft_genesis(
            name=options.name,
            administrators=_keys(data_dir, "--admin", admins),
            producers=_keys(data_dir, "--producer", (*producers, *reserve)),
            submitters=_keys(data_dir, "--submitter", options.submitters),
            params=_params(
                options.preset,
                options.params,
                administrators=len(admins),
                producers=len(producers),
                version=version,
            ),
            version=version,
            time_ms=time.time_ns() // 1_000_000 if options.time_ms is None else options.time_ms,
        )
    except DecodeError as error:
        raise UsageError(error.what, expected=error.expected, got=error.got) from error


def _refuse_given(options: Mapping[str, object], relation: str) -> None:
    """Refuse the first of `options` that has a value. `relation` says how it relates to --single-server."""
    for option, value in options.items():
        if value:
            raise UsageError(f"{option} {relation} --single-server", advice=f"leave out {option}")


def _sign_and_write(
    document: GenesisDocument,
    out: Path,
    admins: Sequence[str],
    data_dir: DataDir,
    passphrase_file: Path | None,
) -> GenesisDocument:
    """Sign a new genesis with each of `admins` that names a local key file, write it to `out`, and return it."""
    from facechain.node.settings.genesis_file import write_document

    for local in admins:
        if bare_public_key(data_dir, local) is None:
            document = document.signed(open_key(data_dir, local, Passphrases(file=passphrase_file)))
    if not document.missing:
        document.complete()
    try:
        write_document(out, document)
    except FileExistsError:
        raise _already_exists(out) from None
    return document


def _created_lines(document: GenesisDocument, out: Path, data_dir: DataDir) -> list[str]:
    """Return the answer of `network init`. It leaves the chain's parameters to `network show`."""
    genesis, missing = document.genesis, len(document.missing)
    rows: list[tuple[str, object]] = [
        ("network id", genesis.network_id.hex()),
        ("genesis file", out),
        *_role_rows(document, genesis),
        ("quorum", f"{genesis.params.quorum} of {len(genesis.administrators)}"),
        ("block interval", f"{genesis.params.spacing_ms / 1_000:g} s"),
        ("protocol", f"version {genesis.version}"),
    ]
    file = shlex.quote(str(out))
    if missing:
        headline = (
            f'DRAFTED: the network "{genesis.name}", which {missing} of its administrators must still sign'
        )
        step = Step(
            "ask each of them to check the file with ",
            Command(f"facechain network show {file}"),
            " and sign it with ",
            Command(f"facechain network sign {file} --key ADMIN"),
        )
    else:
        headline = f'CREATED: the network "{genesis.name}"'
        there = f" --data-dir {shlex.quote(str(data_dir.root))}" if is_typed("data_dir") else ""
        start = Command(f"facechain node start --genesis {file}{there} --mine --mining-key MINER")
        step = Step("start the first node with ", start, ", where MINER is the name of a miner's key")
    return [headline, *facts(rows), *next_lines(step)]


@network.command(epilog=examples("facechain network sign genesis.json --key bob"))
@GENESIS_ARGUMENT
@key_option
@passphrase_file_option
@data_dir_option
@json_option
def sign(file: Path, *, key: str, passphrase_file: Path | None, data_dir: DataDir, as_json: bool) -> None:
    """Add an administrator's signature to a genesis file.

    Before you sign, compare the output of `facechain network show` with what was agreed.
    """
    from facechain.node.settings.genesis_file import read_document, write_document

    document = read_document(file)
    signer = open_key(data_dir, key, Passphrases(file=passphrase_file))
    if signer.public not in document.genesis.administrators:
        raise RefusedError(
            f"key {key} ({signer.public.hex()}) is not an administrator in {file}",
            advice=Step(Command("facechain network show"), " lists the administrators"),
        )
    signed = document.signed(signer)
    if not signed.missing:
        signed.complete()
    write_document(file, signed, replace_existing=True)
    _report(signed, as_json=as_json)


@network.command(
    epilog=examples("facechain network show genesis.json", "facechain network show g.json --json")
)
@GENESIS_ARGUMENT
@json_option
def show(file: Path, *, as_json: bool) -> None:
    """Print and verify a genesis file.

    The exit code is 2 if a signature is missing or the file was changed.
    """
    from facechain.node.settings.genesis_file import read_document

    document = read_document(file)
    if not document.missing:
        document.complete()
    _report(document, as_json=as_json)
    if document.missing:
        raise CheckFailedError(
            f"{file} is signed by only {len(document.signatures)} of {len(document.genesis.administrators)} "
            "administrators",
            advice=Step("each of the other administrators must run ", Command("facechain network sign")),
        )


def _warn_of_quorum(genesis: Genesis) -> None:
    """Warn if a new network's decisions need all administrators, because one lost key would block them forever."""
    count = len(genesis.administrators)
    if genesis.params.quorum >= count:
        say_warning(
            f"the quorum is {count} of {count}, so losing one administrator key permanently blocks all role "
            "grants and checkpoints; for a long-lived network, use at least three administrators, set the "
            "quorum below their number, and back up their keys"
        )


def _params(
    preset: str, settings: Sequence[str], *, administrators: int, producers: int, version: int
) -> Params:
    """Return a new network's consensus parameters: those of `preset`, overridden by the user's `--param` values.

    Raises UsageError if one of those values is invalid.
    """
    from facechain.node.settings.genesis_file import parse_param
    from facechain.node.settings.network_presets import check_new_params, new_network_params

    named = {_field(setting.partition("=")[0]) for setting in settings}
    params = new_network_params(
        preset, administrators=administrators, producers=producers, version=version, named=named
    )
    majority = params.quorum
    for setting in settings:
        name, equals, value = setting.partition("=")
        field = _field(name)
        known = type(params).__dataclass_fields__
        if not equals or field not in known:
            names = ", ".join(item.replace("_", "-") for item in known)
            raise UsageError(
                f"--param {setting[:80]!r} does not set a known parameter",
                advice=f"write NAME=VALUE, where NAME is one of {names}",
            )
        try:
            change: dict[str, Any] = {field: parse_param(field, value.strip())}
        except DecodeError as error:
            raise UsageError(f"--param {name} must be {error.expected}, not {error.got}") from error
        params = replace(params, **change)
    try:
        check_new_params(params)
    except DecodeError as error:
        raise UsageError(f"parameter {error.what}", expected=error.expected, got=error.got) from error
    if params.quorum < majority:
        raise UsageError(
            f"a quorum of {params.quorum} is not more than half of {administrators} administrators",
            advice="raise the quorum; otherwise, two halves of the network could each make a different chain final",
        )
    return params


def _field(name: str) -> str:
    return name.strip().replace("-", "_")


def _keys(data_dir: DataDir, option: str, texts: Sequence[str]) -> tuple[bytes, ...]:
    """Return the sorted public keys for `texts`, which are keys in hex, key names or key files.

    Raises UsageError, naming the command-line option `option`, if a key appears twice.
    """
    keys = tuple(sorted(public_key(data_dir, text) for text in texts))
    if len(set(keys)) != len(keys):
        raise UsageError(f"the same key was passed to {option} twice", advice="specify each key only once")
    return keys


def _report(document: GenesisDocument, *, as_json: bool) -> None:
    emit(_as_json(document), as_json=as_json, lines=_lines(document))


def _as_json(document: GenesisDocument) -> dict[str, Any]:
    return {**json.loads(document.encode()), "complete": not document.missing}


def _lines(document: GenesisDocument) -> list[str]:
    from facechain.node.settings.genesis_file import params_to_json

    genesis = document.genesis
    rows: list[tuple[str, object]] = [
        ("network", genesis.name),
        ("network id", genesis.network_id.hex()),
        ("initial protocol", f"version {genesis.version}"),
        ("time", _time(genesis.time_ms)),
        *_role_rows(document, genesis),
    ]
    rows += [(name.replace("_", "-"), value) for name, value in params_to_json(genesis.params).items()]
    return facts(rows)


def _time(time_ms: int) -> str:
    try:
        return datetime.fromtimestamp(time_ms / 1_000, tz=UTC).isoformat(timespec="milliseconds")
    except OverflowError, ValueError:
        return f"{time_ms} ms, too large to show as a date"


def _role_rows(document: GenesisDocument, genesis: Genesis) -> list[tuple[str, object]]:
    signed = {True: "has not signed", False: "signed"}
    rows: list[tuple[str, object]] = [
        ("administrator", f"{key.hex()}  {signed[key in document.missing]}") for key in genesis.administrators
    ]
    return rows + [(grant.role.label, grant.subject.hex()) for grant in genesis.grants]


def _check_options(
    admins: Sequence[str], producers: Sequence[str], out: Path | None, *, dry_run: bool
) -> None:
    """Check the keys and --out early, so that a mistake is reported before a passphrase is requested."""
    if not admins:
        raise UsageError(
            "a network needs at least one administrator",
            advice="add --single-server to create all the keys automatically, or specify a key with --admin",
        )
    if not producers:
        raise UsageError(
            "a network needs at least one key to mine its blocks", advice="specify a key with --producer"
        )
    if out is None and not dry_run:
        raise UsageError(
            "no output file was specified", advice="add --out FILE, or --dry-run to write nothing"
        )
    if out is not None and out.exists():
        raise _already_exists(out)


def _already_exists(path: Path) -> RefusedError:
    return RefusedError(
        f"{path} already exists, and a genesis file is never overwritten", advice="choose another name"
    )
