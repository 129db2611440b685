"""Defines the node's settings (`NodeConfig`), loads them, and renders them for `--print-config`.

Explicit overrides take precedence over environment variables, then the TOML file, then the defaults. Only the
form of each value is checked here; whether a port is free or a key exists is checked where it is used.
"""

# `_setting` only makes dataclass fields, which is what RUF009 cannot see.
# ruff: noqa: RUF009

import dataclasses
import difflib
import json
import os
import re
import textwrap
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final

from facechain.consensus.base.exit_codes import CodedError, ExitCode, truncate
from facechain.media.dataset.link import is_public_address
from facechain.node.wire.limits import MAX_HTTP_BODY_BYTES
from facechain.system.data_dir import CHAIN_FILE, KEY_FILE, DataDir, default_data_dir
from facechain.system.files.bounded_read import read_bounded
from facechain.system.users import real_uid

from .text_files import read_toml, unreadable_byte
from .value_types import (
    BUCKET,
    CHAINWORK,
    COMMAND,
    ENDPOINT,
    FLAG,
    KEY,
    KEY_NAME,
    MIRROR_URLS,
    NETWORK_ID,
    ORIGIN,
    PATH,
    PATH_OR_URL,
    PATTERN,
    PEER,
    PEER_PORT,
    PINNED,
    PUBLIC_KEY,
    PUBLIC_URL,
    URL,
    URLS,
    Endpoint,
    PeerPattern,
    PinnedBlock,
    SettingType,
    choice,
    listed,
    whole,
)

ENVIRONMENT_PREFIX: Final = "FACECHAIN_NODE_"
CONFIG_VARIABLE: Final = "FACECHAIN_NODE_CONFIG"
"""The environment variable that names a configuration file to use instead of the data directory's."""
FOREIGN_VARIABLES: Final = ("START_", "CONFIG", "PORT", "SERVICE_")
"""Prefixes that, after `FACECHAIN_NODE_`, mark an environment variable as not being a node setting.

Such variables are ignored instead of being reported as unknown settings. They are options of commands, or are
set by Docker and Kubernetes for a service called facechain-node.
"""
IGNORED_SETTING: Final = "wire_version"
"""A setting that stored configurations may contain. It has no effect, because there is only one wire version."""

MAX_FILE_BYTES: Final = 2**20
GOT_CHARACTERS_MAX: Final = 80
COMMENT_COLUMNS: Final = 98
WORKERS_MAX: Final = 1024
CONNECTIONS_MAX: Final = 10_000
HEIGHT_MAX: Final = 2**63 - 1
DEFAULT_WITNESS_DEPTH: Final = 6
IMAGE_MIB_MAX: Final = 64
"""The highest allowed value of the setting `max_image_mib`. Clients refuse to download larger images."""
UPLOADED_IMAGES_MIB: Final = 2**20
"""The default quota for uploaded images, 1 TiB. Most disks fill up before it is reached."""
DOWNLOADS_AT_ONCE: Final = 4
DOWNLOADS_AT_ONCE_MAX: Final = 64
"""A download counts as a visitor's request for as long as it runs, so this leaves most of those to the pages."""
DOWNLOAD_PORTRAITS_MAX: Final = 10_000


class SettingsError(CodedError):
    """A setting is unknown or invalid, or the configuration file cannot be read."""

    code = "config"
    exit_code = ExitCode.USAGE


def _setting(default: object, kind: SettingType, about: str) -> Any:
    return dataclasses.field(default=default, metadata={"kind": kind, "about": about})


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeConfig:
    """A node's validated settings. Paths are absolute."""

    data_dir: Path = dataclasses.field(
        default_factory=default_data_dir,
        metadata={
            "kind": PATH,
            "about": (
                "the folder where the node keeps its store, keys and settings; default: the user's data "
                "folder, ~/.local/share/facechain on Linux"
            ),
        },
    )
    genesis: Path | str | None = _setting(
        None,
        PATH_OR_URL,
        "the genesis file that defines the network, or the URL of a node that serves it; default: "
        "genesis.json in the data directory, which the node downloads from `peers` when it first starts",
    )
    network_id: str = _setting(
        "",
        NETWORK_ID,
        "the expected network id; required if `genesis` is a URL, or to join through `peers` "
        "non-interactively",
    )
    listen: Endpoint = _setting(
        Endpoint(host="0.0.0.0", port=PEER_PORT),  # noqa: S104 - a peer is meant to be reached
        ENDPOINT,
        "the address on which the node accepts connections from peers",
    )
    advertise: Endpoint | None = _setting(
        None, ENDPOINT, "the address or host name at which peers reach the node, if it differs from `listen`"
    )
    api: Endpoint = _setting(
        Endpoint(host="127.0.0.1", port=7441), ENDPOINT, "the address of the HTTP API and the explorer"
    )
    public_url: str = _setting(
        "",
        PUBLIC_URL,
        "the explorer's public URL, which is used in links to batches; set it if the node is behind "
        "a proxy, for example; default: "
        "`detector_url`",
    )
    mirror_urls: tuple[str, ...] = _setting(
        (),
        MIRROR_URLS,
        "the URLs of up to three nodes that mirror this one; they are included in links, so that the "
        "links still work if this node becomes unavailable",
    )
    operator_url: str = _setting(
        "",
        URL,
        "a page that tells visitors where to get facechain and who to contact; batch pages show this "
        "link as information from the operator",
    )
    downloads_at_once: int = _setting(
        DOWNLOADS_AT_ONCE,
        whole(0, DOWNLOADS_AT_ONCE_MAX),
        "the maximum number of batch downloads (zip files or tables) served at the same time; 0 disables downloads",
    )
    download_portraits_max: int = _setting(
        DOWNLOAD_PORTRAITS_MAX,
        whole(0, 2**32),
        "the maximum number of portraits that the node regenerates for one zip file when it does not have "
        "the images; all downloads share one CPU core",
    )
    api_token_file: Path | None = _setting(
        None,
        PATH,
        "the file containing the token for write requests; default: api-token in the data directory",
    )
    api_admin_token_file: Path | None = _setting(
        None,
        PATH,
        "the file containing the token for changing peers and bans; default: admin-token in the data "
        "directory",
    )
    api_admin: tuple[PeerPattern, ...] = _setting(
        (),
        listed(PATTERN),
        "the addresses from which peers and bans may be changed, in addition to this machine's own",
    )
    api_read_token: bool = _setting(
        default=False,
        kind=FLAG,
        about="whether read-only requests also require a token; the node then admits only named peers",
    )
    api_detect_only: bool = _setting(
        default=False,
        kind=FLAG,
        about="whether to serve only the /detect page and the routes that it needs; the node then admits only named peers",
    )
    api_faces: bool = _setting(
        default=True,
        kind=FLAG,
        about="whether to serve faces at /v1/batches/ID/faces/TEXT, so that other sites can embed them",
    )
    api_origins: tuple[str, ...] = _setting(
        (), listed(ORIGIN), "origins whose web pages may read the API (CORS); * allows all"
    )
    peers: tuple[Endpoint, ...] = _setting(
        (), listed(PEER), "peers that the node always stays connected to; the default port is 7440"
    )
    max_inbound: int = _setting(
        64, whole(0, CONNECTIONS_MAX), "the maximum number of incoming peer connections"
    )
    max_outbound: int = _setting(
        8, whole(0, CONNECTIONS_MAX), "the maximum number of outgoing connections to discovered peers"
    )
    allow: tuple[PeerPattern, ...] = _setting(
        (),
        listed(PATTERN),
        "if this list is not empty, the node connects to and accepts connections from these peers only",
    )
    deny: tuple[PeerPattern, ...] = _setting(
        (), listed(PATTERN), "peers that the node never connects to or accepts connections from"
    )
    mirror: bool = _setting(
        default=False,
        kind=FLAG,
        about=(
            "whether to keep every published file permanently, as if it had been uploaded to this node; "
            "once enabled, mirroring stays on until this is set to false"
        ),
    )
    mirror_authors: tuple[str, ...] = _setting(
        (),
        listed(PUBLIC_KEY),
        "if this list is not empty, the node mirrors only files published by these keys and their successors",
    )
    mirror_peers: tuple[PeerPattern, ...] = _setting(
        (),
        listed(PATTERN),
        "mirrors that may download this node's files at full speed, even if this node's API is closed to visitors; "
        "nodes in `peers` and `allow` have the same access",
    )
    fetched_images_mib: int = _setting(
        1024, whole(0, 2**30), "the space for images fetched from peers, in MiB; 0 disables fetching"
    )
    uploaded_images_mib: int = _setting(
        UPLOADED_IMAGES_MIB,
        whole(0, 2**40),
        "the space for uploaded and mirrored files, in MiB; once it is full, new files are refused",
    )
    max_image_mib: int = _setting(
        MAX_HTTP_BODY_BYTES >> 20,
        whole(1, IMAGE_MIB_MAX),
        "the maximum size of an uploaded image, in MiB",
    )
    image_store: str = _setting(
        "",
        BUCKET,
        "where to store uploaded images, as s3://BUCKET/PREFIX; if this is empty, images are kept in the data "
        "directory; the node remembers its bucket until another value is set, or an empty one in config.toml",
    )
    references_mib: int = _setting(
        10_240,
        whole(0, 2**30),
        "the space, in MiB, for small copies of unpublished images, which are used to confirm visual "
        "matches and are never shown; the oldest copies are deleted first, and 0 disables them",
    )
    mine: bool = _setting(
        default=False, kind=FLAG, about="whether to mine blocks; requires a key with the producer role"
    )
    mining_key: str | None = _setting(None, KEY, "the key that signs the mined blocks")
    mining_backend: str = _setting(
        "auto",
        choice("auto", "hashlib", "compiled", "numba", "cuda"),
        "how to search for nonces. `auto` uses compiled code if the `mining` extra is installed, and "
        "otherwise `hashlib`, a plain Python loop. `cuda` uses an NVIDIA GPU and requires the `producer` "
        "extra and a C compiler. `facechain mine bench` compares them. If the backend you choose fails, "
        "the node falls back to `hashlib` and reports why in the log, `node status` and `doctor`",
    )
    mining_workers: int = _setting(1, whole(1, WORKERS_MAX), "the number of processes that search for nonces")
    mining_pacing: bool = _setting(
        default=True,
        kind=FLAG,
        about=(
            "whether the miner keeps to the block interval, so that the difficulty stays low; pacing never "
            "applies on test networks or at a fixed difficulty"
        ),
    )
    mining_catch_up: bool = _setting(
        default=True,
        kind=FLAG,
        about=(
            "whether a miner whose store was restored or lost waits until it has caught up with one of its "
            "`peers`; `false` also stops the miner from waiting for lost final blocks, but only `db "
            "restore --abandon-final-blocks` releases keys from their votes for those blocks"
        ),
    )
    witness_key: str | None = _setting(
        None,
        KEY,
        "an administrator key that the node itself uses to vote for checkpoints; if you set this, "
        "anyone who compromises the server also gets that key",
    )
    witness_depth: int = _setting(
        DEFAULT_WITNESS_DEPTH,
        whole(0, HEIGHT_MAX),
        "how many blocks must follow a block before `witness_key` votes for it; 0 counts as the default while "
        "more than one key may mine",
    )
    author_name: str = _setting(
        "",
        KEY_NAME,
        "the name under which this machine publishes. If it is set, `produce` and `submit` sign with "
        "`mining_key` by default. If that key has no name yet, the node proposes this one, using "
        "`witness_key`",
    )
    minimum_chainwork: int = _setting(
        0, CHAINWORK, "the minimum total work that a chain of headers must have before the node stores it"
    )
    checkpoints: tuple[PinnedBlock, ...] = _setting((), listed(PINNED), "blocks that the chain must contain")
    max_reorg: int = _setting(
        1000,
        whole(0, HEIGHT_MAX),
        "the maximum number of blocks that a reorganisation may replace; deeper ones are refused",
    )
    deep_reorg: int = _setting(
        6, whole(1, HEIGHT_MAX), "the number of blocks that a reorganisation must replace to raise an alarm"
    )
    c2pa_trust: Path | None = _setting(
        None,
        PATH,
        "a PEM file of the certificate authorities that the node and the commands trust for C2PA signatures",
    )
    c2pa_tsa_trust: Path | None = _setting(
        None, PATH, "a PEM file of certificate authorities that are trusted only for C2PA timestamps"
    )
    mark_certificate: Path | None = _setting(
        None,
        PATH,
        "a PEM file of the certificate chain used to sign marked images; default: certificate/chain.pem",
    )
    mark_certificate_key: Path | None = _setting(
        None,
        PATH,
        "the private key for `mark_certificate`, in a file with mode 0600; default: certificate/key.pem",
    )
    mark_sign_command: str = _setting(
        "",
        COMMAND,
        "a program that signs marked images, for example with a key in an HSM; use it instead of "
        "mark_certificate_key",
    )
    mark_time_stamp: str = _setting(
        "",
        URLS,
        "the RFC 3161 authority that timestamps each marked image, followed by any fallbacks; if empty, "
        "images are not timestamped",
    )
    detector_url: str = _setting("", URL, "the node's public URL, as stated in its signed detection results")
    detector_certificate: Path | None = _setting(
        None,
        PATH,
        "a PEM file of the certificate chain used to sign detection results; by default, results are "
        "signed with the node key",
    )
    detector_certificate_key: Path | None = _setting(
        None, PATH, "the private key for `detector_certificate`, in a file with mode 0600"
    )
    log_level: str = _setting(
        "info", choice("debug", "info", "warning", "error"), "the lowest level that is written to the log"
    )
    log_json: bool = _setting(
        default=False, kind=FLAG, about="whether to write each log line as a JSON object"
    )

    @property
    def layout(self) -> DataDir:
        """The paths of the files in the data directory."""
        return DataDir(root=self.data_dir)

    @property
    def link_address(self) -> str | None:
        """The address that links to this node's batches have, if the settings name one."""
        url = self.public_url or self.detector_url.rstrip("/").removesuffix("/detect")
        return url if is_public_address(url) else None

    @property
    def genesis_file(self) -> Path:
        """The path of the genesis file: the setting `genesis` unless that is a URL, or else its default."""
        return self.genesis if isinstance(self.genesis, Path) else self.layout.genesis_file

    @property
    def certificate_files(self) -> tuple[Path, Path]:
        """The paths of the certificate chain that signs marked images and of its key, with defaults applied."""
        folder = self.layout.certificate
        return self.mark_certificate or folder / CHAIN_FILE, self.mark_certificate_key or folder / KEY_FILE

    @property
    def token_file(self) -> Path:
        """The path of the API token's file: the setting `api_token_file`, or its default."""
        return self.api_token_file or self.layout.api_token_file

    @property
    def admin_token_file(self) -> Path:
        """The path of the admin token's file: the setting `api_admin_token_file`, or its default."""
        return self.api_admin_token_file or self.layout.admin_token_file


SETTINGS: Final[Mapping[str, dataclasses.Field[Any]]] = MappingProxyType(
    {field.name: field for field in dataclasses.fields(NodeConfig)}
)
"""Each setting's dataclass field, by name. Its `metadata` has the value's `kind` and the help text `about`."""


def load_config(
    *,
    overrides: Mapping[str, object] | None = None,
    environment: Mapping[str, str] | None = None,
    config_file: Path | None = None,
    runs_commands: bool = False,
) -> NodeConfig:
    """Load the node's settings. Overrides win over environment variables, which win over the configuration file.

    Args:
        overrides: values by setting name, as text or as TOML types. A value of None is ignored.
        environment: the environment variables.
        config_file: a file that must exist. Default: the one that the variable `FACECHAIN_NODE_CONFIG` names,
            else `config.toml` in the data directory, if present.
        runs_commands: the caller may run the signing command that the settings name.

    Raises:
        SettingsError: a setting is unknown or invalid, or the file cannot be read. With `runs_commands`, also
            if root would run a command from another user's file.
    """
    return NodeConfig(
        **given_settings(
            overrides=overrides, environment=environment, config_file=config_file, runs_commands=runs_commands
        )
    )


def given_settings(
    *,
    overrides: Mapping[str, object] | None = None,
    environment: Mapping[str, str] | None = None,
    config_file: Path | None = None,
    runs_commands: bool = False,
) -> dict[str, Any]:
    """Return the settings that do not come from the defaults, by name. Arguments and errors are those of `load_config`."""
    environment = environment or {}
    explicit = _from_overrides(overrides or {})
    surrounding = _from_environment(environment)
    top = {**surrounding, **explicit}
    named = config_file or (Path(environment[CONFIG_VARIABLE]) if environment.get(CONFIG_VARIABLE) else None)
    is_root_command = runs_commands and real_uid() == 0 and "mark_sign_command" not in top
    if named is not None:
        values = _from_file(named.expanduser().absolute(), is_root_command=is_root_command)
        return _with_remembered({**values, **top})
    root: Path = top.get("data_dir") or default_data_dir()
    found = DataDir(root=root).config_file
    values = _from_file(found, is_root_command=is_root_command) if found.exists() else {}
    if values.get("data_dir", root) != root:
        raise SettingsError(
            f"{found} sets data_dir to {values['data_dir']}, but the file is in {root}",
            advice="remove the line, or pass the file with --config",
        )
    return _with_remembered({**values, **top, "data_dir": root})


def _with_remembered(values: dict[str, Any]) -> dict[str, Any]:
    """Add the ports of the node's first start (see `free_ports`), and its last `mirror` and bucket. `values` win."""
    layout = DataDir(root=values.get("data_dir") or default_data_dir())
    remembered = {
        layout.ports_file: ("listen", "api"),
        layout.mirror_file: ("mirror",),
        layout.bucket_file: ("image_store",),
    }
    for path, names in remembered.items():
        kept = _from_file(path, is_root_command=False) if os.access(path, os.R_OK) else {}
        values = {name: kept[name] for name in names if name in kept} | values
    return values


def trust_list_files(data_dir: DataDir, environment: Mapping[str, str]) -> tuple[Path | None, Path | None]:
    """Return the paths of the node's two lists of trusted C2PA authorities: for signers, and for time stamps.

    They are read from the node's settings, so that commands trust the same authorities. A path is None if
    unset.
    """
    own = {
        name: text
        for name, text in environment.items()
        if name == CONFIG_VARIABLE or name.startswith(f"{ENVIRONMENT_PREFIX}C2PA_")
    }
    is_default = not own.get(CONFIG_VARIABLE) and data_dir.config_file.exists()
    config = load_config(
        overrides={"data_dir": str(data_dir.root)},
        environment=own,
        config_file=data_dir.config_file if is_default else None,
    )
    return config.c2pa_trust, config.c2pa_tsa_trust


def publishing_key(data_dir: DataDir) -> str | None:
    """Return the key with which a data directory's settings publish under `author_name`, if they have that name."""
    if not data_dir.config_file.exists():
        return None
    config = load_config(overrides={"data_dir": str(data_dir.root)}, config_file=data_dir.config_file)
    return config.mining_key if config.author_name else None


def render_config(config: NodeConfig, names: Iterable[str] = SETTINGS) -> str:
    """Return the settings `names` as the text of a TOML configuration file. Unset settings are commented out."""
    lines: list[str] = []
    for key in names:
        setting, value = SETTINGS[key], getattr(config, key)
        lines += (f"# {line}" for line in textwrap.wrap(setting.metadata["about"], COMMENT_COLUMNS))
        lines.append(
            f"# {key} =" if value is None else f"{key} = {_toml(setting.metadata['kind'].write(value))}"
        )
    return "\n".join(lines) + "\n"


def _from_overrides(overrides: Mapping[str, object]) -> dict[str, Any]:
    values = {}
    for key, value in overrides.items():
        _check_known(key, "override", SETTINGS)
        if value is not None:
            values[key] = _read(
                key, value, f"--{key.replace('_', '-')}", Path.cwd(), is_text=isinstance(value, str)
            )
    return values


def _from_environment(environment: Mapping[str, str]) -> dict[str, Any]:
    """Parse the `FACECHAIN_NODE_*` variables into settings. Empty variables are ignored."""
    names = {f"{ENVIRONMENT_PREFIX}{key.upper()}": key for key in SETTINGS}
    values = {}
    for name, text in environment.items():
        if not name.startswith(ENVIRONMENT_PREFIX) or name == ENVIRONMENT_PREFIX + IGNORED_SETTING.upper():
            continue
        if name not in names and name.removeprefix(ENVIRONMENT_PREFIX).startswith(FOREIGN_VARIABLES):
            continue
        _check_known(name, "environment", names)
        if text:
            values[names[name]] = _read(names[name], text, name, Path.cwd(), is_text=True)
    return values


def _from_file(path: Path, *, is_root_command: bool) -> dict[str, Any]:
    """Read the node's settings from a TOML file.

    `is_root_command` is true if the process runs as root and would execute the file's `mark_sign_command`. A
    file that sets that command must then belong to root.
    """
    try:
        with path.open("rb") as file:
            data, owner = read_bounded(file, MAX_FILE_BYTES), os.fstat(file.fileno()).st_uid
        if len(data) > MAX_FILE_BYTES:
            raise SettingsError(
                f"{path} is too large for a settings file: the limit is {MAX_FILE_BYTES} bytes"
            )
        table = read_toml(data)
    except OSError as error:
        raise SettingsError(f"cannot read {path}: {error.strerror}", advice="check --config") from error
    except UnicodeDecodeError as error:
        raise SettingsError(f"{path} is not UTF-8 text: {unreadable_byte(error)}") from error
    except (ValueError, RecursionError) as error:
        # Besides TOMLDecodeError, this catches a number of 5,000 digits, or 1,000 nested brackets.
        raise SettingsError(f"{path} is not valid TOML: {error}") from error
    table.pop(IGNORED_SETTING, None)
    for key, value in table.items():
        if isinstance(value, dict):
            raise SettingsError(
                f"{path}: a settings file cannot have sections",
                advice=f"remove the heading [{truncate(key, GOT_CHARACTERS_MAX)}]",
            )
        _check_known(key, str(path), SETTINGS)
    if is_root_command and owner and table.get("mark_sign_command"):
        raise SettingsError(
            f"{path} sets mark_sign_command, but belongs to user {owner}, so the command will not be run as "
            "root",
            advice="start the node as that user, or use --config with a file owned by root",
        )
    return {
        key: _read(key, value, f"{path}: {key}", path.parent, is_text=False) for key, value in table.items()
    }


def _read(key: str, value: object, place: str, base: Path, *, is_text: bool) -> Any:
    kind: SettingType = SETTINGS[key].metadata["kind"]
    try:
        result = kind.read(kind.text(value) if is_text and isinstance(value, str) else value)
    except (ValueError, RuntimeError) as error:  # RuntimeError: a home directory (~user) that does not exist
        raise SettingsError(_refusal(kind, value, place, is_text=is_text)) from error
    return (base / result).absolute() if isinstance(result, Path) else result


def _refusal(kind: SettingType, value: object, place: str, *, is_text: bool) -> str:
    """Say why `value` is not of type `kind`. Of a list, name the first invalid item."""
    if is_text and isinstance(value, str) and (fault := _quoting_fault(kind, value)):
        return f"{place}: {_shown(value)} {fault}"
    items = kind.text(value) if kind.item and is_text and isinstance(value, str) else value
    if kind.item and isinstance(items, list | tuple):
        for item in items:
            try:
                kind.item.read(item)
            except ValueError:
                if isinstance(item, str) and re.search(r"[^\s,;][\s,;]+[^\s,;]", item):
                    how = (
                        "separate them with commas"
                        if is_text
                        else "quote each one separately, with commas between them"
                    )
                    return f"{place}: {_shown(item)} contains several items; {how}"
                return _refusal(kind.item, item, f"{place}: each item", is_text=is_text)
    fault = kind.fault(value) if isinstance(value, str) else ""
    if not fault and not is_text and isinstance(value, str) and kind.text is not str:
        with suppress(ValueError):
            fault = f"write {_toml(kind.read(kind.text(value)))}, without quotes"
    advice = f"; {truncate(fault, 2 * GOT_CHARACTERS_MAX)}" if fault else ""
    return f"{place} must be {kind.expected}, not {_shown(value)}{advice}"


def _quoting_fault(kind: SettingType, text: str) -> str:
    """Name the quotes or list brackets in an option or variable, if it is valid without them or has quotes at all.

    `docker run --env-file` keeps the quotes around a value, and people copy lists from config.toml.
    """
    unquoted = re.sub("[\"'\u2018\u2019\u201c\u201d]", "", text).strip()
    plain = {unquoted: "quotes"} if unquoted != text.strip() else {}
    if kind.item and unquoted.startswith("[") and unquoted.endswith("]"):
        plain[unquoted[1:-1].strip()] = "quotes and brackets" if plain else "brackets"
    for value, extra in plain.items():
        with suppress(ValueError, RuntimeError):
            kind.read(kind.text(value))
            example = truncate(",".join(kind.text(value)) if kind.item else value, 2 * GOT_CHARACTERS_MAX)
            return f"contains {extra}; " + (f"write {example}, without them" if example else "leave it empty")
    return "contains quotes; write it without them" if unquoted in plain else ""


def _check_known(key: str, place: str, known: Mapping[str, object]) -> None:
    if key in known:
        return
    near = difflib.get_close_matches(key[:GOT_CHARACTERS_MAX], known, n=1, cutoff=0.0)
    raise SettingsError(f"{place}: unknown setting {_shown(key)}; did you mean {near[0]!r}?")


def _shown(value: object) -> str:
    return truncate(repr(value), GOT_CHARACTERS_MAX)


def _toml(value: object) -> str:
    """Write a string, integer, boolean or list as TOML. That is the same as JSON, except that DEL is escaped."""
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
