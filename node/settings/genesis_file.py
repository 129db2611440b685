"""Reads and writes genesis.json, the human-readable form of a network's `Genesis`.

The file may still lack some administrators' signatures. The network id is computed from the canonical
encoding, not from the JSON. Parsing is strict (unknown, missing and repeated keys are refused), and a
complete genesis is always validated by `check_genesis`.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, fields, replace
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.signing import LedgerKey, Purpose, verify_signature
from facechain.consensus.base.steps import Command, Step, StepKind
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.params import (
    ADDED_PARAMS,
    MAX_ADMINISTRATORS,
    MAX_GRANTS,
    MAX_NETWORK_NAME_BYTES,
    Genesis,
    Grant,
    Params,
    Retarget,
    check_genesis,
    check_params,
    check_params_of_version,
    version_of_draft,
)
from facechain.node.base.trial_advice import QUICK_WAY
from facechain.node.repair_advice import copy_from_backup
from facechain.system.files.atomic_write import write_file
from facechain.system.files.text_decoding import json_advice

from .text_files import decode_text, unreadable_byte

FORMAT: Final = "facechain-genesis"
MAX_FILE_BYTES: Final = 524_288
HASH_BYTES: Final = 32
SIGNATURE_BYTES: Final = 64
BITS_BYTES: Final = 4
MISSING_GENESIS_ADVICE: Final = Step(
    "join a network with ",
    Command("facechain node start --peers HOST"),
    ", pass its genesis file with --genesis, or create a new network with ",
    Command("facechain network init"),
    "; ",
    QUICK_WAY,
    kind=StepKind.JOINS_NETWORK,
)
FILE_MODE: Final = 0o644
MAX_DIGITS: Final = 20
UINT_MAX: Final = 2**64 - 1
_UINT: Final = f"a whole number from 0 to {UINT_MAX}"

_NAMES: Final = frozenset(
    ("format", "draft", "network_id", "name", "time_ms", "params", "administrators", "grants")
)
_GRANTABLE: Final = MappingProxyType({role.label: role for role in (Role.PRODUCER, Role.SUBMITTER)})


@dataclass(frozen=True, slots=True, kw_only=True)
class GenesisDocument:
    """The content of a genesis file while its administrators sign it: the genesis, and the valid signatures so far."""

    genesis: Genesis
    """The genesis without its signatures."""
    signatures: Mapping[bytes, bytes] = field(default_factory=dict)
    """Maps the public key of each administrator who has signed to the signature."""

    @property
    def missing(self) -> tuple[bytes, ...]:
        """The public keys of the administrators who have not signed the genesis yet."""
        return tuple(key for key in self.genesis.administrators if key not in self.signatures)

    def signed(self, key: LedgerKey) -> GenesisDocument:
        """Return a copy of the document that is also signed by `key`.

        Raises:
            DecodeError: the key is not one of the genesis's administrators.
        """
        if key.public not in self.genesis.administrators:
            raise DecodeError(
                "signature", expected="the key of an administrator of this genesis", got=key.public.hex()
            )
        signature = key.sign(Purpose.GENESIS, self.genesis.network_id)
        return replace(self, signatures={**self.signatures, key.public: signature})

    def complete(self) -> Genesis:
        """Return the fully signed and validated genesis.

        Raises:
            DecodeError: a signature is missing, or `check_genesis` fails.
        """
        if self.missing:
            raise DecodeError(
                "genesis",
                expected="the signatures of all administrators",
                got="none of " + ", ".join(key.hex() for key in self.missing),
            )
        signatures = tuple(self.signatures[key] for key in self.genesis.administrators)
        genesis = replace(self.genesis, signatures=signatures)
        check_genesis(genesis)
        return genesis

    def encode(self) -> str:
        """Return the text of the file genesis.json."""
        genesis = self.genesis
        content = {
            "format": FORMAT,
            "draft": genesis.draft,
            "network_id": genesis.network_id.hex(),
            "name": genesis.name,
            "time_ms": genesis.time_ms,
            "params": params_to_json(genesis.params),
            "administrators": [
                {
                    "key": key.hex(),
                    "signature": self.signatures[key].hex() if key in self.signatures else None,
                }
                for key in genesis.administrators
            ],
            "grants": [{"role": grant.role.label, "key": grant.subject.hex()} for grant in genesis.grants],
        }
        return json.dumps(content, indent=2, ensure_ascii=False) + "\n"

    @classmethod
    def of(cls, genesis: Genesis) -> GenesisDocument:
        """Convert a fully signed genesis to the form in which it is written to genesis.json."""
        signatures = dict(zip(genesis.administrators, genesis.signatures, strict=True))
        return cls(genesis=replace(genesis, signatures=()), signatures=signatures)

    @classmethod
    def decode(cls, text: str) -> GenesisDocument:
        """Parse the text of a genesis file, which may lack signatures, and verify those that it has.

        Raises:
            DecodeError: a field or signature is invalid.
        """
        content = _object(_parse(text), "genesis", _NAMES)
        if content["format"] != FORMAT:
            raise DecodeError("format", expected=repr(FORMAT), got=_short(content["format"]))
        pairs = [
            _administrator(item)
            for item in _list(content["administrators"], "administrators", MAX_ADMINISTRATORS)
        ]
        genesis = Genesis(
            name=_text(content["name"], "name"),
            params=params_from_json(content["params"]),
            time_ms=_uint(content["time_ms"], "time_ms"),
            administrators=tuple(key for key, _ in pairs),
            grants=tuple(_grant(item) for item in _list(content["grants"], "grants", MAX_GRANTS)),
            version=version_of_draft(_uint(content["draft"], "draft")),
        )
        check_unsigned(genesis)
        if content["network_id"] != genesis.network_id.hex():
            raise DecodeError(
                "network_id",
                expected=f"{genesis.network_id.hex()}, the hash of what the file says",
                got=_short(content["network_id"]),
            )
        signatures = {key: signature for key, signature in pairs if signature is not None}
        for key, signature in signatures.items():
            if not verify_signature(key, signature, Purpose.GENESIS, genesis.network_id):
                raise DecodeError(
                    "signature", expected=f"one of administrator {key.hex()}", got="one that does not verify"
                )
        return cls(genesis=genesis, signatures=signatures)


def draft_genesis(
    *,
    name: str,
    administrators: tuple[bytes, ...],
    producers: tuple[bytes, ...],
    submitters: tuple[bytes, ...],
    params: Params,
    version: int,
    time_ms: int,
) -> GenesisDocument:
    """Return the definition of a new network, ready for its administrators to sign.

    Each tuple of public keys must be sorted in ascending order.

    Raises:
        DecodeError: a value is invalid, or cannot be written to genesis.json and read back.
    """
    roles = ((Role.PRODUCER, producers), (Role.SUBMITTER, submitters))
    genesis = Genesis(
        name=name,
        params=params,
        time_ms=time_ms,
        administrators=administrators,
        grants=tuple(Grant(role=role, subject=subject) for role, keys in roles for subject in keys),
        version=version,
    )
    check_unsigned(genesis)
    return GenesisDocument.decode(GenesisDocument(genesis=genesis).encode())


def check_unsigned(genesis: Genesis) -> None:
    """Check everything in a genesis except its signatures, and raise DecodeError if something is invalid.

    The parameters must be valid, the keys sorted and distinct, and the administrators enough for a quorum.
    """
    check_params(genesis.params)
    check_params_of_version(genesis)
    if not genesis.administrators:
        raise DecodeError("administrators", expected="at least one", got="none")
    grants = [(grant.role, grant.subject) for grant in genesis.grants]
    for name, items in (("administrators", list(genesis.administrators)), ("grants", grants)):
        if items != sorted(set(items)):  # type: ignore[type-var]
            raise DecodeError(name, expected="strictly ascending order", got="unordered or repeated items")
    if len(genesis.administrators) < genesis.params.quorum:
        raise DecodeError(
            "quorum",
            expected=f"at most {len(genesis.administrators)}, the number of administrators",
            got=str(genesis.params.quorum),
        )


def missing_genesis_advice(path: Path) -> str:
    """Return what to do without the genesis file `path`. A node that has a chain must not create another network."""
    if (path.parent / "store" / "data.mdb").exists():
        return Step(copy_from_backup(path, "genesis.json"), ", or pass the network's file with --genesis")
    return MISSING_GENESIS_ADVICE


def read_document(path: Path) -> GenesisDocument:
    """Read a genesis file that may lack signatures. Raises OSError or DecodeError."""
    with path.open("rb") as file:
        content = file.read(MAX_FILE_BYTES + 1)
    if len(content) > MAX_FILE_BYTES:
        raise DecodeError(f"{path}: genesis", expected=f"at most {MAX_FILE_BYTES} bytes", got="a longer file")
    try:
        return GenesisDocument.decode(decode_text(content))
    except UnicodeDecodeError as error:
        raise DecodeError(f"{path}: genesis", expected="JSON in UTF-8", got=unreadable_byte(error)) from None
    except DecodeError as error:
        raise DecodeError(f"{path}: {error.what}", expected=error.expected, got=error.got) from None


def read_genesis(path: Path) -> Genesis:
    """Read a complete, checked genesis; raises OSError or DecodeError."""
    document = read_document(path)
    try:
        return document.complete()
    except DecodeError as error:
        raise DecodeError(f"{path}: {error.what}", expected=error.expected, got=error.got) from None


def write_document(path: Path, document: GenesisDocument, *, replace_existing: bool = False) -> None:
    """Write a genesis file atomically. Raise FileExistsError if it exists, unless `replace_existing` is set."""
    write_file(path, document.encode().encode(), mode=FILE_MODE, replace=replace_existing)


def params_to_json(params: Params) -> dict[str, int | str]:
    """Return a network's consensus parameters as they appear in genesis.json.

    The difficulty adjustment rule is written as its name, the easiest target as hex, and the rest as numbers.
    """
    numbers = {item.name: int(getattr(params, item.name)) for item in fields(params)}
    content: dict[str, int | str] = {
        name: number for name, number in numbers.items() if number or name not in ADDED_PARAMS
    }
    content["retarget"] = params.retarget.name.lower()
    content["pow_limit_bits"] = f"{params.pow_limit_bits:#010x}"
    return content


def params_from_json(value: object) -> Params:
    """Parse and validate consensus parameters in the JSON form of `params_to_json`. Raises DecodeError."""
    absent = ADDED_PARAMS - value.keys() if isinstance(value, dict) else frozenset()
    content = _object(value, "params", frozenset(item.name for item in fields(Params)) - absent)
    rest = {
        name: _uint(item, name)
        for name, item in content.items()
        if name not in {"retarget", "pow_limit_bits"}
    }
    params = Params(
        retarget=_retarget(content["retarget"]), pow_limit_bits=_bits(content["pow_limit_bits"]), **rest
    )
    check_params(params)
    return params


def parse_param(name: str, text: str) -> int | Retarget:
    """Parse the value of the consensus parameter `name`, as typed on the command line.

    `retarget` takes the name of a difficulty adjustment rule, `pow_limit_bits` hex, and the rest decimal
    numbers.
    """
    if name == "retarget":
        return _retarget(text)
    if name == "pow_limit_bits":
        return _bits(text)
    if not text.isascii() or not text.isdigit() or len(text) > MAX_DIGITS or int(text) > UINT_MAX:
        raise DecodeError(name, expected=_UINT, got=_short(text))
    return int(text)


def _retarget(value: object) -> Retarget:
    known = {item.name.lower(): item for item in Retarget}
    if not isinstance(value, str) or value not in known:
        raise DecodeError("retarget", expected=" or ".join(known), got=_short(value))
    return known[value]


def _bits(value: object) -> int:
    if isinstance(value, str) and re.fullmatch(f"0x[0-9a-fA-F]{{{2 * BITS_BYTES}}}", value):
        return int(value, 16)
    raise DecodeError("pow_limit_bits", expected="compact bits such as 0x1f010000", got=_short(value))


def _administrator(item: object) -> tuple[bytes, bytes | None]:
    content = _object(item, "administrator", frozenset(("key", "signature")))
    signature = content["signature"]
    return (
        _hex(content["key"], "administrator", HASH_BYTES),
        None if signature is None else _hex(signature, "signature", SIGNATURE_BYTES),
    )


def _grant(item: object) -> Grant:
    content = _object(item, "grant", frozenset(("role", "key")))
    role = content["role"]
    if not isinstance(role, str) or role not in _GRANTABLE:
        raise DecodeError("granted role", expected=" or ".join(_GRANTABLE), got=_short(role))
    return Grant(role=_GRANTABLE[role], subject=_hex(content["key"], "granted key", HASH_BYTES))


def _parse(text: str) -> object:
    try:
        return parse_json(text, object_pairs_hook=_unique, parse_constant=_no_number)
    except (ValueError, RecursionError) as error:
        advice = json_advice(error) if isinstance(error, json.JSONDecodeError) else ""
        raise DecodeError("genesis", expected="JSON", got=f"{error}{advice}") from None


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    content = dict(pairs)
    if len(content) != len(pairs):
        raise DecodeError("genesis", expected="each name once", got="a repeated name")
    return content


def _no_number(text: str) -> None:
    raise DecodeError("genesis", expected="whole numbers", got=text)


def _object(value: object, name: str, names: frozenset[str]) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise DecodeError(name, expected="a JSON object", got=_short(value))
    for what, wrong in (("unknown", value.keys() - names), ("missing", names - value.keys())):
        if wrong:
            raise DecodeError(
                name,
                expected="the names " + ", ".join(sorted(names)),
                got=f"{what} {', '.join(sorted(wrong))}",
            )
    return value


def _list(value: object, name: str, most: int) -> list[Any]:
    if not isinstance(value, list) or len(value) > most:
        raise DecodeError(name, expected=f"a list of at most {most}", got=_short(value))
    return value


def _text(value: object, name: str) -> str:
    if not isinstance(value, str) or not value.isprintable() or not value:
        raise DecodeError(name, expected="printable text", got=_short(value))
    if len(value.encode()) > MAX_NETWORK_NAME_BYTES:
        raise DecodeError(
            name, expected=f"at most {MAX_NETWORK_NAME_BYTES} bytes", got=f"{len(value.encode())} bytes"
        )
    return value


def _uint(value: object, name: str) -> int:
    if not isinstance(value, int) or isinstance(value, bool) or not 0 <= value <= UINT_MAX:
        raise DecodeError(name, expected=_UINT, got=_short(value))
    return value


def _hex(value: object, name: str, size: int) -> bytes:
    if isinstance(value, str) and re.fullmatch(f"[0-9a-fA-F]{{{2 * size}}}", value):
        return bytes.fromhex(value)
    raise DecodeError(name, expected=f"{2 * size} hex digits", got=_short(value))


def _short(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 80 else f"{text[:77]}…"
