"""Checks a node's environment for `facechain doctor`: files, disk, limits, ports, clock and peers.

Each check reports what it found and, if something is wrong, how to fix it.
"""

import errno
import shlex
import shutil
import socket
from collections.abc import Callable, Iterator, Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

from facechain.consensus.base.display import counted, size_text
from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.exit_codes import ReportedError, advice_of
from facechain.consensus.base.steps import Command, Plan, Step
from facechain.media.files.image_finder import join_names
from facechain.media.marks.signatures.certificate_files import CertificateFiles
from facechain.media.privacy.known_images import KnownImages, check_file
from facechain.node.base.open_file_limit import RESERVED_DESCRIPTORS, raise_limit
from facechain.node.keys.keystore import SUFFIX, Keystore
from facechain.node.repair_advice import add_peer_command, command_in, copy_from_backup, damaged_key
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.genesis_file import missing_genesis_advice, read_genesis
from facechain.node.settings.network_filesystem_warning import SHARE_ADVICE, share_type
from facechain.node.settings.run_as_data_dir_owner import owner_of, places_to_give, unusable_by
from facechain.node.settings.shipped_units import SERVICE_DATA_DIR
from facechain.node.settings.signing_certificates import (
    certificate_files,
    has_certificate,
    is_certificate_named,
    private_certificate_files,
)
from facechain.node.settings.value_types import Endpoint
from facechain.node.store.instance_lock import LOCK_NAME
from facechain.node.store.lmdb_file_check import DATA_NAME
from facechain.system.files.database import DatabaseError
from facechain.system.files.permissions import how_to_close
from facechain.system.install_advice import (
    installed_onnx_runtimes,
    installed_opencv,
    onnx_runtime_repair_advice,
    opencv_repair_advice,
)
from facechain.system.resources import free_inodes
from facechain.system.users import is_root

from .doctor_bucket_checks import examine_bucket
from .doctor_findings import DoctorFinding, good, problem, warning
from .doctor_peer_checks import examine_named_peers, probe_peer
from .find_and_stop_node import process_using_store
from .future_blocks import examine_clock

FREE_DISK_BYTES_MIN: Final = 2**30
"""Free disk space that `facechain doctor` recommends for the chain to grow.

It adds the store's current size to this, because an upgrade needs room for a second copy.
"""
FREE_INODES_MIN: Final = 50_000
"""`facechain doctor` warns if fewer files than this can be created: about two days of a producer's images."""
CONNECT_SECONDS: Final = 3.0
_NEEDED: Final = frozenset(
    {"store", "objects", "tokens", "node.log", "genesis.json", "config.toml"}
    | {"node-key.pem", "p2p-tls.pem", "api-token", "admin-token"}
)
"""The files and folders of the data directory without which no node can run."""


def examine_files(config: NodeConfig) -> Iterator[DoctorFinding]:
    """Check the data directory, genesis file, disk, file limit, mining key and certificates. The node may be running."""
    yield from examine_owner(config)
    yield _folder(config)
    if kind := share_type(config.layout.store):
        yield warning("file system", f"the store is on a network share ({kind})", SHARE_ADVICE)
    yield _genesis(config)
    yield _disk(config)
    yield from _inodes(config)
    yield _descriptors(config)
    if config.mine:
        yield _mining_key(config)
    yield from _certificates(config)


def examine_user_files(config: NodeConfig) -> Iterator[DoctorFinding]:
    """Check the keys, the genesis and the certificates in a data directory that has no node."""
    if config.data_dir.is_dir():
        yield from examine_owner(config)
        yield _secrets(config)
        if config.genesis_file.exists():
            yield _genesis(config)
        yield from _certificates(config)


def examine_known_images(data_dir: Path) -> Iterator[DoctorFinding]:
    """Check that the files which remember real faces can be read, since no submission works otherwise."""
    for file in KnownImages(data_dir).files():
        try:
            check_file(file)
        except DatabaseError as error:
            yield problem("known images", error.message, advice_of(error) or "")
        except OSError as error:
            yield problem("known images", str(error), f"make {file.path} readable for this user")


def examine_opencv() -> Iterator[DoctorFinding]:
    """Check that exactly one package provides OpenCV's module `cv2`, and that the module's files are there."""
    if installed := installed_opencv():
        loss = "images cannot be compared or anonymised"
        yield from _examine_packages(
            "OpenCV", "cv2", installed, loss=loss, advice=opencv_repair_advice(installed)
        )


def examine_onnx_runtime() -> Iterator[DoctorFinding]:
    """Check the same for ONNX Runtime, whose packages for the CPU and the GPU share their files."""
    if installed := installed_onnx_runtimes():
        loss, advice = "you cannot generate portraits or anonymise photographs", onnx_runtime_repair_advice()
        yield from _examine_packages("ONNX Runtime", "onnxruntime", installed, loss=loss, advice=advice)


def _examine_packages(
    title: str, module: str, installed: dict[str, str], *, loss: str, advice: str
) -> Iterator[DoctorFinding]:
    names = " and ".join(f"{name} {version}" for name, version in installed.items())
    if getattr(find_spec(module), "origin", None) is None:
        yield problem(title, f"the files of {names} are missing, so {loss}", advice)
    elif len(installed) > 1:
        yield warning(title, f"{names} overwrite each other's {module} module", advice)


def examine_owner(config: NodeConfig) -> Iterator[DoctorFinding]:
    """Check that the user who owns the data directory can use the files in it."""
    root, owner = config.data_dir, owner_of(config.data_dir)
    if owner is None:
        return
    if paths := list(unusable_by(owner, root)):
        names = sorted(str(path.relative_to(root)) for path in paths)
        places = shlex.join(map(str, places_to_give(owner, root, paths)))
        is_needed = any(name.partition("/")[0] in _NEEDED for name in names)
        runs_as_root = (
            f"store/{LOCK_NAME}" in names and is_root() and process_using_store(config.layout.store)
        )
        yield (problem if is_needed and not runs_as_root else warning)(
            "owner",
            f"user {owner.uid} owns the data directory, but cannot access {join_names(names)}",
            Step("as root, run ", Command(f"chown -R {owner.uid}:{owner.gid} {places}")),
        )


def examine_start(config: NodeConfig, *, now_ms: int) -> Iterator[DoctorFinding]:
    """Check the clock, the ports and the configured peers of a node that is not running."""
    yield examine_clock(config, now_ms)
    for name, endpoint in (("port for peers", config.listen), ("port for the API", config.api)):
        yield _port(name, endpoint)
    for peer in config.peers:
        yield probe_peer(peer, CONNECT_SECONDS)


def describe_checkpoint(height: int, checkpoint_height: int) -> str:
    """Say how far the newest checkpoint is below the tip, which is at `height`."""
    blocks = height - checkpoint_height
    return f"block {checkpoint_height}, {counted(blocks, 'block')} below the tip"


def examine_peers(
    connected: int,
    named: Sequence[Mapping[str, Any]],
    bans: Sequence[Mapping[str, Any]],
    *,
    is_single_server: bool = False,
    mines_alone: bool = False,
    data_dir: Path | None = None,
) -> Iterator[DoctorFinding]:
    """Check that a running node has peers, and if it has none, whether its own bans are the cause.

    `named` and `bans` are the lists of those names from `GET /v1/peers` and `GET /v1/bans`. A single server
    needs no peers. Any other node that `mines_alone` had some. The advised commands name `data_dir`.
    """
    if is_single_server and not connected:
        yield from examine_named_peers(named)
        yield good("peers", "none, and this node mines the blocks itself")
        return
    if mines_alone and not connected and not bans and all(peer.get("itself") for peer in named):
        yield from examine_named_peers(named)
        yield warning(
            "peers",
            "none, although another node was connected in the last two weeks",
            "if that was your second node or a member's node, check that it is running; if it was a "
            "visitor's node, you can ignore this warning",
        )
        return
    if bans and not connected:
        reasons = join_names(sorted({str(ban["reason"]).partition(":")[0] for ban in bans}))
        found = f"none, and this node has banned {len(bans):,} ({reasons}), so it receives no blocks"
        advice = Step(
            "list the bans with ",
            command_in(data_dir, "peers", "bans"),
            ", and lift any that are mistaken with ",
            command_in(data_dir, "peers", "unban", "PEER"),
        )
        if not all(ban.get("by_operator") for ban in bans):
            yield problem("peers", found, advice)
            return
        yield warning("peers", found, Step(advice, ", or add another peer"))
    yield from examine_named_peers(named)
    if not connected and not bans:
        found = "none, so the node receives no blocks from the network"
        yield warning("peers", found, Step("add one with ", add_peer_command(data_dir)))


def examine_uploads(uploads: Mapping[str, Any]) -> Iterator[DoctorFinding]:
    """Check that there is space for uploaded images, and that their S3 bucket, if any, is healthy.

    `uploads` is the section of that name in a running node's status.
    """
    found = f"{size_text(uploads['bytes'])} of {size_text(uploads['capacity_bytes'])} used"
    if not uploads["nearly_full"]:
        yield good("uploads", found)
    elif uploads["capacity_bytes"] < uploads["quota_bytes"]:
        yield warning(
            "uploads",
            f"{found}, limited by free disk space",
            "free up disk space, or set image_store to keep uploads in a bucket",
        )
    else:
        yield warning("uploads", found, "raise the uploaded_images_mib setting and restart the node")
    yield from examine_bucket(uploads)


def _folder(config: NodeConfig) -> DoctorFinding:
    root = config.data_dir
    if not config.genesis_file.exists() and root != SERVICE_DATA_DIR and SERVICE_DATA_DIR.is_dir():
        advice = f"to check the systemd service, add --data-dir {SERVICE_DATA_DIR}"
        return problem("data directory", f"no node has run in {root}", advice)
    if not root.is_dir():
        advice = (
            "if the node runs as a service, pass the service's data directory with --data-dir; otherwise start the "
            "node once"
        )
        return problem("data directory", f"{root} does not exist", advice)
    return _secrets(config)


def _secrets(config: NodeConfig) -> DoctorFinding:
    root = config.data_dir
    if paths := config.layout.open_secrets():
        names = [str(path.relative_to(root)) for path in paths]
        report = problem if {"keys", *_NEEDED}.intersection(names) else warning
        return report("data directory", f"other users can access {join_names(names)}", how_to_close(paths))
    return good("data directory", str(root))


def _genesis(config: NodeConfig) -> DoctorFinding:
    path = config.genesis_file
    try:
        genesis = read_genesis(path)
    except FileNotFoundError:
        return problem("genesis", f"{path} does not exist", missing_genesis_advice(path))
    except (OSError, ConsensusError) as error:
        return problem(
            "genesis",
            f"{path}: {error}",
            Step(copy_from_backup(path, "genesis.json"), ", or get it from another node"),
        )
    return good("genesis", f"network {genesis.name} {genesis.network_id.hex()}")


def _disk(config: NodeConfig) -> DoctorFinding:
    free = shutil.disk_usage(_nearest_existing(config.data_dir)).free
    file = config.layout.store / DATA_NAME
    needed = FREE_DISK_BYTES_MIN + (file.stat().st_size if file.exists() else 0)
    found = f"{size_text(free)} free"
    if free < needed:
        return warning(
            "disk",
            found,
            f"free up disk space; {size_text(needed)} leaves enough room for growth and an upgrade",
        )
    return good("disk", found)


def _inodes(config: NodeConfig) -> Iterator[DoctorFinding]:
    """Check that more files can be created, also where `objects/` is a disk of its own. Each image takes an inode."""
    places = _nearest_existing(config.data_dir), _nearest_existing(config.layout.objects)
    counts = [(free, place) for place in places if (free := free_inodes(place)) is not None]
    if not counts:
        return
    free, place = min(counts)
    advice = Step(
        f"delete other programs' files on the disk of {place}, or move to a file system with more inodes; ",
        Command("df -i"),
        " shows how many are free",
    )
    if free >= FREE_INODES_MIN:
        yield good("inodes", f"{free:,} free")
    elif free:
        yield warning("inodes", f"only {free:,} more files can be created", advice)
    else:
        yield problem(
            "inodes", "none free, so no files can be created even if there is disk space left", advice
        )


def _nearest_existing(path: Path) -> Path:
    return next(folder for folder in (path, *path.parents) if folder.exists())


def _descriptors(config: NodeConfig) -> DoctorFinding:
    limit, wanted = raise_limit(), RESERVED_DESCRIPTORS + config.max_inbound + config.max_outbound
    if limit < wanted:
        return warning(
            "open files",
            f"at most {limit}",
            Step(f"raise the limit to at least {wanted}, for example with ", Command("ulimit -n 65536")),
        )
    return good("open files", f"at most {limit}")


def _mining_key(config: NodeConfig) -> DoctorFinding:
    if config.mining_key is None:
        return problem("mining key", "none", "set mining_key, or set mine = false")
    is_path = "/" in config.mining_key or config.mining_key.endswith(SUFFIX)
    path = Path(config.mining_key) if is_path else Keystore(config.layout.keys).path(config.mining_key)
    if not path.is_file():
        return problem(
            "mining key",
            f"{path} does not exist",
            Plan(
                Step("list the keys with ", command_in(config.data_dir, "key", "list")),
                Step("if it is lost, ", damaged_key(path)),
            ),
        )
    return good("mining key", str(path))


def _certificates(config: NodeConfig) -> Iterator[DoctorFinding]:
    """Check the certificates that sign marked images and detection results, if the node has them.

    An unusable trial certificate is only a warning, unless the node has API tokens that might use it.
    """
    if has_certificate(config):
        is_needed = is_certificate_named(config) or any(config.layout.tokens.glob("*.json"))
        yield _certificate(
            "certificate", lambda: certificate_files(config), problem if is_needed else warning
        )
    if chain := config.detector_certificate:
        files = private_certificate_files(chain, config.detector_certificate_key)
        yield _certificate("detector certificate", lambda: files, problem)


def _certificate(
    name: str, find_files: Callable[[], CertificateFiles], failure: Callable[[str, str, str], DoctorFinding]
) -> DoctorFinding:
    from facechain.media.marks.certificates import RENEW_ADVICE  # noqa: PLC0415

    try:
        certificates, _ = find_files().read()
    except (OSError, ReportedError) as error:
        advice = advice_of(error) or "correct the files, or the settings that point to them"
        return failure(name, getattr(error, "message", str(error)), advice)
    if certificates.expires_soon:
        return warning(name, certificates.validity, RENEW_ADVICE)
    return good(name, certificates.validity)


def _port(name: str, endpoint: Endpoint) -> DoctorFinding:
    family = socket.AF_INET6 if ":" in endpoint.host else socket.AF_INET
    try:
        socket.create_server((endpoint.host, endpoint.port), family=family).close()
    except OSError as error:
        advice = (
            "if your node is using the port, pass the node's data directory with --data-dir; otherwise stop the "
            "other program, or choose another port"
        )
        if error.errno != errno.EADDRINUSE:
            advice = "wait until this machine has that address, or choose another address or port"
        return problem(name, f"{endpoint}: {error.strerror}", advice)
    return good(name, f"{endpoint} is free")
