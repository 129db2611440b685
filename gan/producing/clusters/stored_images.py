"""Cluster the images of a folder, a zip archive or a NumPy file, with only one large image in memory at a time."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np
from PIL import Image

from facechain.gan.base.errors import DatasetError
from facechain.gan.base.result_folders import face_folder, is_chart
from facechain.gan.real_faces.datasets import ARRAY_SUFFIX, FaceSet, Pixels, open_array, open_dataset
from facechain.gan.real_faces.decode_image import decode_image
from facechain.gan.real_faces.face_framing import SAMPLE_IMAGES
from facechain.gan.real_faces.identities import people_remarks
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.list_files import list_files
from facechain.gan.real_faces.thumbnails import thumbnail
from facechain.media.dataset.layout import FACE_CHARTS
from facechain.media.files.file_origin import origin_of_paths, origin_of_source
from facechain.media.files.generator_verdict import UNKNOWN_DATA, GeneratorVerdict, VerdictSearch
from facechain.media.files.nested_archives import open_container
from facechain.media.marks.origin_label import OriginLabel, read_origin_label
from facechain.media.pixels.pixel_hashing import Pixels as DecodedImage
from facechain.media.privacy.facts import Fact, rows_of, unfiltered_rows
from facechain.media.privacy.image_hashes import ImageHashes, hashes_of
from facechain.media.privacy.known_images import KnownImages

from .clustering import Clustering, ClusteringOptions, cluster_features, feature_rows
from .face_attributes import FaceFeatures
from .files import label_sheets
from .image_features import ClusterBy, FeatureOptions, Features, Rows, open_features
from .member_sheet import PREVIEW_SIDE


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredImages:
    """The images at `path`. `faces` lists them, and has thumbnails in place of the large images of files."""

    path: Path
    faces: FaceSet

    def cluster(
        self, options: ClusteringOptions, *, seed: bytes, advance: Callable[[int], object] = lambda _: None
    ) -> Clustering:
        """Cluster the images. `advance` is called with 1 for each file whose face has been described."""
        options.check_count(len(self.faces))
        features = self.open_features(options)
        return cluster_features(self.rows(features, advance), features, options=options, seed=seed)

    def open_features(self, options: FeatureOptions) -> Features:
        """Return the features that `options` ask for, in the form that suits these images."""
        if self.path.suffix == ARRAY_SUFFIX:
            return open_features(options, sample=self.faces.images)
        count = len(self.faces)
        sample = range(0, count, -(-count // SAMPLE_IMAGES)) if options.by is ClusterBy.FACE else [0]
        return open_features(options, sample=list(self.previews(sample).values()))

    def rows(self, features: Features, advance: Callable[[int], object] = lambda _: None) -> Rows:
        """Return the features of all images. `advance` is called with 1 for each file whose face has been described."""
        if self.path.suffix == ARRAY_SUFFIX:
            return feature_rows(self.faces.images, features)
        if not isinstance(features, FaceFeatures):
            return self.faces.images
        rows = []
        for _, image in self._read(range(len(self.faces))):
            rows.append(features(image[None]))
            advance(1)
        return np.concatenate(rows)

    def remember_charts(self, folder: Path, shown: Iterable[int], index: KnownImages) -> None:
        """Give the charts in `folder` what is known about the images with the numbers `shown`.

        If those are real faces, the charts also say so themselves.
        """
        hashes, labels = [], set[OriginLabel | None]()
        if self.path.suffix == ARRAY_SUFFIX:
            hashes = [ImageHashes.of_pixels(DecodedImage.from_array(self.faces.images[at])) for at in shown]
            origin = origin_of_paths([self.path])
        else:
            with open_container(self.path) as source:
                origin = origin_of_source(source, [self.path, *self._ends()])
            names = {self.faces.names[number] for number in shown}
            for data in (
                file.read() for file in list_files(self.path, IngestStatistics()) if file.name in names
            ):
                hashes.append(ImageHashes.of_file(data))
                labels.add(read_origin_label(data))
        known, verdict = index.look_up(hashes).values(), self.verdict() or GeneratorVerdict()
        is_real = (
            bool(origin.real_faces)
            or OriginLabel.REAL_FACES in labels
            or any(image.is_real for image in known)
        )
        if is_real:
            label_sheets(folder)
        if OriginLabel.UNFILTERED in labels and not any(image.explains_label for image in known):
            verdict = replace(verdict, unfiltered_data=(UNKNOWN_DATA,))
        charts = [folder / name for name in FACE_CHARTS if (folder / name).exists()]
        own = [hashes_of(chart.read_bytes())[0] for chart in charts]
        index.add(
            *(rows_of(Fact.SHOWS, own, image.keys[0]) for image in hashes),
            rows_of(Fact.SHEET, own if is_real else ()),
            unfiltered_rows(own, verdict),
        )

    def verdict(self) -> GeneratorVerdict | None:
        """Return what the records say about the generator of a folder's images. Return None for an archive or an array."""
        if not self.path.is_dir():
            return None
        verdict = GeneratorVerdict.of_all(map(VerdictSearch().of_image, self._ends()))
        if verdict.is_unreliable:  # only a filter's stage says so, and a subfolder has no stages to pass on
            return replace(verdict, unfiltered_data=verdict.unfiltered_data or (UNKNOWN_DATA,))
        return verdict

    def _ends(self) -> list[Path]:
        """Return one file of each folder, since records may lie above it, and every link, which may lead anywhere."""
        files = [self.path / name for name in self.faces.names] if self.path.is_dir() else []
        return [*{file.parent: file for file in files}.values(), *filter(Path.is_symlink, files)]

    def previews(self, numbers: Iterable[int]) -> dict[int, Pixels]:
        """Return the images with these numbers, at no more than `PREVIEW_SIDE` pixels a side."""
        previews = {}
        for number, pixels in self._read(numbers):
            image = Image.fromarray(pixels)
            image.thumbnail((PREVIEW_SIDE, PREVIEW_SIDE))
            previews[number] = np.asarray(image)
        return previews

    def _read(self, numbers: Iterable[int]) -> Iterator[tuple[int, Pixels]]:
        """Yield the images with these numbers at their full size, in ascending order."""
        files = list_files(self.path, IngestStatistics())
        for number in sorted(numbers):
            if self.path.suffix == ARRAY_SUFFIX:
                yield number, self.faces.images[number]
                continue
            name = self.faces.names[number]
            file = next((file for file in files if file.name == name), None)
            if file is None:
                raise DatasetError(f"{name} was removed from {self.path} during clustering")
            yield number, decode_image(file.path, file.read(), None)


def open_stored_images(path: Path, *, advance: Callable[[int], object] = lambda _: None) -> StoredImages:
    """List the images at `path`, without duplicate files. `advance` is called with 1 for each decoded file.

    Of a batch folder, only the faces are taken. facechain's own charts are passed over wherever they are.

    Raises:
        DatasetError: the path is missing, has no image, or images cannot be decoded or differ in size.
    """
    if path.suffix == ARRAY_SUFFIX:
        return StoredImages(path=path, faces=open_array(path))
    path, shrink = face_folder(path), _Thumbnails()

    def count(_: int) -> None:
        shrink.sizes.append(shrink.last_size)
        advance(1)

    faces = open_dataset(path, resolution=None, progress=count, cut=shrink, skip=is_chart)
    for remark in people_remarks(
        faces.identities, faces.people_source
    ):  # clusters do not depend on who is who
        faces.census.remarks.remove(remark)
    for name, (width, height) in zip(faces.names, shrink.sizes, strict=True):
        if (width, height) != shrink.sizes[0]:
            raise DatasetError(
                f"{name} is not the same size as {faces.names[0]}: {width}x{height} instead of "
                f"{'x'.join(map(str, shrink.sizes[0]))}",
                advice="specify a folder in which all faces are the same size",
            )
    return StoredImages(path=path, faces=faces)


class _Thumbnails:
    """Shrinks images while they are loaded, and remembers their sizes, which the thumbnails no longer show."""

    def __init__(self) -> None:
        self.sizes: list[tuple[int, int]] = []
        self.last_size = (0, 0)

    def __call__(self, image: Image.Image, _resolution: int | None) -> Pixels:
        self.last_size = image.size
        return thumbnail(image.resize(self.sizes[0]) if self.sizes else image)
