"""Writes copies of images, marked as AI-generated, into an output folder.

If the copies get watermarks, each is assigned a serial number from which its watermark code is derived.
Several processes may write to one folder. They lock the folder to assign numbers and to put a finished copy
in place.
"""

import secrets
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import Final

from facechain.consensus.base.exit_codes import ReportedError
from facechain.consensus.base.short_repr import short_repr
from facechain.media.disclosure import Disclosure, read_disclosures
from facechain.media.errors import CropsRefusedError, UnfilteredRefusedError, anonymized_image_error
from facechain.media.files.file_origin import (
    ANONYMIZATION_FILE,
    SHEET,
    START_BYTES,
    FileOrigin,
    is_sheet,
    origin_of_each,
    origin_record,
)
from facechain.media.files.generator_verdict import UNKNOWN_DATA, GeneratorVerdict, VerdictSearch
from facechain.media.files.image_finder import FoundImage, LeftOut, open_images
from facechain.media.files.result_folder import ResultFolder
from facechain.media.privacy.facts import Fact, Row, copy_rows, rows_of, unfiltered_rows
from facechain.media.privacy.image_hashes import ImageHashes, hashes_of
from facechain.media.privacy.known_images import Known, KnownImages, NotRecordedError
from facechain.media.privacy.rules import Facts, Finding, Findings, in_verdict, merged, refusals, with_known
from facechain.media.watermark.registration_code import (
    NUMBERING_BYTES_MAX,
    NUMBERING_FILE,
    Numbering,
    watermark_code,
)
from facechain.system.files.atomic_write import write_file
from facechain.system.files.file_names import ORIGIN_FILE
from facechain.system.files.file_sources import read_path
from facechain.system.files.synced import make_folders, make_private_folder

from .marker import Marker
from .origin_label import OriginLabel, read_origin_label

MARKED: Final = "marked"
FOUND: Final = "found"


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkedFile:
    """An input image, and the copy of it that is marked as AI-generated."""

    source: str
    copy: Path
    result: str
    """`"marked"` if this run wrote the copy, or `"found"` if an earlier run did."""
    notes: tuple[str, ...] = ()
    """Notes on what the copy could not preserve. Empty if an earlier run wrote the copy."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedFile:
    """An image that could not be marked, with the reason."""

    source: str
    error: Exception


@short_repr("files", "failed")
@dataclass(frozen=True, slots=True, kw_only=True)
class MarkReport:
    """The result of `mark_files`: the images that have a marked copy, and those that failed."""

    files: tuple[MarkedFile, ...]
    failed: tuple[FailedFile, ...]


def mark_files(
    paths: Iterable[Path | str] | Path | str,
    out: Path | str,
    marker: Marker,
    *,
    watermark: bool = False,
    on_progress: Callable[[str, int, int], object] = lambda *_: None,
    on_left_out: Callable[[LeftOut], object] | None = None,
    disclose: Iterable[str] = (),
    data_dir: Path | str | None = None,
) -> MarkReport:
    """Copy each image into the folder `out`, marking the copy as AI-generated. Return a report on all images.

    If one image fails, the others are still processed. Existing files are never overwritten, and a copy that
    an earlier call wrote is not signed again. Images that `facechain anonymize` wrote are refused, and so
    is a sheet of real faces.

    Args:
        paths: one or more images, folders and zip archives. Links to files in a folder are followed.
        out: the folder for the copies, which keep their paths relative to the source folder or archive.
        marker: signs the copies; see `open_marker`.
        watermark: also embed a watermark, of the kind that the marker was opened with.
        on_progress: called with the name of the step, the number of the image and the total.
        on_left_out: called for each folder or archive in which files were skipped.
        disclose: pass `["crops"]` to mark real faces, such as crops or training images, and `["unfiltered"]` to mark faces
            of your own generator that were not reliably compared with its training data.
        data_dir: the data directory that knows those images, and remembers the copies. The default is that
            of the commands.

    Raises:
        CropsRefusedError: there are real faces, and they were not disclosed. Nothing was written.
        UnfilteredRefusedError: there are unfiltered faces, and they were not disclosed. Nothing was written.
    """
    files: list[MarkedFile] = []
    failed: list[FailedFile] = []
    with open_images(
        paths, skip=Path(out), follow_links=True, keep_bombs=True, on_left_out=on_left_out
    ) as images:
        index = KnownImages(data_dir)
        originals = _examine(images, index)
        _refuse(originals, read_disclosures(disclose))
        if any(original.needs_record for original in originals):
            index.check_writable()
        if any(original.is_real for original in originals):
            make_private_folder(Path(out))
        output = _MarkedFolder(out, marker, index, watermark=watermark)
        output.reserve_numbers([image.output_name for image in images])
        for number, original in enumerate(originals, 1):
            on_progress("mark", number, len(images))
            try:
                files.append(output.write(original))
            except Exception as error:
                if isinstance(error, NotRecordedError) or not callable(getattr(error, "diagnostics", None)):
                    raise
                failed.append(FailedFile(source=original.image.name, error=error))
        output.sync()
    return MarkReport(files=tuple(files), failed=tuple(failed))


@dataclass(frozen=True, slots=True, kw_only=True)
class _Original:
    """An image that is to be marked, with what its folders, its label and the index say about it."""

    image: FoundImage
    origin: FileOrigin
    verdict: GeneratorVerdict
    label: OriginLabel | None
    hashes: ImageHashes
    known: Known

    @property
    def is_real(self) -> bool:
        return bool(self.origin.real_faces) or self.label is OriginLabel.REAL_FACES or self.known.is_real

    @property
    def needs_record(self) -> bool:
        """Whether the copy must be remembered as a real or unfiltered face."""
        return any(fact != Fact.SAME_AS for _, fact, _ in self.rows_for(b""))

    def findings(self) -> Findings:
        is_crop, name = self.label is OriginLabel.REAL_FACES, self.image.name
        of_file: Findings = {
            Finding.CROPS: self.origin.real_faces or ([name] if is_crop else []),
            Finding.UNFILTERED: [name] if self.label is OriginLabel.UNFILTERED else [],
        }
        of_folder = {} if self.known.is_filtered else in_verdict(self.verdict, str(self.image.given))
        # A file or a folder that says that it is anonymised fails with an error of its own.
        says_so = self.origin.anonymized or (self.label is not None and self.label.is_anonymized)
        known = replace(self.known, is_anonymized=False) if says_so else self.known
        return merged(with_known(of_file, [(name, known)]), of_folder)

    def rows_for(self, copy: bytes) -> Iterator[Row]:
        """Yield the rows with which the copy that has this pixel hash inherits all that is known."""
        yield from copy_rows((original, copy) for original in self.hashes.keys[:1])
        yield from rows_of(Fact.REAL, [copy] if self.is_real else ())
        lacking = (*self.known.unfiltered_data, *self.verdict.unfiltered_data)
        if self.label is OriginLabel.UNFILTERED and not (lacking or self.known.is_filtered):
            lacking = (UNKNOWN_DATA,)
        yield from unfiltered_rows([copy], replace(self.verdict, unfiltered_data=lacking))


def _examine(images: Sequence[FoundImage], index: KnownImages) -> list[_Original]:
    labels, hashes = dict[int, OriginLabel | None](), [ImageHashes(())] * len(images)
    for at, image in enumerate(images):
        with suppress(ReportedError):  # marking reports a file that cannot be read
            labels[at], hashes[at] = read_origin_label(data := image.read()), ImageHashes.of_file(data)
    known, described = (
        index.look_up(hashes),
        zip(images, origin_of_each(images), _verdicts_on(images), strict=True),
    )
    return [
        _Original(
            image=image,
            origin=origin,
            verdict=verdict,
            label=labels.get(at),
            hashes=hashes[at],
            known=known.get(at, Known()),
        )
        for at, (image, origin, verdict) in enumerate(described)
    ]


def _verdicts_on(images: Sequence[FoundImage]) -> Iterator[GeneratorVerdict]:
    for source, group in groupby(images, lambda image: image.source):
        search = VerdictSearch(source)
        yield from (search.of_image(image.given, image.inside) for image in group)


def _refuse(originals: Sequence[_Original], disclosed: frozenset[Disclosure]) -> None:
    """Refuse what the gate would refuse to publish, because the copies may be published in other ways."""
    found = merged(*(original.findings() for original in originals))
    if refused := refusals(Facts(found=found, can_be_withheld=False), disclosed):
        is_unfiltered = all(refusal.kind is Disclosure.UNFILTERED for refusal in refused)
        raise (UnfilteredRefusedError if is_unfiltered else CropsRefusedError).of(
            refused, disclosed=disclosed
        )


class _MarkedFolder(ResultFolder):
    """Writes the marked copies of one `mark_files` call into the output folder."""

    def __init__(self, path: Path | str, marker: Marker, index: KnownImages, *, watermark: bool) -> None:
        super().__init__(path)
        self._marker, self._index = marker, index
        self._has_watermarks = watermark
        self._numbers: dict[str, tuple[bytes, int]] = {}
        """For each output file not yet written, the (seed, serial number) that determine its watermark code."""

    def reserve_numbers(self, names: Sequence[str]) -> None:
        """Assign a serial number, which determines the watermark code, to each output file that does not exist yet.

        If a file was written earlier and has since been removed, its name gets a new number. The earlier file
        may have been given to someone, and two images must not share a code.
        """
        wanted = [name for name in names if self._has_watermarks and not self.has(name)]
        if not wanted:
            return
        file = self.path / NUMBERING_FILE
        with self.locked():
            known = (
                Numbering.decode(read_path(str(file), NUMBERING_BYTES_MAX))
                if file.exists()
                else Numbering(seed=secrets.token_bytes(32), numbers={})
            )
            numbering = known.renumbering(wanted)
            write_file(file, numbering.encode())
        self._numbers |= {name: (numbering.seed, numbering.numbers[name]) for name in wanted}

    def write(self, original: _Original) -> MarkedFile:
        """Write the marked copy of an image, unless an earlier run already did."""
        image = original.image
        if original.origin.anonymized:
            raise anonymized_image_error(
                f"{ANONYMIZATION_FILE} in its folder shows that it is an anonymised photograph"
            )
        data, target = image.read(), self.path / image.output_name
        if is_sheet(data, lambda: data):
            raise CropsRefusedError(f"it is {SHEET}", advice="move it out of the folder")
        record = partial(self._record_origin, original)
        notes = None if self.has(image.output_name) else self._mark(image, data, record)
        if notes is None:
            copy = self.read_existing(image, lambda marked: self._is_copy(marked, data))
            with self.locked():
                record(hashes_of(copy)[0])
        return MarkedFile(
            source=image.name, copy=target, result=FOUND if notes is None else MARKED, notes=notes or ()
        )

    def _record_origin(self, original: _Original, copy: bytes) -> None:
        """Add a copy's pixel hash to the index. If it is a real face or its seed can be guessed, say so in its folder too."""
        self._index.add(original.rows_for(copy))
        image, verdict = original.image, original.verdict
        is_real = bool(original.origin.real_faces) or original.known.is_real
        if not (is_real or verdict.is_seed_guessable):
            return
        file = (self.path / image.output_name).with_name(ORIGIN_FILE)
        earlier = read_path(str(file), START_BYTES) if file.is_file() else b""
        record = origin_record(earlier, has_real_faces=is_real, is_seed_guessable=verdict.is_seed_guessable)
        if record != earlier:
            with suppress(FileExistsError, NotADirectoryError):  # `create` reports those
                make_folders(file.parent)
                write_file(file, record)

    def _mark(
        self, image: FoundImage, data: bytes, record: Callable[[bytes], None]
    ) -> tuple[str, ...] | None:
        """Mark an image, write its output file, and return notes on what the copy could not preserve.

        Return None if another process wrote a file of that name meanwhile.
        """
        name = image.output_name
        if name not in self._numbers:
            self.reserve_numbers([name])
        if self._has_watermarks and name not in self._numbers:
            return None
        seed, number = self._numbers.pop(name, (None, 0))
        marked = self._marker.mark_file(
            data, None if seed is None else watermark_code(seed, number), seed=seed
        )
        with self.locked():
            if not self.has(name):  # the record comes first, so that no crash leaves a copy without it
                record(marked.pixel_hash)
            return marked.notes if self.create(image, marked.data) else None

    def _is_copy(self, marked: bytes, data: bytes) -> bool:
        """Return whether the file `marked` is a copy of the image `data` that was marked as AI-generated.

        It must have a watermark exactly if this run adds watermarks, unless it could not get one. The code in
        that watermark does not matter.
        """
        code = self._marker.watermark_of(marked) if self._has_watermarks else None
        is_as_asked = (code is not None) == self._has_watermarks or self._marker.accepts_without_watermark(
            marked
        )
        return is_as_asked and self._marker.has_made(marked, data, code)
