"""Opens the source of a batch's images for `facechain produce`: a generator, or a folder of images."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.cli.common.generator_choice import GeneratorChoice
from facechain.cli.common.generator_options import report_ingest_statistics
from facechain.cli.errors import UsageError

if TYPE_CHECKING:
    from facechain.gan.batch.source import BatchSource
    from facechain.gan.existing_images.image_folder import ImageFolder
    from facechain.media.marks.generator_model import Model


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceOptions:
    """The options that say where the images come from, and what the user declares about their model."""

    choice: GeneratorChoice
    images: Path | None
    folders_are_people: bool | None
    model: Model | None
    terms: str | None

    def open(
        self,
        *,
        is_model_registered: bool,
        begun_with: str | None = None,
        is_published: bool = False,
        discloses_measurements: bool = False,
    ) -> BatchSource:
        """Open the generator or the folder. `is_model_registered` says that the model's stage is on the chain.

        `begun_with` is the hash of a stopped run's generator.
        """
        from facechain.gan.batch.source import BatchSource

        if self.terms is not None and is_model_registered:
            raise UsageError(
                "--terms cannot be used with --model-statement, because that model's stage is already registered"
            )
        if self.images is None:
            return BatchSource.of_generator(
                *self.choice.open(begun_with),
                model=self.model,
                terms=self.terms,
                is_published=is_published,
                discloses_measurements=discloses_measurements,
            )
        folder = self._open_folder(self.images, is_model_registered=is_model_registered)
        return BatchSource.of_folder(folder, model=self.model, terms=self.terms)

    def _open_folder(self, path: Path, *, is_model_registered: bool) -> ImageFolder:
        from facechain.gan.existing_images.image_folder import open_image_folder

        if self.choice.generator is not None:
            raise UsageError(
                "--images cannot be combined with a generator", advice="use only one source of faces"
            )
        if self.model is None and not is_model_registered:
            raise UsageError(
                "--images needs the name of the model that made the images", advice="add --model NAME"
            )
        folder = open_image_folder(path, folders_are_people=self.folders_are_people)
        report_ingest_statistics(path.name, replace(folder.statistics, pictures=len(folder.names)))
        return folder
