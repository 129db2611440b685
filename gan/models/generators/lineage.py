"""Finds out which real faces a generator may have memorised, from its training run and the runs before that.

Built-in generators and those of other programs have none that facechain could filter against. Nor does a run with
differential privacy, apart from what its starting weights had learned.
"""

import os
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from facechain.gan.base.json_files import read_document
from facechain.gan.base.provenance_records import read_stages, training_record
from facechain.gan.real_faces.data_record import DataRecord, TrainedSet, plain_digest, read_data_record
from facechain.gan.real_faces.reading_rules import recorded_rules
from facechain.gan.real_faces.training_files import WEAK_FILE, remember_run
from facechain.media.built_in_generators import built_in_generator
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.files.generator_verdict import UNKNOWN_DATA, GeneratorVerdict, has_unknown_start
from facechain.media.privacy.facts import Fact, Row
from facechain.media.privacy.known_images import KnownImages
from facechain.system.errors import ExplainedError

from .generation import AnyGenerator
from .load_generator import SAFETENSORS_FILE, file_digest, records_of, run_folder, start_of
from .onnx_generator import OnnxGenerator, is_from_training
from .training_framing import training_digest

VARIETY_FILE = "variety.json"
FEW_FACES_KEY = "has_few_faces"


def is_private(loaded: AnyGenerator) -> bool:
    """Return whether a generator was trained with differential privacy."""
    return not isinstance(loaded, OnnxGenerator) and loaded.config.privacy.active


def trained_sets(loaded: AnyGenerator) -> tuple[TrainedSet, ...]:
    """Return the data of each run without privacy from which a generator descends, beginning with its own run."""
    if not _is_users_own(loaded):
        return ()
    run = run_folder(loaded.path)
    record, rules = read_data_record(run), recorded_rules(run)
    own: tuple[TrainedSet, ...] = ()
    if is_private(loaded):
        if rules is None:
            return ()
    elif (digest := training_digest(records_of(loaded))) is None or digest != plain_digest(run):
        own, record = (TrainedSet(digest=digest),), None
    else:
        path = None if record is None else record.path
        own = (TrainedSet(digest=digest, path=path, run=str(run), reading_rules=rules),)
    if record is not None and record.inherited is not None:
        return (*own, *record.inherited)
    return (*own, TrainedSet()) if has_unknown_start(start_of(loaded)) else own


def start_digests(loaded: AnyGenerator) -> frozenset[str]:
    """Return the digests of all data that a generator's starting weights had learned, or none if any is unknown.

    `trained_sets` leaves out built-in, private and other programs' generators. So the start of each run is sought
    among the generators of the runs that it does list.
    """
    own_run, sets = str(run_folder(loaded.path)), trained_sets(loaded)
    earlier = [each for each in sets if each.run != own_run]
    if not all(each.run and each.digest for each in earlier):
        return frozenset()
    starts, found = _start_hashes(start_of(loaded)), set[str]()
    try:
        for run in {Path(each.run) for each in earlier if each.run}:
            if (training := training_record(read_stages(run / STAGE_FILE))) is None:
                return frozenset()
            starts |= _start_hashes(dict(training.details))
            files = (*run.glob(SAFETENSORS_FILE), *run.glob(f"checkpoints/*/{SAFETENSORS_FILE}"))
            found.update(file_digest(file).hex() for file in files)
    except OSError, ExplainedError:
        return frozenset()
    return frozenset(each.digest for each in earlier if each.digest) if starts <= found else frozenset()


def _start_hashes(training: Mapping[str, str]) -> set[str]:
    return set((training.get("start_parts") or training.get("start_sha256", "")).split())


def verdict_on(
    loaded: AnyGenerator, *, filtered: Collection[str] = (), has_gaps: bool = False
) -> GeneratorVerdict | None:
    """Judge a generator's images, or return None if it is built in or another program's.

    `filtered` has the digests of the data sets that the release filter held in full. `has_gaps` says that it may have
    held some of the generator's own data.
    """
    if not _is_users_own(loaded):
        return None
    sets, record = trained_sets(loaded), read_data_record(run_folder(loaded.path))
    digests = dict.fromkeys(each.digest or UNKNOWN_DATA for each in sets)
    return GeneratorVerdict(
        unfiltered_data=tuple(digest for digest in digests if digest not in filtered),
        model_reveals_faces=bool(sets) or has_gaps or (record is not None and record.was_reference),
        has_few_faces=_has_few_faces(loaded),
    )


def is_weak_for_people(loaded: AnyGenerator) -> bool:
    """Return whether a generator's private run found that the ε of a person is above the limit."""
    return (run_folder(loaded.path) / WEAK_FILE).exists()


def remember_generator(loaded: AnyGenerator, index: KnownImages) -> None:
    """Add to an index what the runs behind a generator know, in case they trained without it."""
    run = run_folder(loaded.path)
    if not _is_users_own(loaded) or recorded_rules(run) is None:
        return
    for each in dict.fromkeys([run, *(Path(each.run) for each in trained_sets(loaded) if each.run)]):
        remember_run(each, index)
    index.add(generator_rows(loaded.digest, run))


def generator_rows(digest: bytes, run: Path) -> Iterator[Row]:
    """Yield the rows by which a copy of a generator's file leads to what its run knows."""
    yield digest, Fact.RUN, os.fsencode(run.resolve())
    if (run / WEAK_FILE).exists():
        yield digest, Fact.WEAK_FOR_PEOPLE, b""


def note_own_reference(loaded: AnyGenerator) -> None:
    """Remember that a private generator's batch is filtered against its own data, so that its gaps point to real faces."""
    run = run_folder(loaded.path)
    if is_private(loaded) and (digest := plain_digest(run)) is not None:
        record = read_data_record(run) or DataRecord(digest=digest, path=None, inherited=None)
        if not record.was_reference:
            replace(record, was_reference=True).save(run)


def _is_users_own(loaded: AnyGenerator) -> bool:
    is_ours = not isinstance(loaded, OnnxGenerator) or is_from_training(loaded)
    return is_ours and built_in_generator(loaded.digest) is None


def _has_few_faces(loaded: AnyGenerator) -> bool:
    """Return what the checkpoint with this generator's weights recorded. Without one, nothing is known."""
    training = training_record(records_of(loaded))
    seen = "" if training is None else dict(training.details).get("images_seen", "")
    for folder in run_folder(loaded.path).glob("checkpoints/[0-9]*"):
        with suppress(OSError, ValueError, ExplainedError):
            if int(folder.name) != int(seen):
                continue
            if isinstance(loaded, OnnxGenerator) or file_digest(folder / SAFETENSORS_FILE) == loaded.digest:
                return (read_document(folder / VARIETY_FILE) or {}).get(FEW_FACES_KEY) is True
    return False
