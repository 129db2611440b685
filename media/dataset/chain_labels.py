"""Derives the labels of a batch's images from the chain, for the writer of a table and for its audit."""

from contextlib import suppress
from typing import TYPE_CHECKING

from facechain.consensus.audit.model_terms import generation_details
from facechain.consensus.image_records import NO_CLUSTER
from facechain.media.portraits.options import PortraitOptions
from facechain.system.errors import ConfigError

from .attachments import RecordedFile
from .label_digest import DIGEST_DETAIL, committed_columns
from .people import portrait_columns
from .table import CLUSTER

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import BatchMember, RegisteredBatch
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.consensus.image_records import Record


class PartLabels:
    """What the chain says about the labels of one part of a batch."""

    def __init__(self, provenance: Provenance, seed: bytes | None) -> None:
        """`seed` is the part's verified public seed."""
        details = generation_details(provenance)
        self._portraits: tuple[bytes, PortraitOptions, str] | None = None
        if seed is not None:
            with suppress(ConfigError):  # no portraits, or sampling rules that this release does not know
                self._portraits = (
                    seed,
                    PortraitOptions.from_details(details),
                    details.get("checkpoint_sha256", ""),
                )
        self.variety = None if self._portraits is None else self._portraits[1].variety
        clustering = provenance.stage(provenance.header.clustering)
        details = {} if clustering is None else dict(clustering.stage.details)
        self.digest = details.get(DIGEST_DETAIL)
        self.committed = committed_columns(details)
        """The columns that only the author has, and that `digest` covers."""
        self.published = RecordedFile.in_stage(details.items())
        """The file in which the author has published some of those columns."""
        self.needs_table = self._portraits is not None or self.digest is not None
        """Whether the part has more labels than clusters. Other folders may date from before there were tables."""

    def of(self, record: Record) -> dict[str, object]:
        """Return those labels of an image that follow from the chain."""
        labels: dict[str, object] = {} if record.cluster == NO_CLUSTER else {CLUSTER: record.cluster}
        if self._portraits is not None:
            seed, options, generator = self._portraits
            labels |= portrait_columns(seed, record.generator_index, options, generator)
        return labels


class ChainLabels:
    """What the chain says about the labels of a batch; see `PartLabels`."""

    def __init__(self, batch: RegisteredBatch) -> None:
        self.parts = {part: PartLabels(part.provenance, part.seed) for part in batch.parts}
        first = self.parts[batch.parts[0]]
        self.digest, self.committed, self.variety = first.digest, first.committed, first.variety
        self.published = first.published
        self.needs_table = any(labels.needs_table for labels in self.parts.values())

    def of(self, image: BatchMember) -> dict[str, object]:
        """Return those labels of an image that follow from the chain."""
        return self.parts[image.part].of(image.record)
