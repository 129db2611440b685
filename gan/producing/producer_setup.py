"""Builds a `BatchProducer` from a source of images and the options of `facechain produce`.

    setup = ProducerSetup(source=source, options=options, seeds=seeds)
    with setup.open(setup.describe(out)) as producer, producer.batch(out) as batch:
        submit(batch.path)

Describing is a step of its own, so that a caller can refuse a batch before a certificate or a model is loaded.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

from facechain.gan.producing.filtering.build_release_filter import ReferenceFaces
from facechain.media.dataset.seed_store import SeedStore

from .description import BatchDescription
from .folder import Mark
from .producer import BatchProducer
from .provenance import ProduceOptions
from .selection import Progress
from .settings import ProducerSettings
from .source import BatchSource
from .unfinished_run import stopped_description


@dataclass(frozen=True, slots=True, kw_only=True)
class ProducerSetup(ProducerSettings):
    """A producer's settings, with the source and the options from which its batches are described."""

    source: BatchSource
    options: ProduceOptions
    seeds: SeedStore
    reference: ReferenceFaces | None = None
    device: str = "cpu"
    fits_micro_batch: bool = True
    """Whether the micro-batch may be lowered to the size of a small batch."""
    predicts_expressions: bool = False
    open_marker: Callable[[], AbstractContextManager[Mark]] | None = None
    """Opens the marker that adds Content Credentials to each image. None if the batch is not marked."""

    def describe(self, out: Path) -> BatchDescription:
        """Describe the batch for the folder `out`, and report each option that had to be adjusted."""
        additions = {
            "--mark": self.open_marker is not None,
            "--watermark": self.watermarks is not None,
            "--expression": self.predicts_expressions,
        }
        description = BatchDescription.of(
            self.source,
            self.options,
            reference=self.reference,
            additions=tuple(name for name, is_added in additions.items() if is_added),
            device=self.device,
            store_url=None if self.store is None else self.store.url,
        )
        if self.options.publish_model and not description.options.publish_model:
            self.on_message("--publish-model has no effect, because this generator is built in")
        if description.options.first != self.options.first:
            self.on_message(
                f"using --first {description.options.first}, which is where the next person's images begin"
            )
        stopped = stopped_description(out)
        description = description.with_filter_rules_of(
            stopped, discloses_unfiltered=self.discloses_unfiltered
        )
        return description.with_fitted_micro_batch(stopped) if self.fits_micro_batch else description

    @contextmanager
    def open(self, description: BatchDescription) -> Iterator[BatchProducer]:
        """Yield a `BatchProducer` for the described batch.

        The marker and the classifier are loaded here, so that an error in either occurs before any image is
        made.
        """
        with nullcontext() if self.open_marker is None else self.open_marker() as mark:
            yield BatchProducer(
                description=description,
                source=self.source,
                seeds=self.seeds,
                settings=self,
                classify=self._classifier() if self.predicts_expressions else None,
                mark=mark,
            )

    def _classifier(self) -> Callable[[Path, Progress], object]:
        """Return a function that predicts facial expressions for the images in a batch folder.

        The function also saves the predictions in that folder.
        """
        from facechain.gan.base.device import open_device
        from facechain.gan.models.expression.annotate_batch_folder import annotate_batch
        from facechain.gan.models.expression.checkpoints import load_classifier

        classifier = load_classifier(None)
        device = open_device("cpu" if self.is_on_ray else self.device, bf16=False)

        def classify(folder: Path, on_progress: Progress) -> dict[str, list[str]]:
            table = annotate_batch(folder, classifier, device, on_progress)
            return {"expression": [image.expression for image in table.images]}

        return classify
