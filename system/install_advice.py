"""Builds the pip commands that error messages suggest, to install an optional feature or to repair a package.

facechain is on no package index. A command that names it could therefore fetch a stranger's package, so these
commands name only the packages that facechain needs, and the Python that is running.
"""

import re
import sys
from contextlib import suppress
from typing import Final

from facechain.consensus.base.steps import Command, Step

from .command_lines import quote_program, quote_word

DISTRIBUTION: Final = "facechain-node"

OPENCV_PACKAGES: Final = (
    "opencv-contrib-python",
    "opencv-python",
    "opencv-contrib-python-headless",
    "opencv-python-headless",
)
"""The packages that all install the module `cv2`, and so overwrite each other. The most complete comes first."""
ONNX_RUNTIME_GPU: Final = "onnxruntime-gpu"
ONNX_RUNTIME_PACKAGES: Final = (ONNX_RUNTIME_GPU, "onnxruntime")
"""The same for the module `onnxruntime`."""
ONNX_RUNTIME_WITH_CUDA: Final = f"{ONNX_RUNTIME_GPU}[cuda,cudnn]"
"""The GPU package with NVIDIA's libraries. It is no extra of facechain, since an extra cannot remove the CPU package."""


def install_advice(extra: str, *, for_others: bool = False) -> str:
    """Return advice on how to install an extra, such as `c2pa`. It ends with a command that does so.

    With `for_others`, it only names the extra. Use that for text which may leave this machine, such
    as a report or an HTTP answer, because the command contains a local path.
    """
    packages = [] if for_others else _requirements(rf"([^;]+?) *; extra == ['\"]{re.escape(extra)}['\"]")
    if not packages:
        return f"install the '{extra}' extra"
    return Step(f"install the '{extra}' extra with ", _pip("install", *packages))


def reinstall_advice(package: str) -> str:
    """Return advice on replacing the files of a damaged package."""
    return Step("run ", _pip("install", "--force-reinstall", package))


def installed_opencv() -> dict[str, str]:
    """Return the version of each installed package that provides `cv2`, in the order of `OPENCV_PACKAGES`."""
    return _installed(OPENCV_PACKAGES)


def installed_onnx_runtimes() -> dict[str, str]:
    """Return the version of each installed package that provides `onnxruntime`."""
    return _installed(ONNX_RUNTIME_PACKAGES)


def _installed(names: tuple[str, ...]) -> dict[str, str]:
    from importlib import metadata

    found = {}
    for name in names:
        with suppress(metadata.PackageNotFoundError):
            found[name] = metadata.version(name)
    return found


def opencv_repair_advice(installed: dict[str, str]) -> str:
    """Return advice on repairing conflicting OpenCV packages: uninstall all of `installed`, then reinstall the first."""
    (name, version), *_ = installed.items()
    lowest = next(iter(_requirements(r"opencv-python-headless>=([\d.]+)")), version)
    version = max(version, lowest, key=lambda text: [int(number) for number in re.findall(r"\d+", text)])
    return _replace(installed, f"{name}=={version}")


def onnx_runtime_repair_advice(*, for_gpu: bool = False) -> str:
    """Return advice on installing ONNX Runtime afresh: its GPU package if that is wanted or was installed."""
    installed = installed_onnx_runtimes()
    wanted = ONNX_RUNTIME_WITH_CUDA if for_gpu or ONNX_RUNTIME_GPU in installed else "onnxruntime"
    return _replace(installed, wanted)


def _replace(installed: dict[str, str], wanted: str) -> Step:
    first = (_pip("uninstall", *installed), " and then ") if installed else ()
    return Step("run ", *first, _pip("install", wanted))


def _requirements(pattern: str) -> list[str]:
    """Match the regex `pattern` against each of facechain's declared dependencies, and return group 1 of each match."""
    from importlib import metadata

    with suppress(metadata.PackageNotFoundError):
        matches = (re.fullmatch(pattern, line) for line in metadata.requires(DISTRIBUTION) or ())
        return [match[1] for match in matches if match]
    return []


def _pip(action: str, *packages: str) -> Command:
    """Return a `pip install` or `pip uninstall` command for the running Python. If it has no pip, `uv pip` is used."""
    from importlib.util import find_spec

    python = quote_word(sys.executable)
    program = (
        f"{quote_program(sys.executable)} -m pip {action}"
        if find_spec("pip")
        else f"uv pip {action} --python {python}"
    )
    return Command(" ".join((program, *map(quote_word, packages))))
