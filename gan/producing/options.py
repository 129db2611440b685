"""The two objects that hold a producer's options: what a batch is, and how it is made.

Importing this module loads neither NumPy nor PyTorch, because the commands read its defaults.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.gan.base.errors import ConfigError
from facechain.media.portraits.options import PortraitOptions
from facechain.system.data_dir import DataDir, usual_data_dir

from .messages import Messages

if TYPE_CHECKING:
    from facechain.media.dataset.seed_store import SeedUse
    from facechain.media.dataset.stage_records import StageRecord
    from facechain.media.marks.generator_model import Model
    from facechain.media.privacy.known_images import KnownImages
    from facechain.media.watermark.interface import Watermarks

    from .clusters.clustering import ClusteringOptions
    from .damaged_folder import Submitted

DEFAULT_COUNT: Final = 1_000
FALSE_MATCH_RATE: Final = 1e-5
HOLDOUT_SHARE: Final = 0.125
DUPLICATE_RMS_LEVELS: Final = 4.0
"""Two images are duplicates if their root mean square pixel difference, on a scale of 0 to 255, is at most this."""

type Mark = Callable[[bytes], bytes]
"""A function that adds Content Credentials to a PNG file without changing its pixels."""


def _default_clustering() -> ClusteringOptions:
    from .clusters.clustering import ClusteringOptions

    return ClusteringOptions()


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchOptions:
    """What a batch is. Most fields are the options of `facechain produce` with the same names.

    `open_producer` replaces a `count` or `micro_batch` of 0 with the default for the source of the images.
    """

    generator: str | None = None
    images: Path | None = None
    folders_are_people: bool | None = None
    model: Model | None = None
    terms: str | None = None
    model_statement: str | None = None
    """The id of the model's training stage, if it is on the chain. The batch then refers to it."""

    count: int = 0
    first: int = 0
    seed: bytes = field(default=b"", repr=False)
    """Empty if each batch is to get a random one. For a folder, it only seeds the clustering and the watermarks."""
    is_seed_random: bool = True
    """False for a seed that a person made up."""
    micro_batch: int = 0
    portraits: PortraitOptions | None = None

    reference: Path | None = None
    """The real faces of the release filter. With None, the generator's run says where they are."""
    filter_kind: str = "pixels"
    false_match_rate: float = FALSE_MATCH_RATE
    holdout_share: float = HOLDOUT_SHARE
    recognizer: Path | None = None
    duplicate_rms: float = DUPLICATE_RMS_LEVELS

    clustering: ClusteringOptions = field(default_factory=_default_clustering)
    watermarks: Watermarks | None = None
    expression: bool = False
    open_marker: Callable[[bytes | None], AbstractContextManager[Mark]] | None = None
    """Opens the function that signs each file, given the hash of the generator. None if the batch is not marked."""

    public: bool = True
    publish_labels: bool = False
    publish_model: bool = False
    title: str | None = None
    """It does not affect the images, so a stopped run may continue with another."""
    disclose: frozenset[str] = frozenset()

    def check(self) -> None:
        """Raise `ConfigError` if the options contradict each other, or exceed a limit of the chain."""
        from facechain.media.dataset.published_model import NOT_FOR_PRIVATE
        from facechain.media.dataset.title import checked_title

        if self.title is not None:
            try:
                checked_title(self.title)
            except ValueError as error:
                raise ConfigError(str(error)) from error
        has_reference = self.reference is not None and self.filter_kind == "none"
        if has_reference or (self.recognizer is not None and self.filter_kind != "pixels"):
            raise ConfigError(
                f"{'--reference' if has_reference else '--recognizer'} cannot be combined with --filter {self.filter_kind}",
                advice="use only one of them",
            )
        if self.publish_labels and not self.public:
            raise ConfigError(
                "a private batch cannot publish its labels, because they may contain names",
                advice="omit --publish-labels, or make the batch public",
            )
        if self.publish_model and not self.public:
            raise ConfigError(NOT_FOR_PRIVATE, advice="omit --publish-model, or make the batch public")
        from facechain.consensus.payloads import MAX_BATCH_RECORDS

        if self.count > MAX_BATCH_RECORDS:
            raise ConfigError(
                f"a batch can contain at most {MAX_BATCH_RECORDS:,} images, not {self.count:,}",
                advice="lower --count and make several batches",
            )
        if self.images is not None:
            self._check_folder()
        elif self.first and not self.seed:
            raise ConfigError(
                "--first adds people to an earlier batch, so it needs that batch's seed",
                advice="pass that batch's --seed",
            )
        if self.terms is not None and self.model_statement is not None:
            raise ConfigError(
                "--terms cannot be used with --model-statement, because that model's stage is already registered"
            )

    def _check_folder(self) -> None:
        if self.generator is not None:
            raise ConfigError(
                "--images cannot be combined with a generator", advice="use only one source of faces"
            )
        if self.model is None and self.model_statement is None:
            raise ConfigError(
                "--images needs the name of the model that made the images", advice="add --model NAME"
            )
        if self.first:
            raise ConfigError(
                "--first applies only to generated images, so it cannot be used with --images",
                advice="omit --first",
            )
        if self.publish_model:
            raise ConfigError(
                "--publish-model requires a generator, so it cannot be used with --images",
                advice="omit --publish-model",
            )

    def with_typed_seed(self, text: str | None) -> BatchOptions:
        """Return these options with the seed that a user has typed, if there is one."""
        from facechain.gan.models.latents import looks_random, parse_seed

        return (
            self if text is None else replace(self, seed=parse_seed(text), is_seed_random=looks_random(text))
        )

    @property
    def additions(self) -> tuple[str, ...]:
        """The options that add something to the chosen images."""
        added = {"--mark": self.open_marker, "--watermark": self.watermarks, "--expression": self.expression}
        return tuple(name for name, value in added.items() if value)

    @property
    def per_person(self) -> int:
        return 1 if self.portraits is None else self.portraits.per_person

    def next_person(self, index: int) -> int:
        """Return the first generator index from `index` on with which a person begins."""
        return -(-index // self.per_person) * self.per_person


@dataclass(frozen=True, slots=True, kw_only=True)
class ProducerSettings:
    """How and where batches are made. No setting changes their images."""

    data_dir: DataDir = field(default_factory=lambda: DataDir(root=usual_data_dir()))
    device: str = "auto"
    workers: int | None = None
    """The most micro-batches to generate at once."""
    is_on_ray: bool = False
    ray_address: str | None = None
    store_url: str | None = None
    """Where to keep a copy of each image, if not in the data directory."""
    notes_seed_use: bool = True
    """Whether to note each batch's people in the seed store, which takes a small file for each seed."""
    submitted_uses: Callable[[bytes], Sequence[SeedUse]] = lambda _: ()
    """Returns the batches that were submitted from the seed with this commitment."""
    find_submitted: Callable[[Path], Submitted | None] = lambda _: None
    """Looks up a batch folder in the outbox, so that it can be repaired even if `batch.json` is lost."""
    rename: Callable[..., tuple[StageRecord, ...]] | None = None
    """Takes the names of local files out of the model's records. By default, each gets a neutral name."""
    messages: Messages = field(default_factory=Messages)

    @property
    def index(self) -> KnownImages:
        from facechain.media.privacy.known_images import KnownImages

        return KnownImages(self.data_dir.root)
