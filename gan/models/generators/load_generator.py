"""Load a face generator together with the records of how it was made, such as its data set and training run.

A generator is one of the two that ship with the package, a safetensors file that `facechain train` wrote, or an
ONNX file. PyTorch is imported only for safetensors files. No pickle is ever loaded.
"""

import dataclasses
import hashlib
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.model_terms import TRAINED_FROM, trained_from
from facechain.consensus.audit.privacy_claims import WITHHELD, public_data_name, public_details
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import CheckpointError
from facechain.gan.base.json_files import DOCUMENT_BYTES_MAX
from facechain.gan.base.provenance_records import make_record, read_stages, without_plain_digests
from facechain.gan.real_faces.reading_rules import LATEST_RULES, READING_RULES, ReadingRules, recorded_rules
from facechain.media.built_in_generators import (
    GENERATORS,
    PORTRAITS,
)
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.dataset.local_names import NEUTRAL_MODEL_NAME
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.files.generator_verdict import FILE_FORMAT
from facechain.system.errors import ExplainedError

from .onnx_generator import (
    EXPORT_ADVICE,
    METADATA_KEY,
    ONNX_FILE,
    OnnxGenerator,
    load_onnx_generator,
    recorded_start,
)

if TYPE_CHECKING:
    from facechain.gan.models.checkpoints import LoadedGenerator

    from .generation import AnyGenerator

ASSETS = Path(__file__).parents[2] / "assets"
EARLIER = ASSETS / "earlier"
"""Folder with the former built-in generators, named by hash, so that their images can still be reproduced."""
SAFETENSORS_FILE: Final = "generator.safetensors"
DEFAULT_GENERATOR: Final = PORTRAITS.name
BUILT_IN: Final = {generator.name: generator.file for generator in GENERATORS}
"""The file of each generator that ships with the package, by its name."""
_PICKLE_STARTS: Final = (b"\x80", b"PK")
"""The first bytes of a pickle, and of the zip archive in which `torch.save` wraps one."""


def open_generator(checkpoint: Path | None) -> tuple[LoadedGenerator, tuple[StageRecord, ...]]:
    """Load a PyTorch generator, and the records of how it was made, from a file or the folder of a training run.

    If `checkpoint` is None, `celeba-32` is loaded. The records always name the hash of the loaded file.
    """
    from facechain.gan.models.checkpoints import load_generator

    path = ASSETS if checkpoint is None else checkpoint
    if path.is_dir():
        path = path / SAFETENSORS_FILE
    loaded = load_generator(path)
    return loaded, records_of(loaded)


def records_of(loaded: AnyGenerator) -> tuple[StageRecord, ...]:
    """Return the provenance records of a loaded generator, as `open_any_generator` describes them."""
    path, run = loaded.path, run_folder(loaded.path)
    stages = read_stages(path.with_name(STAGE_FILE))
    if isinstance(loaded, OnnxGenerator):
        return records_naming(loaded, stages)
    from .checkpoint_records import records_of_checkpoint  # loads PyTorch

    if run != path.parent.resolve() and not _names(stages, loaded.digest):
        with suppress(ExplainedError, OSError):  # a file of this name may be another program's
            stages = read_stages(run / STAGE_FILE)
    if not _names(stages, loaded.digest):
        stages = records_of_checkpoint(loaded, run, stages)
    if (
        loaded.config.privacy.active and public_data_name(stages) is None
    ):  # a file that was evaluated without its run
        stages = tuple(
            dataclasses.replace(stage, details=public_details(stage.details, WITHHELD)) for stage in stages
        )
    return records_naming(loaded, stages)


def rules_of_generator(loaded: AnyGenerator) -> ReadingRules:
    """Return the rules by which to read real faces for a generator's release filter or reports.

    They are those of its training run, so that the same people count as held out. A generator that is built in, or
    that facechain did not train, has no such run.
    """
    if loaded.path.resolve().is_relative_to(ASSETS.resolve()):
        return LATEST_RULES
    if rules := recorded_rules(run_folder(loaded.path)):
        return rules
    for stage in reversed(records_of(loaded)):
        if stage.stage_type is StageType.DATASET:
            return ReadingRules.recorded_as(dict(stage.details).get(READING_RULES))
    return LATEST_RULES


def open_any_generator(
    source: str | Path, *, any_range: bool = False
) -> tuple[AnyGenerator, tuple[StageRecord, ...]]:
    """Load a generator of any kind, and the provenance records that say how it was made.

    The records stored next to the generator's file are used only if they contain its hash. A checkpoint's
    records are derived from those of its training run. For any other file, a single record is built from the
    file's name. If that generator was trained from a built-in one, the record says so, and the built-in
    generator's terms still apply.

    See `find_generator` for `source`, and `load_onnx_generator` for `any_range`.

    Raises:
        CheckpointError: there is no such generator, or its file cannot be used.
    """
    path = find_generator(source)
    if not _is_onnx(path):
        return open_generator(path)
    loaded = load_onnx_generator(path, any_range=any_range)
    return loaded, records_of(loaded)


def records_naming(loaded: AnyGenerator, stages: tuple[StageRecord, ...]) -> tuple[StageRecord, ...]:
    """Return provenance records that contain the generator's hash.

    These are `stages` if they contain it. Otherwise a single training record is built from the generator's
    file.
    """
    if _names(stages, loaded.digest):
        return without_plain_digests(stages)
    facts = {FILE_FORMAT: file_format(loaded)}
    if ancestor := built_in_ancestor(loaded):
        facts[TRAINED_FROM] = ancestor
    return (make_record(StageType.TRAINING, NEUTRAL_MODEL_NAME, facts, source=None, artifact=loaded.digest),)


def file_format(loaded: AnyGenerator) -> str:
    """Return the usual suffix of a generator's file, without the dot."""
    return "onnx" if isinstance(loaded, OnnxGenerator) else "safetensors"


def run_folder(generator: Path) -> Path:
    """Return the folder that holds a generator's training records.

    For a checkpoint, this is the folder of its run. For any other file, it is the folder that contains the
    file.
    """
    folder = generator.resolve().parent
    return folder.parent.parent if folder.parent.name == "checkpoints" else folder


def start_of(loaded: AnyGenerator) -> dict[str, str]:
    """Return what a generator's file says about its starting weights, as the details of a training stage."""
    if isinstance(loaded, OnnxGenerator):
        return recorded_start(loaded)
    return {
        "start_sha256": loaded.config.start_sha256,
        "start_parts": loaded.config.start_parts,
        TRAINED_FROM: loaded.ancestor,
    }


def built_in_ancestor(loaded: AnyGenerator) -> str | None:
    """Return the name of the built-in generator from which this one was trained, according to its file."""
    return trained_from(loaded.digest.hex(), start_of(loaded))


def find_generator(source: str | Path) -> Path:
    """Return the file of a generator, given its built-in name, its file or the folder of its training run.

    Text that is a built-in name means that generator, even if a file of that name exists.

    Raises:
        CheckpointError: there is no such generator.
    """
    if isinstance(source, str) and source in BUILT_IN:
        return BUILT_IN[source]
    path = Path(source)
    if path.is_dir():
        exported, trained = path / ONNX_FILE, path / SAFETENSORS_FILE
        is_exported = exported.is_file() and (
            not trained.is_file()
            or _is_portrait_training_file(trained)
            or _names(read_stages(path / STAGE_FILE), file_digest(exported))
        )
        if not (is_exported or trained.is_file()):
            raise CheckpointError(
                f"the folder {path} contains neither {SAFETENSORS_FILE} nor {ONNX_FILE}",
                advice="specify a generator file or the folder of a training run",
            )
        return exported if is_exported else trained
    if not path.is_file():
        raise CheckpointError(
            f"generator not found: {source}",
            advice=f"specify a file, the folder of a training run, or one of {', '.join(BUILT_IN)}",
        )
    return path


def find_built_in(digest: bytes) -> Path | None:
    """Return the file of the generator with this SHA-256, if it is a current or former built-in one."""
    current = (path for path in BUILT_IN.values() if path.is_file() and file_digest(path) == digest)
    return next(EARLIER.glob(f"{digest.hex()}.*"), None) or next(current, None)


def file_digest(path: Path) -> bytes:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def _names(stages: Sequence[StageRecord], digest: bytes) -> bool:
    return any(record.stage_type is StageType.TRAINING and record.artifact == digest for record in stages)


def _is_onnx(path: Path) -> bool:
    """Return whether a generator's file is ONNX and not safetensors. Raise `CheckpointError` for other known kinds."""
    with path.open("rb") as file:
        start = file.read(10)
    if _is_portrait_training_file(path):
        raise CheckpointError(
            f"{path} can only be used to continue training a portrait generator",
            advice=f"generate with {path.with_name(ONNX_FILE)}, which `facechain train` writes when it finishes",
        )
    if start[8:] == b'{"':
        return False
    if start.startswith(_PICKLE_STARTS):
        raise CheckpointError(
            f"{path} is a pickle or a zip archive. facechain does not load pickles, because they can run "
            "arbitrary code",
            advice=f"export the generator to ONNX with torch.onnx.export; {EXPORT_ADVICE}",
        )
    return path.suffix.lower() != ".safetensors"


def _is_portrait_training_file(path: Path) -> bool:
    """Return whether the JSON header of a safetensors file describes a generator of the family `portrait`."""
    with path.open("rb") as file, suppress(KeyError, TypeError, ValueError, RecursionError):
        size_bytes = int.from_bytes(file.read(8), "little")
        header = parse_json(file.read(size_bytes)) if size_bytes <= DOCUMENT_BYTES_MAX else {}
        about = parse_json(header["__metadata__"][METADATA_KEY])
        return bool(about["config"]["generator"]["family"] == "portrait")
    return False
