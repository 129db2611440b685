"""Checks the installation for `facechain doctor` on a machine that runs no node.

Such a machine may be used only to fetch and verify data sets, for example.
"""

import platform
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Final

from facechain.consensus.base.exit_codes import advice_of
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.last_start import belongs_to_node
from facechain.node.settings.shipped_units import SERVICE_DATA_DIR
from facechain.system.data_dir import DataDir
from facechain.system.errors import MissingPackageError
from facechain.system.install_advice import installed_onnx_runtimes, reinstall_advice
from facechain.system.platforms import IS_POSIX

from .doctor_checks import examine_onnx_runtime, examine_opencv
from .doctor_findings import DoctorFinding, good, problem, warning

_COMPILED: Final = {
    "aiohttp": "aiohttp",
    "cryptography.x509": "cryptography",
    "nacl.signing": "pynacl",
    "numpy": "numpy",
    "PIL.Image": "Pillow",
}
"""The modules with compiled code that fetching and verifying need, each with its package."""


def expects_node(config: NodeConfig, *, is_named: bool) -> bool:
    """Return whether `doctor` should check the data directory as a node's, and not as a client's or a witness's.

    `is_named` says whether the user gave the data directory in an option or an environment variable.
    """
    layout = config.layout
    try:
        if belongs_to_node(layout):
            return IS_POSIX
        if any(path.exists() for path in (layout.fetched, layout.audits, *_signing_records(layout))):
            return False
        has_files = (
            layout.genesis_file.exists() or layout.api_token_file.exists() or any(layout.keys.glob("*"))
        )
    except PermissionError:  # it belongs to a service
        return IS_POSIX
    # A shell may export the addresses of a node that has another directory.
    if config != NodeConfig(data_dir=config.data_dir, listen=config.listen, api=config.api):
        return IS_POSIX
    # The operator may have mistyped the directory, or left out that of the service.
    return not has_files and (is_named or SERVICE_DATA_DIR.is_dir()) and IS_POSIX


def uses_node(layout: DataDir) -> bool:
    """Return whether a client's data directory works with a node of its own choice. A reader's asks those of its links."""
    traces = (layout.genesis_file, layout.api_token_file, *_signing_records(layout))
    return any(path.exists() for path in traces)


def _signing_records(layout: DataDir) -> tuple[Path, Path]:
    return layout.root / "votes", layout.root / "outbox"


def examine_installation() -> Iterator[DoctorFinding]:
    """Check that the packages load. No connection is made."""
    yield good("Python", platform.python_version())
    broken = list(_broken_packages())
    yield from broken or [good("packages", "all packages needed to fetch and verify data sets can be loaded")]
    yield from examine_opencv()
    if not broken:
        yield from list(examine_onnx_runtime()) or [_onnx_runtime()]


def _broken_packages() -> Iterator[DoctorFinding]:
    for module, package in _COMPILED.items():
        try:
            import_module(module)
        except ImportError as error:
            yield problem(package, f"it cannot be loaded: {error}", reinstall_advice(package))


def _onnx_runtime() -> DoctorFinding:
    from facechain.media.onnx_network import runtime_version  # noqa: PLC0415 - loads NumPy

    try:
        return good("ONNX Runtime", runtime_version())
    except MissingPackageError as error:
        report = problem if installed_onnx_runtimes() else warning
        return report(
            "ONNX Runtime",
            "it cannot be loaded, so portraits cannot be generated or proven",
            advice_of(error) or "",
        )
