"""Reads the store, the keys and the TLS certificate as a starting node does, for `doctor`. Nothing is changed."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NoReturn, cast

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.exit_codes import ReportedError, advice_of
from facechain.consensus.base.signing import LedgerKey, NodeKey
from facechain.consensus.base.steps import Step
from facechain.consensus.params import Genesis
from facechain.media.files.image_finder import join_names
from facechain.media.marks.facts.trust_lists import load_trust_lists
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.keys.keystore import SUFFIX, KeyRefused, inspect_key_file, read_key_file
from facechain.node.keys.node_key import NODE_KEY_FILE
from facechain.node.maintenance.backups.loss_plan import describe_loss
from facechain.node.repair_advice import PRUNED_SETS, Notice, damaged_key
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.genesis_file import read_genesis
from facechain.node.store.backup_marker import check_finished
from facechain.node.store.interface import Store
from facechain.node.store.lmdb_file_check import check_pages
from facechain.node.store.meta_keys import PRUNED_KEY, stored_number
from facechain.node.store.schema import OLDEST_SCHEMA, SCHEMA_KEY, SCHEMA_VERSION
from facechain.node.wire.tls import open_identity, server_context
from facechain.system.data_dir import DataDir

from .doctor_findings import DoctorFinding, problem, warning
from .errors import MaintenanceRefused
from .lost_blocks import empty_chain
from .open_store import ReadOnlyStore, check_mounted, require_store
from .prune import sets_in


def examine_reading(name: str, read: Callable[[], object]) -> Iterator[DoctorFinding]:
    """Report the error of `read` as a problem, with the advice that the error itself gives."""
    try:
        read()
    except (ReportedError, OSError) as error:
        yield _problem_of(name, error)


def _problem_of(name: str, error: Exception) -> DoctorFinding:
    fallback = "check that file, its owner and its disk"
    if isinstance(error, ReportedError):
        return problem(name, error.without_advice(), advice_of(error) or fallback)
    return problem(name, str(error), fallback)


def examine_secrets(config: NodeConfig, passphrase: bytes | None) -> Iterator[DoctorFinding]:
    """Check the keys and certificates that the next start reads. An encrypted key is opened only with a `passphrase`."""
    layout = config.layout
    if config.mine and config.mining_key and (path := _key_path(layout, config.mining_key)).is_file():
        yield from _key("mining key", path, LedgerKey, passphrase)
    if config.witness_key:
        yield from _key("witness key", _key_path(layout, config.witness_key), LedgerKey, passphrase)
    if (layout.root / NODE_KEY_FILE).exists():
        yield from _key("node key", layout.root / NODE_KEY_FILE, NodeKey, None)
    if layout.tls_certificate.exists() and layout.tls_certificate.stat().st_size:
        yield from examine_reading("TLS certificate", lambda: server_context(open_identity(layout.root)))
    yield from examine_reading(
        "trust lists", partial(load_trust_lists, config.c2pa_trust, config.c2pa_tsa_trust)
    )


def _key_path(layout: DataDir, key: str) -> Path:
    return Path(key).expanduser() if "/" in key or key.endswith(SUFFIX) else layout.keys / f"{key}{SUFFIX}"


def _key[AnyKey: (LedgerKey, NodeKey)](
    name: str, path: Path, kind: type[AnyKey], passphrase: bytes | None
) -> Iterator[DoctorFinding]:
    if not path.exists():
        yield problem(name, f"{path} does not exist", Step("if it is lost, ", damaged_key(path)))
        return
    info = None
    try:
        info = inspect_key_file(path)
        if not info.external and (passphrase or not info.encrypted):
            read_key_file(path, kind, lambda _: passphrase or b"")
    except (ReportedError, OSError) as error:
        if (
            isinstance(error, KeyRefused) and info and info.encrypted
        ):  # the node may be given another passphrase
            advice = Step("if the passphrase is right, ", damaged_key(path))
            yield warning(name, f"FACECHAIN_PASSPHRASE does not unlock {path}", advice)
        else:
            yield _problem_of(name, error)


class _FirstWriteError(Exception):
    """A starting node would write now, so its checks have passed."""


class _StoreUntilFirstWrite(ReadOnlyStore):
    def transact(self, _change: object, /) -> NoReturn:
        raise _FirstWriteError


def examine_store(config: NodeConfig) -> Iterator[DoctorFinding]:
    """Check that a stopped node can start on its store, and that the store has lost nothing."""
    try:
        genesis = read_genesis(config.genesis_file)
    except OSError, ConsensusError:  # that has a finding of its own
        return
    try:
        lost, pruned = _read_store(config.layout, genesis)
    except (ReportedError, OSError) as error:
        yield _problem_of("store", error)
        return
    if lost:
        yield warning("final blocks", lost.found, lost.advice)
    if pruned:
        names = join_names([item.hex() for item in pruned])
        yield warning("data sets", f"this node has pruned the blocks of {names}", PRUNED_SETS)


def _read_store(layout: DataDir, genesis: Genesis) -> tuple[Notice | None, list[bytes]]:
    """Run a node's start-up checks. Return the diagnosis if the store has lost final blocks, and its pruned sets."""
    check_mounted(layout.store)
    check_finished(layout.store)
    with suppress(MaintenanceRefused):
        require_store(layout.store)
        check_pages(layout.store)
        with _StoreUntilFirstWrite.open(layout.store, oldest=OLDEST_SCHEMA) as store:
            with store.read() as reader:
                is_current = stored_number(reader, SCHEMA_KEY) == SCHEMA_VERSION
            if is_current:
                with suppress(_FirstWriteError):
                    ActiveChain.open(cast("Store", store), genesis)
            with store.read() as reader:
                return describe_loss(layout, reader), sets_in(
                    reader, range(stored_number(reader, PRUNED_KEY))
                )
    with empty_chain(genesis) as reader:
        return describe_loss(layout, reader), []
