"""Save and load trained generators (as safetensors files), and the state needed to resume a training run.

A training state holds only tensors and plain values, and is loaded with `weights_only=True`. Every file is
written under a temporary name and then renamed, so a killed run leaves no half-written file.
"""

import hashlib
import io
import json
import shutil
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, override

import torch
from safetensors import SafetensorError, safe_open
from safetensors.torch import save
from torch import Tensor, nn
from torch.overrides import TorchFunctionMode

from facechain.consensus.audit.model_terms import TRAINED_FROM
from facechain.consensus.base.bounded_json import parse_json
from facechain.gan.base.errors import CheckpointError, ConfigError
from facechain.gan.real_faces.identities import PeopleRule
from facechain.system.files.atomic_write import write_atomically, write_file
from facechain.system.files.synced import close_to_others, make_folders

from .config import TrainingConfig, from_json, to_json
from .networks import make_generator

FORMAT = "facechain-generator-1"
METADATA_KEY = "facechain"
"""The key under which a weights file stores all its metadata, as one JSON text.

safetensors would write several keys in a random order, which would change the file's hash.
"""
GENERATOR_FILE = "generator.safetensors"
STATE_FILE = "train_state.pt"
CHECKPOINTS = "checkpoints"
KEPT_STATES = 2
NAME_DIGITS = 9
MAX_MODEL_BYTES = 2**30
"""Size limit of a weights file. A limit is needed because the whole file is read into memory."""
READABLE = 0o644
"""The permissions of a weights file, less the umask. A file that safetensors creates itself is only for its owner."""

_DRAWS: Final = (Tensor.normal_, Tensor.uniform_, nn.init.normal_, nn.init.uniform_, nn.init.kaiming_uniform_)


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelFile:
    """The weights of a safetensors file, in float32 on the CPU, with the file's metadata."""

    about: Mapping[str, object]
    weights: Mapping[str, Tensor]
    digest: bytes
    """SHA-256 of the file, 32 bytes."""
    path: Path

    def fill(self, module: torch.nn.Module) -> None:
        """Load the weights into `module` in float32, whatever PyTorch's default is, and freeze it for inference.

        Raises:
            CheckpointError: the weights do not fit the module's architecture.
        """
        try:
            module.float().load_state_dict(dict(self.weights))
        except RuntimeError as error:
            raise CheckpointError(
                f"{self.path} does not match its own configuration: {error!s:.300}"
            ) from error
        module.eval().requires_grad_(requires_grad=False)


def write_model(path: Path, weights: Mapping[str, Tensor], about: Mapping[str, object]) -> None:
    """Write weights to a safetensors file, with `about` as the file's metadata.

    `about` should have a `format` entry that names the kind of model, because `read_model` checks it.
    """
    tensors = {name: value.cpu().contiguous() for name, value in weights.items()}
    metadata = {METADATA_KEY: json.dumps(about, sort_keys=True)}
    make_folders(path.parent)
    write_file(path, save(tensors, metadata=metadata), mode=READABLE)


def read_model(path: Path, *, what: str, form: str) -> ModelFile:
    """Read a model's weights and metadata from a safetensors file.

    The metadata's `format` entry must equal `form`. `what` names the kind of model in error messages.

    Raises:
        CheckpointError: the file is missing, damaged, or of another format.
    """
    try:
        if path.stat().st_size > MAX_MODEL_BYTES:
            raise CheckpointError(f"{path} is too large for a {what}; the limit is {MAX_MODEL_BYTES} bytes")
        digest = hashlib.sha256(path.read_bytes()).digest()
        with safe_open(path, framework="pt") as file:
            metadata: Mapping[str, str] = file.metadata() or {}
            weights = {name: file.get_tensor(name) for name in file.keys()}  # noqa: SIM118
    except (OSError, SafetensorError) as error:
        raise CheckpointError(
            f"cannot read the {what} {path} as a safetensors file: {error!s:.300}"
        ) from error
    try:
        about: object = parse_json(metadata.get(METADATA_KEY, "null"))
    except ValueError:
        about = None
    if not isinstance(about, dict) or about.get("format") != form:
        raise CheckpointError(f"{path} is not a facechain {what} (format {form})")
    widened = {n: value.float() if value.is_floating_point() else value for n, value in weights.items()}
    return ModelFile(about=about, weights=widened, digest=digest, path=path)


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadedGenerator:
    """A generator that is ready for inference, with its file's metadata."""

    module: torch.nn.Module
    config: TrainingConfig
    images_seen: int
    digest: bytes
    """The SHA-256 of the generator's file (32 bytes), which identifies its exact weights."""
    path: Path
    ancestor: str = ""
    """The built-in generator from which the run's starting weights were trained, if any."""

    @property
    def width(self) -> int:
        return self.config.generator.resolution

    @property
    def height(self) -> int:
        return self.config.generator.resolution

    @property
    def latent_dimension(self) -> int:
        return self.config.generator.latent_dimension

    @property
    def people(self) -> PeopleRule:
        """How the training run decided who is in each image."""
        return self.config.people

    @property
    def missing_images(self) -> int:
        """How far training fell short of its planned length, in images. It is 0 for a fully trained generator.

        Training can end early, for example because a privacy budget ran out.
        """
        return max(0, self.config.steps * self.config.batch - self.images_seen)


def save_generator(
    path: Path,
    module: torch.nn.Module,
    config: TrainingConfig,
    *,
    images_seen: int,
    dtype: torch.dtype = torch.float32,
    ancestor: str | None = None,
) -> None:
    """Write a generator and its configuration as safetensors."""
    weights = {
        name: value.to(dtype) if value.is_floating_point() else value
        for name, value in module.state_dict().items()
    }
    about = {"format": FORMAT, "config": json.loads(to_json(config)), "images_seen": images_seen}
    write_model(path, weights, about | ({TRAINED_FROM: ancestor} if ancestor else {}))


def load_generator(path: Path) -> LoadedGenerator:
    """Read a generator for inference, in float32 on the CPU.

    Raises:
        CheckpointError: the file is missing, damaged, or of another format.
    """
    stored = read_model(path, what="generator", form=FORMAT)
    config = from_json(json.dumps(stored.about.get("config")))
    with UnsetWeights():
        module = make_generator(config.generator)
    stored.fill(module)
    return LoadedGenerator(
        module=module,
        config=config,
        images_seen=int(str(stored.about.get("images_seen", 0))),
        ancestor=str(stored.about.get(TRAINED_FROM, "")),
        digest=stored.digest,
        path=path,
    )


def checkpoint_folder(run: Path, images_seen: int) -> Path:
    """Return the folder of the checkpoint that is taken after `images_seen` training images."""
    return run / CHECKPOINTS / f"{images_seen:0{NAME_DIGITS}d}"


def save_state(path: Path, state: Mapping[str, object]) -> None:
    """Write a training state (tensors and plain values), and close its folder to other users."""
    make_folders(path.parent)
    close_to_others(path.parent)
    # If torch wrote the file itself, it would report a full disk as a RuntimeError that names no cause.
    torch.save(dict(state), content := io.BytesIO())
    write_atomically(path, lambda temporary: temporary.write_bytes(content.getvalue()))


def load_state(path: Path) -> dict[str, object]:
    """Read a training state without running any code from it."""
    try:
        loaded: object = torch.load(path, map_location="cpu", weights_only=True)
    except Exception as error:  # torch raises a dozen unrelated types for a damaged file
        raise CheckpointError(f"cannot read the training state {path}: {error!s:.300}") from error
    if not isinstance(loaded, dict):
        raise CheckpointError(f"{path} is not a training state")
    return loaded


def newest_state(run: Path) -> Path | None:
    """Return the path of a run's latest training state, or None if it has none."""
    paths = sorted((run / CHECKPOINTS).glob(f"*/{STATE_FILE}"))
    return paths[-1] if paths else None


def state_to_resume(run: Path, *, resume: bool) -> Path | None:
    """Return the path of the training state to resume from, or None for a new run.

    Raises:
        ConfigError: the folder has a checkpoint but `resume` is false, or the reverse.
    """
    newest = newest_state(run)
    if newest is not None and not resume:
        raise ConfigError(
            f"{run} already contains a training run",
            advice="add --resume to continue it, or choose another --out",
        )
    if newest is None and resume:
        raise ConfigError(
            f"there is nothing to resume: {run} has no checkpoint",
            advice="check --out, or omit --resume to start a new run",
        )
    return newest


def copy_to_resume(run: Path, state: Path, target: Path) -> None:
    """Copy a run into the folder `target`, with only the checkpoint that has the training state `state`."""
    # The data set or batches may lie in the run's folder too, so only the run's own folders are taken.
    for path in (*run.glob("*.*"), *run.glob("secret/*"), *run.glob("operator-only/*")):
        if path.is_file() and (path.parent != run or path.suffix in {".json", ".jsonl"}):
            (target / path.relative_to(run)).parent.mkdir(exist_ok=True, mode=0o700)
            shutil.copy(path, target / path.relative_to(run))
    shutil.copytree(state.parent, target / CHECKPOINTS / state.parent.name)


def drop_old_states(run: Path) -> None:
    """Delete all but the newest `KEPT_STATES` training states. The generator files, which are small, all stay."""
    for old in sorted((run / CHECKPOINTS).glob(f"*/{STATE_FILE}"))[:-KEPT_STATES]:
        _drop_state(old)


def drop_early_states(run: Path) -> None:
    """Delete the training states that have no generator, such as that of a private run's first report.

    The newest state always stays, because starting again would spend a private run's budget twice.
    """
    for state in sorted((run / CHECKPOINTS).glob(f"*/{STATE_FILE}"))[:-1]:
        if not state.with_name(GENERATOR_FILE).exists():
            _drop_state(state)


def _drop_state(state: Path) -> None:
    state.unlink()
    with suppress(OSError):  # the folder usually has a generator file too
        state.parent.rmdir()


def state_tensors(state: Mapping[str, object], name: str) -> dict[str, Tensor]:
    """Return the `state_dict` that a training state stores under `name`."""
    tensors = state.get(name)
    if not isinstance(tensors, dict):
        raise CheckpointError(f"the training state is damaged: its {name} part is missing")
    return tensors


class UnsetWeights(TorchFunctionMode):
    """A context in which this thread leaves new parameters uninitialised. `load_state_dict` must follow.

    Drawing random weights takes up to half of the time of loading. PyTorch's meta device would avoid that too, but
    imports its compiler, which takes seconds.
    """

    @override
    def __torch_function__(
        self,
        func: Callable[..., Any],
        types: object,
        args: Sequence[Any] = (),
        kwargs: Mapping[str, Any] | None = None,
    ) -> Any:
        options = kwargs or {}
        if func in _DRAWS and isinstance(target := args[0] if args else options["tensor"], nn.Parameter):
            return target
        return func(*args, **options)
