"""Keeps the crops of a deleted photograph from being trained on, until their owner has said what the deletion meant.

A lab honours a withdrawal of consent by deleting the photograph, but a photograph may also only have moved. So `crop`
asks whether to set such crops aside or to keep them, and `train` refuses them until then.

Source: ``docs/formats.md``, section "Training images".
"""

import json
import os
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Final, Self

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.display import counted
from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.steps import Command, Plan, Step
from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.datasets import FaceSet
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.list_files import list_files
from facechain.gan.real_faces.reading_rules import LATEST_RULES
from facechain.media.files.file_origin import CROPS_FILE, origin_of_paths
from facechain.media.files.image_finder import join_names
from facechain.media.privacy.facts import Fact, rows_of
from facechain.media.privacy.known_images import KnownImages
from facechain.system.command_lines import join_words
from facechain.system.errors import ExplainedError
from facechain.system.files.atomic_write import write_file
from facechain.system.files.synced import make_folders

SOURCES_FILE: Final = ".sources.json"
FORMAT: Final = "facechain-crop-sources-1"
SET_ASIDE: Final = ".set-aside"
"""The folder for crops that must not be trained on. Whatever reads a data set skips hidden folders."""
OPTION: Final = "--missing"


class Answer(StrEnum):
    """What to do with the crops of a photograph that is gone."""

    SET_ASIDE = "set-aside"
    KEEP = "keep"


class MissingPhotographsError(DatasetError):
    """Some crops have lost their photographs, and nobody has said what to do with them."""

    exit_code = ExitCode.REFUSED

    @classmethod
    def of(cls, crops: Sequence[str], command: str) -> Self:
        """Name the crops. `command` is that of `crop`, without the answer."""
        return cls(
            f"the photographs of {counted(len(crops), 'crop')} are gone, so their people may have withdrawn "
            f"their consent: {join_names(crops)}",
            advice=Plan(
                Step("to set the crops aside, run ", Command(f"{command} {OPTION} {Answer.SET_ASIDE}")),
                Step(
                    "if the photographs have only moved, run ", Command(f"{command} {OPTION} {Answer.KEEP}")
                ),
            ),
        )


@dataclass(slots=True, kw_only=True)
class CropSources:
    """Where the photographs of a folder of crops are, and what has been asked and answered about them."""

    sources: list[str] = field(default_factory=list)
    """The folders and archives of photographs, the latest last."""
    options: list[str] = field(default_factory=list)
    """The other arguments of the latest command."""
    missing: list[str] = field(default_factory=list)
    """The crops whose photographs were gone, and that were not kept."""
    kept: list[str] = field(default_factory=list)
    in_the_way: list[str] = field(default_factory=list)
    """The perceptual hashes of the crops that `crop` has asked to delete, because their photograph has changed."""

    @classmethod
    def read(cls, folder: Path) -> Self:
        """Return a folder's record. Without a readable one, nothing has been answered."""
        with suppress(OSError, AttributeError, KeyError, TypeError, ValueError):
            saved = parse_json((folder / SOURCES_FILE).read_bytes())
            if saved.pop("format") == FORMAT:
                return cls(**saved)
        return cls()

    def save(self, folder: Path) -> None:
        write_file(folder / SOURCES_FILE, json.dumps({"format": FORMAT, **asdict(self)}).encode() + b"\n")

    def command(self, folder: Path) -> str:
        return join_words(["facechain", "crop", *self.sources[-1:], "--out", str(folder), *self.options])

    def orphans(self, folder: Path) -> list[str] | None:
        """Return the crops in a folder that no photograph backs. Return None if no source is there, as on another machine."""
        present, backed, crops = set[str](), set[str](), dict[str, dict[str, list[str]]]()
        for source in self.sources:
            with suppress(ExplainedError, OSError):
                present.update(
                    file.path for file in list_files(Path(source), IngestStatistics(), LATEST_RULES)
                )
        if not present:
            return None
        for line in (folder / CROPS_FILE).read_bytes().splitlines()[1:]:
            with suppress(KeyError, TypeError, ValueError):  # a running `crop` may not have finished its line
                entry = parse_json(line)
                crops[entry["photograph"]] = {
                    "own": [crop["name"] for crop in entry["crops"]],
                    "copied": entry["originals"],
                }
        for photograph in present.intersection(crops):
            backed.update(*crops[photograph].values())
        gone = {name for entry in crops.values() for name in entry["own"]} - backed
        return sorted(name for name in gone if (folder / name).exists())

    def settle(self, folder: Path, answer: Answer | None, index: KnownImages) -> list[str]:
        """Apply an answer to the crops whose photographs are gone, save the record, and return those that still need one."""
        orphans = self.orphans(folder) or []
        self.kept = orphans if answer is Answer.KEEP else sorted(set(self.kept).intersection(orphans))
        waiting = sorted(set(orphans).difference(self.kept))
        cleared = _hashes(folder, {*self.missing, *self.kept}.difference(waiting))
        index.remove(Fact.ORPHANED, cleared.values())
        index.add(
            rows_of(
                Fact.ORPHANED, _hashes(folder, waiting).values(), os.fsencode(self.command(folder.resolve()))
            )
        )
        self.missing = sorted({*self.missing, *waiting}.difference(cleared))
        self.save(folder)
        if answer is not Answer.SET_ASIDE:
            return waiting
        for name in waiting:
            make_folders((folder / SET_ASIDE / name).parent)
            (folder / name).replace(folder / SET_ASIDE / name)
        return []


def _hashes(folder: Path, names: Collection[str]) -> Mapping[str, bytes]:
    return {name: sha256((folder / name).read_bytes()) for name in names if (folder / name).is_file()}


def check_consent(faces: FaceSet, path: Path, index: KnownImages) -> None:
    """Raise MissingPhotographsError if the data set at `path` has crops whose photographs are gone, or copies of them."""
    files = (path / name for name in {name.rpartition("/")[0]: name for name in faces.names}.values())
    for folder in map(Path, origin_of_paths(files).real_faces):
        if (folder / CROPS_FILE).is_file():
            record, inside = CropSources.read(folder), path.resolve()
            orphans = record.orphans(folder)
            waiting = set(record.missing if orphans is None else orphans).difference(record.kept)
            used = [file for name in sorted(waiting) if (file := folder / name).exists()]
            if used := [file for file in used if file.resolve().is_relative_to(inside)]:
                raise MissingPhotographsError.of(list(map(str, used)), record.command(folder))
    found = index.find(faces.file_hashes.values(), Fact.ORPHANED)
    if copies := [str(path / name) for name, digest in faces.file_hashes.items() if digest in found]:
        raise MissingPhotographsError(
            f"these are copies of crops whose photographs are gone: {join_names(copies)}",
            advice=Step(
                "delete them. If the photographs have only moved, run ",
                Command(f"{os.fsdecode(next(iter(found.values()))[0][1])} {OPTION} {Answer.KEEP}"),
            ),
        )
