"""Describes a batch in JSON for its unfinished run, so that only the same command continues that run.

The description has paths, hashes and options, and no images, weights or seed. docs/formats.md describes it.
"""

from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, Final, Self

from facechain.consensus.audit.model_terms import authors_terms
from facechain.consensus.statement import seed_commitment
from facechain.gan.base.provenance_records import make_details
from facechain.media.portraits.options import PortraitOptions

from .clusters.clustering import DEFAULT_CLUSTERS
from .filtering.build_release_filter import ReferenceFaces
from .options import BatchOptions
from .source import BatchSource

_SAVED_OPTIONS: Final = (
    *("count", "first", "micro_batch", "duplicate_rms", "is_seed_random", "model_statement"),
    *("public", "publish_labels", "publish_model", "title"),
)
_LATER_OPTIONS: Final = {"first": 0, "publish_labels": False, "publish_model": False}
"""The values of the options that a stored description may lack."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchDescription:
    """The JSON `content` of a description, with the parts of it that a continued run adopts."""

    content: dict[str, Any]
    generator_sha256: str | None
    """None for a folder."""
    micro_batch: int
    clusters: int | None
    is_public: bool
    reference: ReferenceFaces | None
    choices: dict[str, object]
    """All that determines the batch apart from its seed, under the names by which the user knows it."""

    @classmethod
    def of(
        cls,
        options: BatchOptions,
        source: BatchSource,
        reference: ReferenceFaces | None,
        reference_digest: str | None,
        device: str,
    ) -> Self:
        clustering, digest = options.clustering, source.generator_digest
        saved_options = {name: getattr(options, name) for name in _SAVED_OPTIONS} | {
            "clustering": asdict(clustering) | {"detector": clustering.detector and str(clustering.detector)},
            "portraits": options.portraits and dict(make_details(options.portraits.details())),
        }
        content = {
            "source": str(source.loaded.path.resolve()),
            "generator_sha256": digest and digest.hex(),
            "listing_digest": source.folder and source.folder.listing_digest(),
            "model": source.model and source.model.label,
            "terms": source.terms,
            "options": saved_options,
            "reference": reference and reference.to_json(),
            "reference_digest": reference_digest,
            "additions": list(options.additions),
            "device": device,
            "store_url": None,
            "seed_commitment": seed_commitment(options.seed).hex(),
        }
        return cls.read(content)

    @classmethod
    def read(cls, content: dict[str, Any]) -> Self:
        """Read a saved description. Raise KeyError, TypeError, ValueError or ConfigError if it is damaged."""
        options = _LATER_OPTIONS | content["options"]
        clustering = options["clustering"] | {"detector": None}
        if (
            clustering["clusters"] == DEFAULT_CLUSTERS > options["count"]
        ):  # a stored run may name the default so
            clustering["clusters"] = None
        reference = content["reference"] and ReferenceFaces.from_json(content["reference"])
        choices = {
            "the source": content["generator_sha256"] or content["source"],
            "the files or labels of --images": content["listing_digest"],
            "--count": options["count"],
            "--first": options["first"],
            "--micro-batch": options["micro_batch"],
            "--private": options["public"],
            "--publish-labels": options["publish_labels"],
            "--publish-model": options["publish_model"],
            "the portrait options": options["portraits"]
            and PortraitOptions.from_details(options["portraits"]),
            "the clustering options": clustering,
            "the duplicate threshold": options["duplicate_rms"],
            # Inherited terms follow from the source, and a stored description may lack some of them.
            "the model or its terms": (
                content["model"],
                authors_terms(content["terms"]),
                options["model_statement"],
            ),
            "the release filter": reference
            and (replace(reference, path=Path()), content["reference_digest"]),
            "the marks or labels": content["additions"],
        }
        return cls(
            content=content | {"options": options},
            generator_sha256=content["generator_sha256"],
            micro_batch=options["micro_batch"],
            clusters=clustering["clusters"],
            is_public=options["public"],
            reference=reference,
            choices=choices,
        )

    def differences(self, other: BatchDescription) -> list[str]:
        """Name the options in which `other` asks for another batch. Where it is computed and stored does not count."""
        return [name for name, choice in self.choices.items() if choice != other.choices[name]]

    def summary(self) -> str:
        """Return a phrase for messages."""
        options = self.content["options"]
        parts = [
            f"{options['count']:,} {'public' if self.is_public else 'private'} images from {self.content['source']}"
        ]
        if options["first"]:
            parts.append(f"--first {options['first']}")
        chosen = (options["portraits"] or {}).items()
        parts += (f"--{name.replace('_', '-')} {value}" for name, value in chosen if name != "sampling")
        if self.reference is not None:
            parts.append(f"--reference {self.reference.path}")
            if self.reference.recognition is not None:
                parts.append(f"--recognizer {self.reference.recognition.recognizer}")
        parts += (name for name in ("--publish-labels", "--publish-model") if self.choices[name])
        return ", ".join([*parts, *self.content["additions"]])
