"""Records whether a folder's images, or their generator, could reveal the real people on whom it was trained.

`produce` and `generate` know the generator's run, and write their verdict into `batch.json` or `stage.json`. It is
read when the folder is submitted, and never goes on the chain. An older folder is judged by its stages.

Source: ``docs/formats.md``, section "batch.json".
"""

import os
import posixpath
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any, Final, Self

from facechain.consensus.audit.privacy_claims import (
    COMPARISON,
    REFERENCE,
    UNRELIABLE,
    DescribedStage,
    FilterReference,
    StageLike,
    public_data_name,
)
from facechain.consensus.base.bounded_json import parse_json
from facechain.media.built_in_generators import built_in_generator
from facechain.system.errors import ExplainedError
from facechain.system.files.file_names import BATCH_FILE, ORIGIN_FILE, SAMPLES, STAGE_FILE
from facechain.system.files.file_sources import Source, read_path

from .file_origin import RANDOM_SEED_FIELD, both_ends, has_guessable_seed

FILE_FORMAT: Final = "format"
"""The key of a detail that only the records which are built from a generator's file have."""
VERDICT_FIELD: Final = "verdict"
UNKNOWN_DATA: Final = "unknown"
FEW_FACES_WARNING: Final = (
    "training found that this generator draws only a few distinct faces, so it has collapsed or has not learned "
    "enough yet"
)
FILTER_MEASUREMENTS: Final = frozenset(
    {
        *(
            "threshold",
            "copy_threshold",
            "false_match_rate",
            "true_match_rate",
            "impostor_pairs",
            "genuine_pairs",
        ),
        *("unrelated_real_faces_rejected", "references_without_face", "planted", "planted_rejected"),
    }
)
"""What a release filter measures on real faces. With these figures, someone could confirm a guess at one of the faces."""

_RECORD_BYTES_MAX: Final = 2**24
_NOT_OUR_RECORD: Final = (ExplainedError, OSError, KeyError, TypeError, ValueError, RecursionError)
"""The errors from reading another program's file that has the name of a record."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GeneratorVerdict:
    """What stands in the way of publishing the images that facechain generated, or of keeping them private."""

    unfiltered_data: tuple[str, ...] = ()
    """The digest, or `UNKNOWN_DATA`, of each data set that was learned without privacy and that the filter lacked."""
    model_reveals_faces: bool = False
    """Whether the generator's file could reveal real faces, even if these images were filtered."""
    has_few_faces: bool = False
    is_unreliable: bool = False
    """Whether a release filter could have missed copies. The filter's stage records that, whatever the generator."""
    is_seed_guessable: bool = False
    """Whether anyone could generate the images again, whatever the generator. A record has that in `RANDOM_SEED_FIELD`."""
    records_above: tuple[str, ...] = ()
    """The records in folders above the images from which this verdict was taken. They may describe other images."""

    @property
    def according_to(self) -> str:
        """A clause for a refusal that names `records_above`, if there are any."""
        names = ", ".join(self.records_above)
        return names and f" (according to {names}; move that file if it describes other images)"

    @property
    def may_be_copies(self) -> bool:
        """Whether the images were not reliably compared with the real faces that their generator learned."""
        return bool(self.unfiltered_data) or self.is_unreliable

    def to_json(self) -> dict[str, Any]:
        return {
            name: value
            for name, value in asdict(self).items()
            if name not in {"is_unreliable", "is_seed_guessable", "records_above"}
        }

    @classmethod
    def of_all(cls, verdicts: Iterable[GeneratorVerdict]) -> Self:
        """Combine the verdicts on images from several folders."""
        verdicts = list(dict.fromkeys(verdicts))
        return cls(
            unfiltered_data=tuple(dict.fromkeys(data for each in verdicts for data in each.unfiltered_data)),
            model_reveals_faces=any(each.model_reveals_faces for each in verdicts),
            has_few_faces=any(each.has_few_faces for each in verdicts),
            is_unreliable=any(each.is_unreliable for each in verdicts),
            is_seed_guessable=any(each.is_seed_guessable for each in verdicts),
            records_above=tuple(dict.fromkeys(name for each in verdicts for name in each.records_above)),
        )

    @classmethod
    def of_record(cls, data: bytes, *, needs_generation: bool = False) -> Self:
        """Return the verdict in a `batch.json` or `stage.json`.

        Raise KeyError, TypeError or ValueError if it has no stages. With `needs_generation`, also if it is not the
        record of generated images, but for example that of a training run.
        """
        if not isinstance(content := parse_json(data), dict):
            raise TypeError("the record is not a JSON object")
        stages = list(map(DescribedStage.of, content["stages"]))
        has_generation = any(stage.get("stage_type") == "generation" for stage in content["stages"])
        if (
            needs_generation
            and not has_generation
            and content.keys().isdisjoint({VERDICT_FIELD, RANDOM_SEED_FIELD})
        ):
            raise ValueError("the record is not that of generated images")
        verdict = cls.of(content.get(VERDICT_FIELD), stages)
        return replace(verdict, is_seed_guessable=content.get(RANDOM_SEED_FIELD) is False)

    @classmethod
    def of(cls, saved: Mapping[str, Any] | None, stages: Sequence[StageLike]) -> Self:
        """Return the verdict that `to_json` saved. If there is none, or it is malformed, judge by the folder's stages."""
        is_unreliable = any(
            (COMPARISON, UNRELIABLE) in stage.details and "rejected" in dict(stage.details)
            for stage in stages
        )
        if not isinstance(saved, Mapping) or not isinstance(saved.get("unfiltered_data"), list | tuple):
            return replace(cls._of_stages(stages), is_unreliable=is_unreliable)
        return cls(
            unfiltered_data=tuple(map(str, saved["unfiltered_data"])),
            model_reveals_faces=bool(saved.get("model_reveals_faces")),
            has_few_faces=bool(saved.get("has_few_faces")),
            is_unreliable=is_unreliable,
        )

    @classmethod
    def _of_stages(cls, stages: Sequence[StageLike]) -> Self:
        described = [(stage.artifact, dict(stage.details)) for stage in stages]
        trainings = [
            each for artifact, each in described if is_trained_here(each) and not built_in_generator(artifact)
        ]
        if not trainings:
            return cls()
        references = {each[REFERENCE] for _, each in described if REFERENCE in each and "rejected" in each}
        is_private = public_data_name(stages) is not None
        lacks = [UNKNOWN_DATA] if has_unknown_start(trainings[-1]) else []
        if not is_private and FilterReference.ALL not in references:
            data = (artifact.hex() for artifact, each in described if "training_images" in each)
            lacks.append(next(data, UNKNOWN_DATA))
        has_gaps = bool(references - {FilterReference.OTHER})
        return cls(
            unfiltered_data=tuple(lacks), model_reveals_faces=bool(lacks) or has_gaps or not is_private
        )


class VerdictSearch:
    """Finds the verdicts on images, inside their folder or archive `source` and in the folders above them on disk.

    The closest record counts. A link is searched from both of its ends, and each folder only once.
    """

    def __init__(self, source: Source | None = None) -> None:
        self._source = source
        self._names = frozenset(() if source is None else source.names)
        self._inside = cache(self._closest_inside)
        self._above = cache(self._closest_on_disk)
        self._on_disk = cache(self._search_disk)

    def of_image(self, path: Path, name: str = "") -> GeneratorVerdict:
        """Return the verdict on the image `name` in the folder or archive `path`, or on the file `path` itself."""
        file = path / name
        found = [self._on_disk(file.parent) if self._source is None else self.of_member(path, name)]
        if os.path.islink(file):  # noqa: PTH114 - it never raises
            found += (self._on_disk(end.parent) for end in both_ends(file))
        return GeneratorVerdict.of_all(found)

    def of_folder(self, folder: Path) -> GeneratorVerdict:
        """Return the verdict on whatever images are directly in a folder on disk."""
        return self._on_disk(folder)

    def of_member(self, path: Path, name: str) -> GeneratorVerdict:
        """Return the verdict on an image of the source at `path`, which is known not to be a link."""
        folder = posixpath.dirname(name)
        verdict = self._inside(folder) or self._on_disk(path, has_image=False)
        with suppress(*_NOT_OUR_RECORD):
            if has_guessable_seed(self._read(posixpath.join(folder, ORIGIN_FILE))):
                return replace(verdict, is_seed_guessable=True)
        return verdict

    def _read(self, name: str) -> bytes:
        if self._source is None or name not in self._names:
            return b""
        return self._source.read(name, max_bytes=_RECORD_BYTES_MAX)

    def _closest_inside(self, folder: str) -> GeneratorVerdict | None:
        for name in (BATCH_FILE, STAGE_FILE):
            with suppress(*_NOT_OUR_RECORD):
                if data := self._read(posixpath.join(folder, name)):
                    return GeneratorVerdict.of_record(data)
        return self._inside(folder.rpartition("/")[0]) if folder else None

    def _search_disk(self, folder: Path, *, has_image: bool = True) -> GeneratorVerdict:
        verdict = GeneratorVerdict.of_all(self._above(end, is_own=has_image) for end in both_ends(folder))
        with suppress(*_NOT_OUR_RECORD):
            if has_image and has_guessable_seed(_read_record(folder / ORIGIN_FILE)):
                return replace(verdict, is_seed_guessable=True)
        return verdict

    def _closest_on_disk(
        self, folder: Path, *, is_own: bool, is_in_samples: bool = False
    ) -> GeneratorVerdict:
        """A training run's record may be above anything, so it counts only for images in `folder` or in its samples.

        A folder of samples may lack a record of its own.
        """
        for name in (BATCH_FILE, STAGE_FILE):
            with suppress(*_NOT_OUR_RECORD):
                if data := _read_record(folder / name):
                    verdict = GeneratorVerdict.of_record(data, needs_generation=not (is_own or is_in_samples))
                    if is_own or not (verdict.may_be_copies or verdict.is_seed_guessable):
                        return verdict
                    return replace(verdict, records_above=(str(folder / name),))
        if folder == folder.parent:
            return GeneratorVerdict()
        return self._above(folder.parent, is_own=False, is_in_samples=folder.name == SAMPLES)


def _read_record(path: Path) -> bytes:
    return read_path(str(path), _RECORD_BYTES_MAX) if path.is_file() else b""


def has_unknown_start(training: Mapping[str, str]) -> bool:
    """Return whether a training stage's details name starting weights other than those of a built-in generator."""
    starts = (training.get("start_parts") or training.get("start_sha256", "")).split()
    return not all(map(built_in_generator, starts))


def is_trained_here(details: Mapping[str, str]) -> bool:
    """Return whether these are the details of a generator that `facechain train` made. Cards depend on the answer."""
    return {"preset", "steps", "batch", "images_seen"} <= set(details) or details.get(
        FILE_FORMAT
    ) == "safetensors"
