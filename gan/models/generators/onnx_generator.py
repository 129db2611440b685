"""Loads and runs a generator in an ONNX file. PyTorch is needed only for portraits on a GPU.

The file maps latent vectors (N, D) to RGB images (N, 3, H, W) in [-1, 1]. It may be facechain's own portrait
generator, which says so in its metadata, or any other generator that was exported.
"""

import hashlib
import logging
import re
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.audit.model_terms import TRAINED_FROM
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.display import size_text
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Step, joined
from facechain.gan.base.errors import (
    CheckpointError,
    ConfigError,
    GpuFullError,
    GpuUnavailableError,
    check_range,
)
from facechain.gan.models import portrait_code
from facechain.gan.models.latents import latent_batch
from facechain.gan.real_faces.datasets import HALF_RANGE, Pixels
from facechain.gan.real_faces.identities import PeopleRule
from facechain.media.formats.onnx_file import OnnxRefused, check_onnx
from facechain.media.onnx_network import CudaUnavailableError, OnnxNetwork, runtime_has_cuda, runtime_version
from facechain.media.portraits.codes import DIMENSION, portrait_codes
from facechain.media.portraits.options import PortraitOptions
from facechain.system.errors import ExplainedError
from facechain.system.gpus import GPU_OUT_OF_MEMORY, OUTAGE_ADVICE, is_cuda_failure, is_gpu_expected
from facechain.system.install_advice import install_advice
from facechain.system.resources import resident_bytes

from .value_range import check_value_range

if TYPE_CHECKING:
    import torch

    from facechain.gan.base.device import Device

    from .torch_renderer import TorchRenderer

ONNX_FILE: Final = "generator.onnx"
MAX_ONNX_BYTES: Final = 2**29
"""Size limit of the file. StyleGAN2 at 1024 pixels takes a quarter of it."""
MAX_LATENT_DIMENSION: Final = 2**16
MAX_FIXED_BATCH: Final = 64
MAX_SIDE: Final = 4_096
MAX_CALL_PIXELS: Final = 2**26
"""Most pixels of one micro-batch, whose size a stranger's registration can dictate to an auditor."""
MAX_CALL_LATENTS: Final = 2**22
"""Most numbers in the latent vectors of one micro-batch, for the same reason."""
METADATA_KEY: Final = "facechain"
RANGE_IMAGES: Final = 16
"""Most trial images from which the range of a generator's values is judged."""
TRIAL_IMAGES: Final = 8
"""How many portraits from a GPU are compared with the CPU's before that GPU is used."""
EXPORT_ADVICE: Final = "a generator takes float32 latents of shape (N, D), and returns RGB images of shape (N, 3, H, W) in [-1, 1]"

_ROUNDED_PIXELS: Final = 2**16
"""How many pixels are rounded at a time. They should fit the processor's cache, because a GPU waits meanwhile."""
_CUDA_12_ADVICE: Final = (
    'uninstall onnxruntime-gpu, and install "onnxruntime-gpu[cuda,cudnn]<1.27" "nvidia-cudnn-cu12<9.11"'
)
_CUDA_TOO_NEW: Final = {
    "CUDA driver version is insufficient": (
        "the NVIDIA driver is too old for this build's CUDA version",
        "update the driver (CUDA 13 needs 580 or later, and CUDA 12 needs 525)",
    ),
    "no kernel image is available": (
        "this build's CUDA version does not support the GPU",
        "install a build that supports this GPU (CUDA 13 needs Turing or later)",
    ),
}
"""What CUDA says about a driver or a card that is older than it supports, with a plain reason and advice."""

Floats = NDArray[np.float32]

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class OnnxGenerator:
    """A generator in an ONNX file that was checked and has made two trial images."""

    network: OnnxNetwork = field(repr=False)
    """The network, ready to run on the CPU."""
    digest: bytes
    """The SHA-256 of the file."""
    path: Path
    width: int
    height: int
    is_portraits: bool
    """Whether the input is a code of `portrait_code`, with a person and attributes, instead of random numbers."""
    people: PeopleRule = PeopleRule.TABLES_OR_GUESS
    """How the training run decided who is in each image. The release filter splits its faces in the same way."""
    trial_bytes: int = 0
    """The memory that ONNX Runtime took for the trial images. It keeps that for one later call."""

    @property
    def latent_dimension(self) -> int:
        return int(self.network.inputs[0].shape[1])


class OnnxRenderer:
    """Turns latent vectors into pixels with ONNX Runtime. It is thread-safe.

    `device` is `cpu`, `cuda`, or `auto` for a GPU if ONNX Runtime can use one. If `auto` passes over a GPU that
    the machine seems to have, it logs the reason.

    Raises:
        ConfigError: `cuda` was asked for and does not work.
        GpuUnavailableError: the reason for that may pass. A call raises it too if the GPU fails later.
    """

    def __init__(self, generator: OnnxGenerator, device: str, *, micro_batch: int) -> None:
        self._generator = generator
        self._network, kind = generator.network, "cpu"
        if device != "cpu":
            try:
                self._network, kind = _on_gpu(generator, micro_batch), "cuda"
            except (ValueError, MemoryError, ExplainedError) as error:
                if (
                    generator.is_portraits
                    and isinstance(error, CudaUnavailableError)
                    and not runtime_has_cuda()
                ):
                    error.advice = Step(
                        "PyTorch can draw portraits on a GPU, so ", install_advice("producer")
                    )
                refusal = _gpu_refusal(error)
                if device != "auto":
                    raise refusal from error
                if is_gpu_expected():
                    _warn_once(f"generating on the CPU, because {refusal.message}; {refusal.advice}")
        self.facts = {"device": kind, "onnxruntime": runtime_version()}
        self.is_one_by_one = generator.is_portraits and kind == "cpu"
        """Whether each image is computed alone. Portraits allow that, and one of them fits the processor's cache."""

    def __call__(self, latents: Floats) -> Pixels:
        """Return the uint8 images (N, H, W, 3) of the latent vectors (N, D), rounding half to even."""
        generator = self._generator
        try:
            images = _run(self._network, latents, generator.path, one_by_one=self.is_one_by_one)
        except ExplainedError as error:
            if self.facts["device"] != "cpu" and _is_gpu_failure(error.__cause__):
                raise _gpu_refusal(error) from error
            raise
        if images.shape[2:] != (generator.height, generator.width):
            raise CheckpointError(
                f"{generator.path} produces images of different sizes", advice=EXPORT_ADVICE
            )
        pixels = np.empty((len(images), generator.height, generator.width, 3), dtype=np.uint8)
        step = max(1, _ROUNDED_PIXELS // (generator.height * generator.width))
        for start in range(0, len(images), step):
            levels = (images[start : start + step] + np.float32(1)) * np.float32(HALF_RANGE)
            np.rint(levels, out=levels).clip(0, 255, out=levels)
            for channel in range(3):  # NumPy is slow where it runs along three channels
                pixels[start : start + step, :, :, channel] = levels[:, channel]
        return pixels


def open_onnx_renderer(
    generator: OnnxGenerator, device: Device | str, *, micro_batch: int
) -> OnnxRenderer | TorchRenderer:
    """Return a renderer on the device. PyTorch draws portraits on a GPU, unless ONNX Runtime's build can."""
    kind = device if isinstance(device, str) else device.torch_device.type
    most = min(
        MAX_CALL_PIXELS // (generator.width * generator.height),
        MAX_CALL_LATENTS // generator.latent_dimension,
    )
    check_range(f"the micro-batch for images of {generator.width}x{generator.height}", micro_batch, 1, most)
    wants_gpu = kind == "cuda" or (kind == "auto" and is_gpu_expected())
    if wants_gpu and generator.is_portraits and not runtime_has_cuda():
        with suppress(ImportError):
            return _portraits_with_pytorch(generator, device, micro_batch)
    return OnnxRenderer(generator, kind, micro_batch=micro_batch)


def _portraits_with_pytorch(
    generator: OnnxGenerator, device: Device | str, micro_batch: int
) -> OnnxRenderer | TorchRenderer:
    """Return PyTorch's renderer. With `auto`, the CPU's takes its place if no GPU is free or the pixels differ.

    cuDNN picks its algorithms by the shapes, and a few are not exact, so a whole micro-batch is tried.
    """
    from facechain.gan.base.device import explaining_gpu_failures, load_on_device

    from .portraits_on_gpu import PortraitGraph
    from .torch_renderer import TorchRenderer

    on_cpu = OnnxRenderer(generator, "cpu", micro_batch=micro_batch)

    def load(where: torch.device) -> OnnxRenderer | TorchRenderer:
        if where.type != "cuda":
            return on_cpu
        latents = _trial_latents(micro_batch, generator.latent_dimension, is_portraits=True)
        expected, reason = (
            on_cpu(latents[:TRIAL_IMAGES]),
            "the GPU's portraits differ from those generated on a CPU",
        )
        for uses_cudnn in (True, False):
            try:
                with explaining_gpu_failures():
                    renderer = TorchRenderer(
                        PortraitGraph(generator.path, where, uses_cudnn=uses_cudnn), where
                    )
                    if np.array_equal(renderer(latents)[:TRIAL_IMAGES], expected):
                        return renderer
            except (AttributeError, LookupError, RuntimeError, TypeError, ValueError) as error:
                # Another program's file may have other operators, or use ours in other ways.
                reason = f"PyTorch cannot run {generator.path} on the GPU ({error!r:.200})"
        if device != "auto":
            raise ConfigError(reason, advice="use --device cpu")
        _warn_once(f"generating on the CPU, because {reason}")
        return on_cpu

    return load_on_device(device, load)


def load_onnx_generator(path: Path, *, any_range: bool = False) -> OnnxGenerator:
    """Read and check an ONNX generator.

    With `any_range`, its values need not span [-1, 1]. Some registered images come from such generators, and
    auditors must still be able to regenerate them.

    Raises:
        CheckpointError: the file is unreadable, too large, unsafe to run, or not a generator.
    """
    try:
        if path.stat().st_size > MAX_ONNX_BYTES:
            raise CheckpointError(f"{path} is too large; the limit is {size_text(MAX_ONNX_BYTES)}")
        content = path.read_bytes()
        check_onnx(content)
        network = OnnxNetwork(content, threads=1)
    except OSError as error:
        raise CheckpointError(f"cannot read the generator {path}: {error.strerror}") from error
    except OnnxRefused as error:
        raise CheckpointError(f"{path} {error}") from error
    except ValueError as error:
        raise CheckpointError(
            f"ONNX Runtime cannot load {path}: {error!s:.600}", advice=EXPORT_ADVICE
        ) from error
    dimension, about = _latent_dimension(network, path), _about(network)
    is_portraits = about.get("format") == portrait_code.FORMAT
    if is_portraits and dimension != DIMENSION:
        raise CheckpointError(f"{path} is not a portrait generator: its input has {dimension} values")
    if "format" in about and not is_portraits:
        raise CheckpointError(
            f"{path} uses the format {about['format']!r:.80}, which this release of facechain does not support"
        )
    latents, before = _trial_latents(RANGE_IMAGES, dimension, is_portraits=is_portraits), resident_bytes()
    height, width = _trial_size(network, path, latents, any_range=any_range or is_portraits)
    return OnnxGenerator(
        network=network,
        digest=hashlib.sha256(content).digest(),
        path=path,
        width=width,
        height=height,
        is_portraits=is_portraits,
        people=_people(about),
        trial_bytes=max(0, resident_bytes() - before),
    )


def _latent_dimension(network: OnnxNetwork, path: Path) -> int:
    """Return D of the network's one input, which has the shape (N, D), or (N, D, 1, 1) as in a DCGAN."""
    inputs = network.inputs
    if len(inputs) == 1 and inputs[0].type == "tensor(float)" and len(shape := inputs[0].shape) >= 2:
        has_dimension = isinstance(shape[1], int) and 1 <= shape[1] <= MAX_LATENT_DIMENSION
        if (
            has_dimension
            and set(shape[2:]) <= {1}
            and (not isinstance(shape[0], int) or 1 <= shape[0] <= MAX_FIXED_BATCH)
        ):
            return int(shape[1])
    found = "; ".join(f"{item.name!r}, a {item.type} of shape {item.shape}" for item in inputs) or "none"
    raise CheckpointError(
        f"{path} must have one float32 input of shape (N, D), where D is fixed and N is dynamic or at most "
        f"{MAX_FIXED_BATCH}, but it has {found:.300}",
        advice=EXPORT_ADVICE,
    )


def _about(network: OnnxNetwork) -> dict[str, Any]:
    with suppress(ValueError, RecursionError):
        about = parse_json(network.metadata.get(METADATA_KEY, "{}"))
        if isinstance(about, dict):
            return about
    return {}


def recorded_start(generator: OnnxGenerator) -> dict[str, str]:
    """Return the details that identify the weights from which the generator's training started.

    Only a file that `facechain train` exported contains them.
    """
    about = _about(generator.network)
    config = about.get("config")
    names = ("start_sha256", "start_parts") if isinstance(config, dict) else ()
    start = {name: str((config or {}).get(name, "")) for name in names}
    return start | {TRAINED_FROM: str(about.get(TRAINED_FROM, ""))}


def is_from_training(generator: OnnxGenerator) -> bool:
    """Return whether `facechain train` exported this file. Another program's file may have the same metadata key."""
    config = _about(generator.network).get("config")
    return isinstance(config, dict) and "preset" in config


def _people(about: dict[str, Any]) -> PeopleRule:
    with suppress(KeyError, TypeError, ValueError):
        return PeopleRule(about["config"]["people"])
    return PeopleRule.TABLES_OR_GUESS


def _trial_latents(count: int, dimension: int, *, is_portraits: bool) -> Floats:
    seed, indices = bytes(32), range(count)
    if is_portraits:
        return portrait_codes(seed, indices, PortraitOptions())[0]
    return latent_batch(seed, indices, dimension)


def _trial_size(network: OnnxNetwork, path: Path, latents: Floats, *, any_range: bool) -> tuple[int, int]:
    """Generate and check trial images, and return their height and width. Exported files often do not declare them."""
    pairs = (_run(network, pair, path, one_by_one=True) for pair in np.split(latents, len(latents) // 2))
    first = next(pairs)
    if np.array_equal(first[0], first[1]):
        raise CheckpointError(f"{path} is not a generator: it returns the same image for different inputs")
    if not any_range:
        check_value_range(chain([first], pairs), path)
    return first.shape[2], first.shape[3]


def _run(network: OnnxNetwork, latents: Floats, path: Path, *, one_by_one: bool = False) -> Floats:
    """Return the network's images (N, 3, H, W). If the file fixes N, it is called as often as needed."""
    (latent,) = network.inputs
    group = latent.shape[0] if isinstance(latent.shape[0], int) else 1 if one_by_one else len(latents)
    padded = np.pad(latents, ((0, -len(latents) % group), (0, 0)), mode="edge")
    parts = []
    for part in padded.reshape(-1, group, *latent.shape[1:]):
        try:
            outputs = network.outputs(**{latent.name: part})
        except ValueError as error:
            raise CheckpointError(
                f"{path} failed on {group} latent vectors: {error!s:.300}",
                advice="if it was exported for one image at a time, use --micro-batch 1",
            ) from error
        except MemoryError as error:
            raise ConfigError(
                f"there is not enough memory to generate {group} images at once with {path}",
                advice="lower --micro-batch",
            ) from error
        parts.append(_checked_images(outputs, group, path))
    return np.concatenate(parts)[: len(latents)]


def _checked_images(outputs: list[Any], count: int, path: Path) -> Floats:
    images = outputs[0] if len(outputs) == 1 else None
    if not (
        isinstance(images, np.ndarray)
        and images.dtype.kind == "f"
        and images.ndim == 4
        and images.shape[:2] == (count, 3)
        and all(1 <= side <= MAX_SIDE for side in images.shape[2:])
    ):
        found = "; ".join(
            f"{getattr(item, 'dtype', 'a list')} {getattr(item, 'shape', '')}" for item in outputs
        )
        raise CheckpointError(
            f"{path} must return one float output of shape ({count}, 3, H, W), with at most {MAX_SIDE} "
            f"pixels per side, but it returns {found:.300}",
            advice=EXPORT_ADVICE,
        )
    if not np.isfinite(images).all():
        raise CheckpointError(f"{path} returns values that are not finite", advice="export it in float32")
    return images.astype(np.float32, copy=False)


def _on_gpu(generator: OnnxGenerator, micro_batch: int) -> OnnxNetwork:
    """Return the generator's network on a GPU, without TF32, or raise ValueError.

    A portrait's sums are exact unless cuDNN picks a Winograd or FFT algorithm. It picks by the shapes, so a whole
    micro-batch is tried and compared with the CPU's result. `DEFAULT` is cuDNN's fallback mode, which can be many
    times slower than `HEURISTIC`, so it comes second. Neither chooses by timing, so both repeat.
    """
    latents = _trial_latents(micro_batch, generator.latent_dimension, is_portraits=generator.is_portraits)
    for search in ("HEURISTIC", "DEFAULT"):
        network = generator.network.on_cuda({"use_tf32": "0", "cudnn_conv_algo_search": search})
        images = _run(network, latents, generator.path)[:TRIAL_IMAGES]
        if not generator.is_portraits or np.array_equal(
            images, _run(generator.network, latents[:TRIAL_IMAGES], generator.path, one_by_one=True)
        ):
            return network
        del network  # frees the GPU's memory for the next attempt
    raise ValueError("its portraits differ from those generated on a CPU")


def _is_gpu_failure(error: BaseException | None) -> bool:
    return isinstance(error, MemoryError) or is_cuda_failure(str(error))


def _gpu_refusal(error: BaseException) -> ConfigError:
    """Return an error that says in one line why the GPU failed, and what would help.

    It is a `GpuUnavailableError`, unless trying again is of no use with these packages and this generator.
    """
    if isinstance(error, ExplainedError) and error.__cause__ and _is_gpu_failure(error.__cause__):
        error = error.__cause__  # the generator's file is not at fault
    reason = " ".join((error.message if isinstance(error, ExplainedError) else str(error)).split())
    remedy, may_pass = None, False
    if sign := next((sign for sign in _CUDA_TOO_NEW if sign in reason), None):
        reason, advice = _CUDA_TOO_NEW[sign]
        remedy = f"{advice}; for CUDA 12, {_CUDA_12_ADVICE}"
    elif isinstance(error, CudaUnavailableError):
        remedy, may_pass = advice_of(error) or "", error.may_pass
    elif isinstance(error, MemoryError) or re.search(GPU_OUT_OF_MEMORY, reason):
        return GpuFullError(
            "ONNX Runtime cannot use a GPU: it is out of memory",
            advice="try again when other programs have freed GPU memory, lower --micro-batch, or use "
            "--device cpu",
        )
    elif is_cuda_failure(reason):
        reason = reason.partition(" ; GPU=")[0][-300:]  # CUDA's own words follow the name of a layer
        remedy, may_pass = OUTAGE_ADVICE, True
    message = f"ONNX Runtime cannot use a GPU: {reason:.300}"
    if may_pass:
        return GpuUnavailableError(message, advice=Step(remedy or "", ", or use --device cpu"))
    return ConfigError(message, advice=joined(", or ", "use --device cpu", remedy))


@cache
def _warn_once(message: str) -> None:
    """Log a warning unless this process already has, as a producer node would for every batch."""
    _log.warning("warning: %s", message)
