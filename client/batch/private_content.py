"""Finds what the files of a batch say about themselves that could keep them from being published."""

import io
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO, Self

from facechain.consensus.base.hashing import sha256
from facechain.media.built_in_generators import built_in_generator
from facechain.media.dataset.attachments import ATTACHMENT_BYTES_MAX, RecordedFile, pieces_of
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.dataset.secret_files import has_private_measurements
from facechain.media.files.file_origin import has_sheet_keyword, origin_of_source
from facechain.media.files.generator_file import ends_and_hash, may_be_generator, trained_generator
from facechain.media.files.generator_verdict import GeneratorVerdict, VerdictSearch
from facechain.media.files.report_label import ReportContent, read_report_label
from facechain.media.formats.identification import format_of
from facechain.media.marks.facts.prompts_hidden_in_pixels import has_hidden_text, read_hidden_text
from facechain.media.pixels.pixel_hashing import ImageRejected, decode_image, pixel_hash
from facechain.media.pixels.png_batch_decoder import has_only_pixels
from facechain.system.errors import FileRejected
from facechain.system.files.file_sources import Source

from .image_list_as_folder import ListedImages
from .open_folder_or_archive import open_source, open_tree

REAL_FACES = "real faces"
SHEETS = "sheets of real faces"
MEASUREMENTS = "a private run's measurements"


@dataclass(frozen=True, slots=True, kw_only=True)
class PrivateContent:
    """The private things in some files."""

    files: dict[str, list[str]] = field(default_factory=dict)
    """The names of the files, by what they have: one of the constants above, or a phrase of `sensitive_metadata`."""
    crop_folders: tuple[str, ...] = ()
    """The folders whose records say that they have real faces from `facechain crop`."""
    attached_images: dict[bytes, str] = field(default_factory=dict)
    """The names of the images that are published without being registered, by pixel hash."""
    verdict: GeneratorVerdict = field(default_factory=GeneratorVerdict)
    """What the records beside and above the registered images say about their generators."""
    unfiltered_attachments: tuple[str, ...] = ()
    """The names of the attached files that may be copies of training faces, or generators that can make such copies."""
    private_generators: frozenset[bytes] = frozenset()
    """The hashes of the attached generators that were trained with differential privacy."""
    packed_private_generators: tuple[str, ...] = ()
    """The names of such generators inside attachments. The outbox would have no record that they are public."""

    @classmethod
    def of(cls, found: Iterable[tuple[str, Iterable[str]]], crop_folders: tuple[str, ...] = ()) -> Self:
        """Collect pairs of a file's name and what it has."""
        files: dict[str, list[str]] = {}
        for name, contents in found:
            for what in contents:
                files.setdefault(what, []).append(name)
        return cls(files=files, crop_folders=crop_folders)

    @classmethod
    def of_all(cls, parts: Sequence[PrivateContent]) -> Self:
        """Combine what was found in several groups of files."""
        found = ((name, [what]) for part in parts for what, names in part.files.items() for name in names)
        combined = cls.of(found, tuple(folder for part in parts for folder in part.crop_folders))
        return replace(
            combined,
            attached_images=dict(item for part in parts for item in part.attached_images.items()),
            verdict=GeneratorVerdict.of_all(part.verdict for part in parts),
            unfiltered_attachments=tuple(name for part in parts for name in part.unfiltered_attachments),
            private_generators=frozenset(digest for part in parts for digest in part.private_generators),
            packed_private_generators=tuple(
                name for part in parts for name in part.packed_private_generators
            ),
        )

    @property
    def crops(self) -> tuple[str, ...]:
        """The folders, or else the files, with faces from `facechain crop`."""
        return self.crop_folders or tuple(self.files.get(REAL_FACES, ()))


def private_in(name: str, data: bytes, *, hides_text: bool = False) -> tuple[str, ...]:
    """Return the private things that a file's metadata has or announces.

    `hides_text` says that a generator has hidden its prompt in the pixels, which are not decoded here.
    """
    if has_only_pixels(data) and not hides_text:
        return ()
    from facechain.media.marks.facts.sensitive_metadata import PROMPTS, find_file_disclosures
    from facechain.media.marks.origin_label import OriginLabel, read_origin_label

    found = list(find_file_disclosures(name, data))
    if hides_text and PROMPTS not in found:
        found.append(PROMPTS)
    if read_origin_label(data) is OriginLabel.REAL_FACES:
        found.append(REAL_FACES)
    if has_sheet_keyword(data):
        found.append(SHEETS)
    if has_private_measurements(data):
        found.append(MEASUREMENTS)
    return tuple(found)


def verdict_on_files(path: Path, source: Source, names: Iterable[str]) -> GeneratorVerdict:
    """Return the verdict on some images of `source`, which was opened at `path`."""
    if isinstance(source, ListedImages):
        return GeneratorVerdict.of_all(map(VerdictSearch().of_image, source.paths))
    search = VerdictSearch(source)
    # No link in a folder is followed, so one image stands for all that are beside it.
    one_per_folder = {name.rpartition("/")[0]: name for name in names}.values()
    return GeneratorVerdict.of_all(search.of_member(path, name) for name in one_per_folder)


def in_attached_generator(name: str, digest: bytes, file: IO[bytes]) -> PrivateContent:
    """Examine an attachment that may be the file of a generator."""
    if built_in_generator(digest) or (generator := trained_generator(file)) is None:
        return PrivateContent()
    if generator.is_private:
        return PrivateContent(private_generators=frozenset({digest}))
    return PrivateContent(unfiltered_attachments=(name,))


def in_report(name: str, start: bytes) -> PrivateContent:
    """Examine an attachment that begins with `start`, and may be a page from `facechain report`."""
    contents = read_report_label(start)
    kinds = {ReportContent.REAL_FACES: SHEETS, ReportContent.MEASUREMENTS: MEASUREMENTS}
    return PrivateContent(
        files={what: [name] for content, what in kinds.items() if content in contents},
        unfiltered_attachments=(name,) if ReportContent.UNFILTERED in contents else (),
    )


def in_attachment(name: str, data: bytes, verdict: GeneratorVerdict) -> PrivateContent:
    """Examine a file that is published without being registered. `verdict` is that on the images of its folder."""
    copies = (name,) if verdict.may_be_copies and format_of(data) is not None else ()
    try:
        pixels = decode_image(data)
    except ImageRejected:  # what cannot be decoded was never registered
        return replace(PrivateContent.of([(name, private_in(name, data))]), unfiltered_attachments=copies)
    content = PrivateContent.of([(name, private_in(name, data, hides_text=has_hidden_text(pixels)))])
    return replace(content, attached_images={pixel_hash(pixels): name}, unfiltered_attachments=copies)


def in_archive(name: str, file: IO[bytes]) -> PrivateContent:
    """Examine the `.xmp` files, stage files, reports and generators inside an attachment. An archive with images cannot be attached."""
    from facechain.media.dataset.attachment_contents import packed_files
    from facechain.media.marks.facts.sensitive_metadata import is_sidecar, private_in_sidecar

    found = []
    for packed in packed_files(name, file):
        if is_sidecar(packed.unpacked_path):
            found.append(PrivateContent.of([(packed.path, private_in_sidecar(packed.read()))]))
        elif packed.unpacked_path.endswith(STAGE_FILE):
            found.append(PrivateContent.of([(packed.path, private_in(packed.path, packed.read()))]))
        elif read_report_label(packed.head):
            found.append(in_report(packed.path, packed.head))
        elif may_be_generator(packed.head):
            ends, digest = ends_and_hash(packed.pieces())
            content = in_attached_generator(packed.path, digest, io.BytesIO(ends))
            if content.private_generators:
                content = PrivateContent(packed_private_generators=(packed.path,))
            found.append(content)
    return PrivateContent.of_all(found)


def search_files(path: Path, images: Collection[bytes], attached: Collection[bytes] = ()) -> PrivateContent:
    """Examine the files at `path` that have one of these hashes. A file that cannot be read is not uploaded either."""
    found, names = [], []
    with suppress(FileRejected, OSError), open_source(path, keep_broken=True) as source:
        found.append(PrivateContent(crop_folders=origin_of_source(source, [path]).real_faces))
        search = VerdictSearch(source)
        for name in source.names:
            with suppress(FileRejected):
                data, shown = source.read(name), source.describe(name)
                if (digest := sha256(data)) in images:
                    names.append(name)
                    private = private_in(name, data, hides_text=read_hidden_text(data) is not None)
                    found.append(PrivateContent.of([(shown, private)]))
                elif digest in attached:
                    found.append(in_attachment(shown, data, search.of_member(path, name)))
                    found.append(in_report(shown, data))
                    found.append(in_attached_generator(shown, digest, io.BytesIO(data)))
        found.append(PrivateContent(verdict=verdict_on_files(path, source, names)))
    if any(digest not in images for digest in attached):
        found += _in_archives(path, attached)
    return PrivateContent.of_all(found)


def _in_archives(path: Path, attached: Collection[bytes]) -> Iterator[PrivateContent]:
    from facechain.media.dataset.attachment_contents import is_packed

    with suppress(FileRejected, OSError), open_tree(path) as tree:
        for name in tree.names:
            with suppress(FileRejected, OSError), tree.open(name) as file:
                if not is_packed(file) or file.seek(0, io.SEEK_END) > ATTACHMENT_BYTES_MAX:
                    continue
                file.seek(0)
                if RecordedFile.of_pieces(pieces_of(file)).digest in attached:
                    file.seek(0)
                    yield in_archive(tree.describe(name), file)
