"""Opens the source of a batch's images for `facechain produce`: a generator, or a folder of images."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from ..common.generator_choice import GeneratorChoice, is_given
from ..common.generator_options import report_ingest_statistics
from ..errors import UsageError

if TYPE_CHECKING:
    from ...gan.batch.image_folder import ImageFolder
    from ...gan.faces.generation import AnyGenerator
    from ...gan.faces.portrait_options import PortraitOptions
    from ...gan.provenance_records import StageRecord
    from ...media.marks.generator_model import Model


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageSource:
    """An open generator or folder of images, with the records of its model and the options for reading it."""

    loaded: AnyGenerator | ImageFolder
    stages: tuple[StageRecord, ...]
    model: Model | None
    """The model as the user declared it."""
    micro_batch: int
    portraits: PortraitOptions
    device: str

    @property
    def generator(self) -> AnyGenerator | None:
        """The generator, or None for a folder."""
        from ...gan.batch.image_folder import ImageFolder

        return None if isinstance(self.loaded, ImageFolder) else self.loaded

    def count(self, asked: int) -> int:
        """Return the number of images to select. Of a folder that is all, unless the user asked for fewer."""
        from ...gan.batch.image_folder import ImageFolder

        if not isinstance(self.loaded, ImageFolder):
            return asked
        return min(asked, len(self.loaded.names)) if is_given("count") else len(self.loaded.names)


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceOptions:
    """The options that say where the images come from, and what the user declares about their model."""

    choice: GeneratorChoice
    images: Path | None
    model: Model | None
    terms: str | None

    def open(self, *, is_model_registered: bool) -> ImageSource:
        """Open the generator or the folder. `is_model_registered` says that the model's stage is on the chain."""
        from ...gan.batch.provenance import declare_model

        choice, terms = self.choice, self.terms
        if terms is not None and is_model_registered:
            raise UsageError("--terms cannot be added to the stage that --model-statement names")
        source: AnyGenerator | ImageFolder
        if self.images is None:
            source, stages = self._open_generator()
            stages = declare_model(stages, model=self.model, terms=terms, weights=source.digest)
        else:
            source = self._open_folder(self.images, is_model_registered=is_model_registered)
            if terms is None and self.model is not None:
                terms = source.terms
            stages = declare_model((), model=self.model, terms=terms, weights=None)
        return ImageSource(
            loaded=source,
            stages=stages,
            model=self.model,
            micro_batch=choice.micro_batch_for(source.width, source.height, quiet=self.images is not None),
            portraits=choice.portraits(),
            device=choice.device,
        )

    def _open_generator(self) -> tuple[AnyGenerator, tuple[StageRecord, ...]]:
        from ...gan.faces.load_generator import find_built_in

        loaded, stages = self.choice.open()
        if (self.model is not None or self.terms is not None) and find_built_in(loaded.digest):
            raise UsageError(
                "--model and --terms describe your own model, and this generator is built in",
                advice="add --images FOLDER or --generator PATH, or leave them out",
            )
        return loaded, stages

    def _open_folder(self, path: Path, *, is_model_registered: bool) -> ImageFolder:
        from ...gan.batch.image_folder import open_image_folder

        if self.choice.source is not None:
            raise UsageError("--images and a generator are two sources of faces", advice="give only one")
        if self.model is None and not is_model_registered:
            raise UsageError("--images needs the model that made them", advice="add --model NAME")
        folder = open_image_folder(path)
        report_ingest_statistics(path.name, replace(folder.statistics, pictures=len(folder.names)))
        return folder
