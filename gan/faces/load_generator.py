"""Load a face generator together with the records of how it was made, such as its data set and training run.

The default is the pretrained generator that ships with the package.
"""

from __future__ import annotations

import dataclasses
import hashlib
from collections.abc import Sequence
from pathlib import Path

import torch

from ...consensus.enums_and_permissions import StageType
from ..errors import CheckpointError
from ..model.checkpoints import GENERATOR_FILE, LoadedGenerator, load_generator, save_generator
from ..provenance_records import STAGE_FILE, StageRecord, make_details, read_stages, write_stages

ASSETS = Path(__file__).parents[1] / "assets"
EARLIER = ASSETS / "earlier"
"""Folder with the generators of earlier releases, named by hash, so that their images can still be reproduced."""
MAX_EMBEDDED_BYTES = 16 * 2**20


def open_generator(checkpoint: Path | None) -> tuple[LoadedGenerator, tuple[StageRecord, ...]]:
    """Load a generator, and the records of how it was made, from a file or the folder of a training run.

    If `checkpoint` is None, the built-in generator is loaded.
    """
    path = ASSETS if checkpoint is None else checkpoint
    if path.is_dir():
        path = path / GENERATOR_FILE
    return load_generator(path), read_stages(path.with_name(STAGE_FILE))


def earlier_generator(digest: bytes) -> LoadedGenerator | None:
    """Load an earlier release's built-in generator by its SHA-256. Return None if none has that hash."""
    path = EARLIER / f"{digest.hex()}.safetensors"
    return load_generator(path) if path.is_file() else None


def export_generator(source: Path, folder: Path, *, stages: Sequence[StageRecord]) -> bytes:
    """Copy the generator file `source` into `folder` in half precision, and return the copy's SHA-256.

    This is the form in which the package ships a generator. Its provenance records, `stages`, are written
    next to it, with the `training` record changed to name the copy.

    Raises:
        CheckpointError: the copy is larger than `MAX_EMBEDDED_BYTES`.
    """
    loaded = load_generator(source)
    target = folder / GENERATOR_FILE
    save_generator(target, loaded.module, loaded.config, images_seen=loaded.images_seen, dtype=torch.float16)
    data = target.read_bytes()
    if len(data) > MAX_EMBEDDED_BYTES:
        target.unlink()
        raise CheckpointError(f"{source} is too large to embed; the limit is {MAX_EMBEDDED_BYTES} bytes")
    digest = hashlib.sha256(data).digest()
    write_stages(folder, [_stored_in_half(record, digest) for record in stages])
    return digest


def _stored_in_half(record: StageRecord, digest: bytes) -> StageRecord:
    if record.stage_type is not StageType.TRAINING:
        return record
    facts = {**dict(record.details), "storage": "float16"}
    return dataclasses.replace(record, artifact=digest, details=make_details(facts))
