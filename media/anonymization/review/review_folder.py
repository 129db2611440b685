"""Keeps the private files of a review, apart from the folder of results that gets published.

The review folder has `decisions.json`, and one file for each result that says how it was made. The latter
are a cache: if one is lost, the photograph is searched again when it is next corrected. Saved decisions never
change an existing result, and a result that is made again gets only those that hide something.
"""

import json
import os
import unicodedata
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import sha256
from facechain.media.anonymization.anonymization_json import RECORD_BYTES_MAX
from facechain.system.errors import ConfigError, ExplainedError
from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.files.file_sources import read_path
from facechain.system.files.s3_folders import S3Path
from facechain.system.files.synced import make_folders, sync_tree

from .decisions import PhotographDecisions, decode_decisions, encode_decisions
from .result_state import ResultState

DECISIONS_FILE: Final = "decisions.json"
STATE_FORMAT: Final = "facechain-review-state-1"


def review_folder_for(out: Path | S3Path, parent: Path) -> Path:
    """Return where, below `parent`, the private review files for the output folder `out` are kept."""
    out = out.resolve() if isinstance(out, Path) else out
    return parent / f"{out.name[:40]}-{sha256(os.fsencode(str(out))).hex()[:16]}"


class ReviewFolder:
    """A private folder that stores a reviewer's corrections, and how each anonymised image was made."""

    def __init__(self, path: Path | str, decisions_file: Path | str | None = None) -> None:
        """Keep the review's files in the folder `path`.

        `decisions_file` is a file of corrections that the user supplied. Its entries override the saved
        corrections of the same photographs.
        """
        self.path = Path(path)
        self.given_file = None if decisions_file is None else Path(decisions_file)
        self.saved: dict[str, PhotographDecisions] = {}
        """The reviewer's corrections that have already been applied, by output file name."""
        self.given: dict[str, PhotographDecisions] = {}
        """The corrections in the file that the user supplied (`given_file`), by output file name."""

    def check_outside(self, out: Path | S3Path) -> None:
        """Raise ConfigError if the review folder or the decisions file is inside the folder of results `out`."""
        for path in filter(None, (self.path, self.given_file)):
            if isinstance(out, Path) and path.resolve().is_relative_to(out.resolve()):
                raise ConfigError(
                    f"{path} is private, but would be published with the results in {out}",
                    advice="keep it outside that folder",
                )

    def create_given_file(self) -> None:
        """Create the user's file of corrections without entries, unless it exists."""
        if self.given_file is not None and not self.given_file.exists():
            _write(self.given_file.resolve(), {})

    @contextmanager
    def opened(self) -> Iterator[None]:
        """Load the reviewer's corrections, and save them when the `with` block ends. Raise FileRejected if invalid."""
        make_folders(self.path, mode=0o700)
        self.given = {} if self.given_file is None else _read(self.given_file)
        saved = self.path / DECISIONS_FILE
        self.saved = _read(saved) if saved.exists() else {}
        try:
            yield
        finally:
            self.save()
            sync_tree(self.path)

    def match_names(self, names: Iterable[str]) -> None:
        """Assign each of the user's entries to the output file among `names` that it means.

        A name may differ in how accents are encoded (macOS decomposes them), in backslashes and in a leading
        `./`. An entry that could mean several files, or whose file has another entry, stays unknown.
        """
        if not self.given:
            return
        known = set(names)
        spellings: dict[str, list[str]] = {}
        for name in known:
            spellings.setdefault(_plain_name(name), []).append(name)
        for name in sorted(self.given.keys() - known):
            meant = spellings.get(_plain_name(name), [])
            if len(meant) == 1 and meant[0] not in self.given:
                self.given[meant[0]] = self.given.pop(name)

    def decisions(self, name: str) -> PhotographDecisions | None:
        """Return the reviewer's corrections for the output file `name`; None if there are none."""
        return self.given.get(name) or self.saved.get(name)

    def decide(self, name: str, decisions: PhotographDecisions) -> None:
        """Save a reviewer's corrections for one photograph. If the user supplied a file of corrections, update it too."""
        if self.given_file is not None:
            _write(self.given_file.resolve(), self.given | {name: decisions})
            self.given[name] = decisions
        self.saved[name] = decisions
        self.save()

    def save(self) -> None:
        """Write `decisions.json`, unless there has never been a decision."""
        if self.saved or (self.path / DECISIONS_FILE).exists():
            _write(self.path / DECISIONS_FILE, self.saved)

    def states(self, name: str) -> tuple[ResultState, ...]:
        """Return the saved details of how the output file `name` was made, one per version and newest first.

        The tuple is empty if the details are missing or damaged.
        """
        return _read_states(self._state_file(name))

    def photograph_hashes(self) -> set[bytes]:
        """Return the hashes of the originals in which something is hidden, also of those whose result is gone."""
        newest = (state for file in self.path.glob("*.json") for state in _read_states(file)[:1])
        return {bytes.fromhex(state.photograph_hash) for state in newest if state.entry.has_faces}

    def save_states(self, name: str, states: Sequence[ResultState]) -> None:
        """Save the details of how the latest versions of the output file `name` were made, newest first."""
        content = {"format": STATE_FORMAT, "versions": [state.to_json() for state in states]}
        durability = Durability.NAME if len(states) > 1 else Durability.NONE
        write_file(self._state_file(name), json.dumps(content).encode(), mode=0o600, durability=durability)

    def _state_file(self, name: str) -> Path:
        return self.path / f"{sha256(os.fsencode(name)).hex()[:32]}.json"


def _read_states(file: Path) -> tuple[ResultState, ...]:
    try:
        content = parse_json(file.read_bytes())
        versions = content["versions"] if content["format"] == STATE_FORMAT else ()
        return tuple(map(ResultState.from_json, versions))
    except ExplainedError, FileNotFoundError, KeyError, TypeError, ValueError:
        return ()


def _plain_name(name: str) -> str:
    return unicodedata.normalize("NFC", name).replace("\\", "/").removeprefix("./")


def _read(file: Path) -> dict[str, PhotographDecisions]:
    return decode_decisions(read_path(str(file), RECORD_BYTES_MAX), str(file))


def _write(file: Path, decisions: dict[str, PhotographDecisions]) -> None:
    write_file(file, encode_decisions(decisions), mode=0o600)
