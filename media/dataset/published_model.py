"""Describes the generator file that an author attaches to a batch, so that anyone can regenerate its images.

The file is an attachment like any other, and no node runs it.

Source: ``docs/formats.md``, section "Attachments".
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Self

from facechain.media.built_in_generators import (
    built_in_generator,
)

from .attachments import ATTACHMENT_BYTES_MAX, AttachmentKind, RecordedFile
from .file_list import ListedFile

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance

MODEL_FILES: Final = ("generator.onnx", "generator.safetensors")
"""The only names that the file can have in a batch folder."""
NAME_DETAIL: Final = f"{AttachmentKind.MODEL}_name"
RISKS: Final = (
    "the generator's file will become public. A model trained without differential privacy can reveal its training "
    "faces, and anyone who has the model could regenerate erased images and those that the release filter rejected"
)
NOT_FOR_PRIVATE: Final = (
    "--publish-model makes the generator public, so it cannot be used for a private or encrypted batch"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishedModel:
    """The name, hash and size of a generator's file."""

    name: str
    content: RecordedFile

    @classmethod
    def in_stage(cls, details: Iterable[tuple[str, str]], weights: bytes | None = None) -> Self | None:
        """Return the generator file that the details of a clustering stage name, or None.

        The result is also None if the entry is invalid, or if `weights` is given and differs from the file's
        hash.
        """
        stated = dict(details)
        name, content = (
            stated.get(NAME_DETAIL, ""),
            RecordedFile.in_stage(stated.items(), AttachmentKind.MODEL),
        )
        if name not in MODEL_FILES or content is None or content.size_bytes > ATTACHMENT_BYTES_MAX:
            return None
        if weights not in {None, content.digest} or built_in_generator(content.digest):
            return None
        return cls(name=name, content=content)

    @classmethod
    def of(cls, provenance: Provenance) -> Self | None:
        """Return the published file of the model that a verified registration names, if there is one."""
        model, clustering = provenance.model, provenance.stage(provenance.header.clustering)
        if model is None or clustering is None:
            return None
        return cls.in_stage(clustering.stage.details, model.stage.artifact)

    @property
    def entry(self) -> ListedFile:
        """The file as a `ListedFile`, for uploading or downloading."""
        return ListedFile(self.name, self.content.digest, self.content.size_bytes, is_image=False)

    def details(self) -> dict[str, str]:
        """Return the details with which a stage records the file."""
        return {NAME_DETAIL: self.name, **self.content.details(AttachmentKind.MODEL)}
