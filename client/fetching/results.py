"""Defines the result of fetching a batch."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from facechain.client.base.errors import ExitCode
from facechain.client.base.versions import NewerVersion
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.registration_tally import RegistrationTally
from facechain.consensus.base.short_repr import short_repr

WRONG_FILE: Final = "the node sent a file that does not match the registered one"


@short_repr("is_complete", "images", "registered", "missing", "failed", "path")
@dataclass(frozen=True, slots=True, kw_only=True)
class FetchedBatch:
    """The result of `fetch`: what it saved in the folder. It can be used as the path of that folder.

    An image is identified by its file name in `images/` without the extension, or by its path in the author's
    folder.
    """

    path: Path
    batch: bytes
    network_id: bytes
    author: bytes
    author_name: str | None
    model: str | None
    """The model's name. None if the batch does not specify a model, or if its parts specify different ones."""
    names_portraits: bool
    """Whether the registered model is the built-in `portraits`, whose images an audit can prove."""
    terms: str | None
    registration: Result
    """Whether the batch's registration is `verified`, `withdrawn` or `disputed`."""
    registered: int
    """The number of images on the chain."""
    downloaded: int
    generated: int
    """The number of portraits that were generated from the seed, because the node did not send them."""
    kept: int
    """The number of intact files that were kept from an earlier run."""
    matched_by_pixels: int
    """The number of files that have the registered pixels, but are not byte for byte the registered file."""
    matched_by_file: int
    """The number of lossy files that match their registered file hash, but decode to different pixels here."""
    withdrawn: tuple[str, ...]
    erased: tuple[str, ...]
    missing: tuple[str, ...]
    """The images that could be neither downloaded nor generated."""
    failed: Mapping[str, str]
    """The images and any labels file that failed a check and were not saved, each with the reason."""
    labels: tuple[str, ...]
    """The columns of `metadata.jsonl` that are derived from the chain, or that the author has published."""
    missing_labels: tuple[str, ...]
    """The registered columns that only the author has."""
    warnings: tuple[str, ...]
    not_requested: int = 0
    """The number of images that were left out because only some were requested."""
    attachments_not_requested: int = 0
    """The number of attachments that were left out because only some files were requested."""
    awaits_checkpoint: bool = False
    """Whether the batch is not yet covered by a checkpoint.

    Other machines then need block headers to verify the folder's proof.
    """
    time_ms: int = 0
    """The timestamp of the block that contains the registration."""
    model_label: str | None = None
    """The model's name and version, for display."""
    title: str | None = None
    """The title that the author gave the batch. Any author can use any title."""
    network_from_link: bool = False
    """Whether the network, and therefore the author's name, is known only from a link."""
    newer_version: NewerVersion | None = None
    """The batch that replaces this one, according to the node. This is not verified."""
    attachments: int | None = None
    """The number of attachments in the folder. None unless the folder follows the author's file list."""
    missing_attachments: tuple[str, ...] = ()
    """The non-image files that no node sent.

    These can be attachments, the file list, the published labels and the requested model. A shard without
    registered images is included if it is not in the folder.
    """
    unsupported_paths: Mapping[str, str] = field(default_factory=dict)
    """The published paths that cannot be created on this system, each with the reason."""
    is_model_published: bool = False
    model_file: str | None = None
    """The name of the generator's file in the folder, if it was requested and has the registered hash."""
    nodes: tuple[str, ...] = ()
    """The addresses of the nodes that responded, in order."""
    is_from_further_node: bool = False
    """Whether a mirror or the user's own node was used, because the first node was down or was missing files."""
    lacks_only_shards: bool = False
    """Whether every missing file is a shard or is inside one.

    Nodes do not store shards, so those files are only available from wherever the author hosts them.
    """
    registrations: RegistrationTally = field(default_factory=RegistrationTally, repr=False, compare=False)
    """The number of images in the folder for each author, model and review.

    If the folder has none of the batch's images, all of them are counted.
    """

    def __fspath__(self) -> str:
        return str(self.path)

    @property
    def images(self) -> int:
        """The number of the batch's images that are in the folder."""
        return self.downloaded + self.generated + self.kept

    @property
    def is_complete(self) -> bool:
        """Whether the registration is valid and the folder has every requested image not withdrawn or erased."""
        return self.exit_code is ExitCode.OK

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of `facechain fetch`."""
        if self.failed:
            return ExitCode.FAILED
        if len(self.withdrawn) == self.registered:
            return ExitCode.WITHDRAWN
        is_empty = not self.images and not self.not_requested
        if self.registration is Result.VERIFIED and (
            self.missing or self.missing_attachments or self.unsupported_paths or is_empty
        ):
            return ExitCode.NOT_FOUND
        return self.registration.exit_code

    def to_json(self) -> dict[str, Any]:
        """Return the result as `facechain fetch --json` prints it."""
        values = asdict(replace(self, registrations=RegistrationTally()))
        del values["registrations"]
        content = {name: value.hex() if isinstance(value, bytes) else value for name, value in values.items()}
        content["newer_version"] = self.newer_version and self.newer_version.to_json()
        return {"complete": self.is_complete, "images": self.images, **content, "path": str(self.path)}
