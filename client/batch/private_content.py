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
from facechain.media.pixels.frames import decoding
from facechain.media.pixels.jpeg_end_marker import with_end_marker
from facechain.media.pixels.pixel_hashing import ImageRejected, decode_image
from facechain.media.pixels.png_batch_decoder import has_only_pixels
from facechain.media.privacy.image_hashes import ImageHashes
from facechain.media.privacy.rules import Finding, Findings, merged
from facechain.system.errors import FileRejected
from facechain.system.files.file_sources import Source

from .image_list_as_folder import ListedImages
from .open_folder_or_archive import open_source, open_tree


@dataclass(frozen=True, slots=True, kw_only=True)
class PrivateContent:
    """The private things in some files."""

    found: Findings = field(default_factory=dict)
    attached_images: dict[tuple[bytes, bytes], str] = field(default_factory=dict)
    """The names of the images that are published without being registered, by pixel hash and file hash."""
    fingerprints: dict[bytes, bytes] = field(default_factory=dict)
    """The perceptual hashes of the images that were decoded here, by file hash."""
    verdict: GeneratorVerdict = field(default_factory=GeneratorVerdict)
    """What the records beside and above the registered images say about their generators."""
    private_generators: frozenset[bytes] = frozenset()
    """The hashes of the attached generators that were trained with differential privacy."""

    @classmethod
    def of(cls, files: Iterable[tuple[str, Iterable[str]]], crop_folders: Sequence[str] = ()) -> Self:
        """Collect pairs of a file's name and what it has. Folders with crops are named in place of their files."""
        found = merged((what, name) for name, contents in files for what in contents)
        return cls(found={**found, Finding.CROPS: crop_folders} if crop_folders else found)

    @classmethod
    def of_all(cls, parts: Sequence[PrivateContent]) -> Self:
        """Combine what was found in several groups of files."""
        return cls(
            found=merged(*(part.found for part in parts)),
            attached_images=dict(item for part in parts for item in part.attached_images.items()),
            fingerprints=dict(item for part in parts for item in part.fingerprints.items()),
            verdict=GeneratorVerdict.of_all(part.verdict for part in parts),
            private_generators=frozenset(digest for part in parts for digest in part.private_generators),
        )


def private_in(name: str, data: bytes, *, hides_text: bool = False) -> tuple[str, ...]:
    """Return the private things that a file's metadata has or announces.

    `hides_text` says that a generator has hidden its prompt in the pixels, which are not decoded here.
    """
    if has_only_pixels(data) and not hides_text:
        return ()
    from facechain.media.marks.facts.sensitive_metadata import find_file_disclosures
    from facechain.media.marks.origin_label import OriginLabel, read_origin_label

    label = read_origin_label(data)
    has = {
        **dict.fromkeys(find_file_disclosures(name, data), True),
        Finding.CROPS: label is OriginLabel.REAL_FACES,
        Finding.UNFILTERED: label is OriginLabel.UNFILTERED,
        Finding.SHEET: has_sheet_keyword(data),
        Finding.MEASURED_FILES: has_private_measurements(data),
    } | ({Finding.PROMPTS: True} if hides_text else {})
    return tuple(what for what in has if has[what])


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
    return PrivateContent.of([(name, [Finding.UNFILTERED_ATTACHMENT])])


def in_report(name: str, start: bytes) -> PrivateContent:
    """Examine an attachment that begins with `start`, and may be a page from `facechain report`."""
    findings = {
        ReportContent.REAL_FACES: Finding.SHEET,
        ReportContent.MEASUREMENTS: Finding.MEASURED_FILES,
        ReportContent.UNFILTERED: Finding.UNFILTERED_ATTACHMENT,
    }
    return PrivateContent.of([(name, [findings[content] for content in read_report_label(start)])])


def in_attachment(name: str, data: bytes, verdict: GeneratorVerdict) -> PrivateContent:
    """Examine a file that is published without being registered. `verdict` is that on the images of its folder."""
    copies = [Finding.UNFILTERED_ATTACHMENT] if verdict.may_be_copies and format_of(data) is not None else []
    try:
        pixels = decode_image(data)
    except ImageRejected:
        if format_of(data) is None:
            return PrivateContent.of([(name, private_in(name, data))])
        found, hashes = private_in(name, data), _hashes_of_damaged(data)
    else:
        found = private_in(name, data, hides_text=has_hidden_text(pixels))
        hashes = ImageHashes.of_pixels(pixels, sha256(data))
    renamed = [Finding.UNFILTERED_ATTACHMENT if what == Finding.UNFILTERED else what for what in found]
    content, file_hash = PrivateContent.of([(name, [*renamed, *copies])]), hashes.keys[-1]
    return replace(
        content,
        attached_images={(hashes.keys[0], file_hash): name},
        fingerprints={file_hash: hashes.fingerprint},
    )


def _hashes_of_damaged(data: bytes) -> ImageHashes:
    """Return the hashes of an image that cannot be registered. Viewers still show a JPEG that lacks its end marker."""
    with suppress(ImageRejected), decoding():
        return ImageHashes.of_pixels(decode_image(with_end_marker(data)), sha256(data))
    return ImageHashes([sha256(data)])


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
                content = PrivateContent.of([(packed.path, [Finding.PACKED_GENERATOR])])
            found.append(content)
    return PrivateContent.of_all(found)


def search_files(path: Path, images: Collection[bytes], attached: Collection[bytes] = ()) -> PrivateContent:
    """Examine the files at `path` that have one of these hashes. A file that cannot be read is not uploaded either."""
    found, names = [], []
    with suppress(FileRejected, OSError), open_source(path, keep_broken=True) as source:
        found.append(PrivateContent.of((), origin_of_source(source, [path]).real_faces))
        search = VerdictSearch(source)
        for name in source.names:
            with suppress(FileRejected):
                data, shown = source.read(name), source.describe(name)
                if (digest := sha256(data)) in images:
                    names.append(name)
                    private = private_in(name, data, hides_text=read_hidden_text(data) is not None)
                    found.append(PrivateContent.of([(shown, private)]))
                    found.append(PrivateContent(fingerprints={digest: ImageHashes.of_file(data).fingerprint}))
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
