"""Decides whether `--auto-resume` starts a training run or continues one.

A scheduler restarts a job with the same command line, and nobody is watching. So a restart must never overwrite a
result, or spend a privacy budget a second time. Every trainer saves a training state before its first model file, and a
private run before its first report. A folder that has either of these but no state was therefore not merely
interrupted.
"""

from collections.abc import Iterable
from pathlib import Path

from facechain.gan.base.errors import ConfigError, PrivacyError
from facechain.gan.models.checkpoints import CHECKPOINTS, GENERATOR_FILE, newest_state
from facechain.gan.models.generators.onnx_generator import ONNX_FILE
from facechain.gan.training.dp.secret_noise import SecretFolder

from .distributed import ALONE, ProcessGroup


def has_run_to_resume(run: Path, *, results: Iterable[str] = (), group: ProcessGroup = ALONE) -> bool:
    """Return True if the folder `run` has a training state, and False if a new run may start there.

    `results` names the files that the trainer writes at its end, if they are not a generator's. The first process of
    `group` must hold the run's lock, and decides for all.

    Raises:
        ConfigError: the folder has a trained model, but no training state.
        PrivacyError: a private run has reported results there, but has no training state.
    """
    if group.follow_leader(newest_state(run) is not None):
        return True
    for pattern in (GENERATOR_FILE, ONNX_FILE, *results, f"{CHECKPOINTS}/*/*.safetensors"):
        for model in run.glob(pattern):
            raise ConfigError(
                f"{model} already exists, but {run} has no training state to continue from",
                advice=f"choose another --out, or restore the run's {CHECKPOINTS} folder",
            )
    if SecretFolder.of(run).path.is_dir() and _has_statistics(run):
        raise PrivacyError(
            f"a private run has already reported results in {run}, but left no training state, so starting again "
            "would spend its privacy budget twice",
            advice="if those results have never left the folder, start once without --auto-resume, which deletes them",
        )
    return False


def _has_statistics(run: Path) -> bool:
    return any(file.stat().st_size for file in run.glob("stats.jsonl"))
