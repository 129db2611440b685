"""Derives a batch's labels from the chain, and compares a folder's table with them and with the registered digest."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ....consensus.audit.model_terms import generation_details
from ....consensus.image_records import NO_CLUSTER
from ....media.dataset.label_digest import DIGEST_DETAIL, LabelHashes, committed_columns
from ....media.dataset.people import portrait_columns
from ....media.dataset.table import CLUSTER, FILE_NAME, IMAGES, METADATA_FILE, image_stem, read_metadata
from ....media.errors import ConfigError, FileRejected
from ....media.files.image_finder import join_names
from ....media.portraits.options import PortraitOptions

if TYPE_CHECKING:
    from ....consensus.audit.batch_evidence import BatchMember, BatchPart, RegisteredBatch

CHANGES_NAMED: Final = 5
"""How many changed rows `LabelCheck.problems` describes one by one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelCheck:
    """The result of comparing a folder's table with the chain."""

    checked: tuple[str, ...] = ()
    """The columns that were compared."""
    not_checked: tuple[str, ...] = ()
    """The columns about which the chain says nothing, such as those that a user added."""
    changed: Mapping[str, str] = field(default_factory=dict)
    """What differs in each changed row, by the image's name without its suffix."""
    problems: tuple[str, ...] = ()
    """Sentences about all that is wrong with the table, the changed rows included."""
    is_missing: bool = False
    """Whether the folder lacks its table, although the batch has registered labels."""


class ChainLabels:
    """What the chain says about the labels of a batch."""

    def __init__(self, batch: RegisteredBatch) -> None:
        self._portraits: dict[BatchPart, tuple[bytes, PortraitOptions, str]] = {}
        for part in batch.parts:
            details = generation_details(part.provenance)
            if part.seed is not None:
                with suppress(ConfigError):  # no portraits, or sampling rules that this release does not know
                    options = PortraitOptions.from_details(details)
                    self._portraits[part] = (part.seed, options, details.get("checkpoint_sha256", ""))
        clustering = batch.provenance.stage(batch.provenance.header.clustering)
        details = {} if clustering is None else dict(clustering.stage.details)
        self.digest = details.get(DIGEST_DETAIL)
        self.committed = committed_columns(details)
        """The columns that only the author has, and that `digest` covers."""
        self.needs_table = bool(self._portraits) or self.digest is not None
        """Whether the batch has more labels than clusters. Other folders may date from before there were tables."""

    def of(self, image: BatchMember) -> dict[str, object]:
        """Return those labels of an image that follow from the chain."""
        record = image.record
        labels: dict[str, object] = {} if record.cluster == NO_CLUSTER else {CLUSTER: record.cluster}
        if image.part in self._portraits:
            seed, options, generator = self._portraits[image.part]
            labels |= portrait_columns(seed, record.generator_index, options, generator)
        return labels


def check_labels(folder: Path, batch: RegisteredBatch) -> LabelCheck:
    """Compare a folder's `metadata.jsonl` with the chain. A column that is absent states nothing false."""
    if not (folder / METADATA_FILE).exists():
        return LabelCheck(is_missing=ChainLabels(batch).needs_table)
    try:
        columns = tuple({name: None for row in read_metadata(folder) for name in row if name != FILE_NAME})
    except FileRejected as error:
        return LabelCheck(problems=(error.message,))
    comparison = _Comparison(batch, columns)
    comparison.open_hashes(folder)
    comparison.compare(read_metadata(folder), present={path.stem for path in (folder / IMAGES).glob("*")})
    return LabelCheck(
        checked=tuple(name for name in columns if name in comparison.checked),
        not_checked=tuple(name for name in columns if name not in comparison.checked),
        changed=comparison.changed,
        problems=(*comparison.problems, *_describe(comparison.changed)),
    )


class _Comparison:
    """Collects the findings about one table."""

    def __init__(self, batch: RegisteredBatch, columns: Iterable[str]) -> None:
        self._images = {image.stem: image for image in batch.images()}
        self._chain = ChainLabels(batch)
        self._columns = frozenset(columns)
        self._hashes: LabelHashes | None = None
        self.checked: set[str] = set()
        self.changed: dict[str, str] = {}
        self.problems: list[str] = []

    def open_hashes(self, folder: Path) -> None:
        """Read the hashes of the author's labels. Deleting them, or one of their columns, must not hide a change."""
        if self._chain.digest is None:
            return
        try:
            hashes = LabelHashes.read(folder, self._chain.digest)
        except FileRejected as error:
            self._cannot_compare(self._chain.committed, error.message)
            return
        if removed := [name for name in hashes.columns if name not in self._columns]:
            self._cannot_compare(hashes.columns, f"{METADATA_FILE} lacks {join_names(removed)}")
        else:
            self._hashes = hashes
            self.checked.update(hashes.columns)

    def _cannot_compare(self, columns: Iterable[str], reason: str) -> None:
        if stated := [name for name in columns if name in self._columns]:
            self.problems.append(f"the registered labels {join_names(stated)} cannot be compared: {reason}")

    def compare(self, rows: Iterable[Mapping[str, object]], *, present: set[str]) -> None:
        """Check that each of the `present` images has one row, and that each row has the registered labels."""
        listed, foreign = set(), []
        for row in rows:
            stem = image_stem(row)
            if stem not in self._images:
                foreign.append(f"{row[FILE_NAME]!s:.80}")
            elif stem in listed:
                self.changed[stem] = "it has more than one row"
            elif differences := "; ".join(self._differences(row, self._images[stem])):
                self.changed[stem] = differences
            listed.add(stem)
        self.changed |= dict.fromkeys(sorted(present.intersection(self._images) - listed), "it has no row")
        if foreign:
            self.problems.append(
                f"{METADATA_FILE} lists files that are not in the batch: {join_names(foreign)}"
            )

    def _differences(self, row: Mapping[str, object], image: BatchMember) -> Iterator[str]:
        registered = self._chain.of(image)
        self.checked.update(registered)
        for name, value in registered.items():
            if name in self._columns and row.get(name) != value:
                yield f"{name} is {row.get(name)!r:.40} instead of {value!r}"
        if self._hashes is not None and not self._hashes.matches(row):
            yield f"a value among {join_names(self._hashes.columns)} is not the registered one"


def _describe(changed: Mapping[str, str]) -> Iterator[str]:
    stems = list(changed)
    for stem in stems[:CHANGES_NAMED]:
        yield f"the labels of image {stem} were changed: {changed[stem]}"
    if others := stems[CHANGES_NAMED:]:
        yield f"further images with changed labels: {join_names(others)}"
