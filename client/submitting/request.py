"""Defines `SubmitRequest`, which carries an author's choices from a command or a program to the outbox."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.errors import UsageError

if TYPE_CHECKING:
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.versions.replaced_version import EarlierVersion
    from facechain.media.marks.generator_model import Model
    from facechain.system.data_dir import DataDir

Progress = Callable[[str, int, int], None]
"""A progress callback, called with the step's name, the count done and the total."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SubmitRequest:
    """Which images to register, and how. `AsyncNodeClient.submit` explains the fields that have its arguments' names."""

    images: Path | bytes | Iterable[Path | bytes] | BatchFolder = ()
    is_named: bool = False
    """Whether the author passed the images to `submit`. A producer or an upload over HTTP never publishes a private batch."""
    skip_damaged: bool = False
    publish_folder: bool = False
    attach: Sequence[str] = ()
    register: Sequence[str] = ()
    model: Model | str | None = None
    title: str | None = None
    terms: str | None = None
    replaces: bytes | None = None
    earlier: EarlierVersion | None = None
    """The version that is replaced, once `read_version` has found it."""
    private: bool = False
    encrypt: bool = False
    unpublished: bool = False
    publish_labels: bool = False
    upload: bool = True
    wait: int = 0
    disclose: frozenset[str] = frozenset()
    yes: bool = False
    """Whether the author has answered yes in advance to the questions about likely mistakes."""
    is_dry_run: bool = False
    author: bytes = b""
    """The public key that will sign. A dry run may leave it empty."""
    key_name: str = ""
    """The name or path of that key, with which `submit --resume` can load it again."""
    network: bytes | None = None
    """The id of the only network that may get the batch. None means that of the first node that answers."""
    data_dir: DataDir | None = None
    """The data directory, of whose secrets a published folder must have no copy."""
    node_options: Sequence[str] = ()
    """The arguments that a suggested command needs to use the same node and keys."""

    def __post_init__(self) -> None:
        """Refuse a value of the wrong type, which the outbox could not read back, or which would count as true."""
        for name in (
            "skip_damaged",
            "publish_folder",
            "publish_labels",
            "private",
            "encrypt",
            "unpublished",
            "upload",
        ):
            if not isinstance(value := getattr(self, name), bool):
                raise UsageError(f"{name} must be True or False, not {value!r}")
        for name in ("title", "terms"):
            if not isinstance(value := getattr(self, name), str | None):
                raise UsageError(f"{name} must be a string, not {value!r}")

    @property
    def is_private(self) -> bool:
        """Whether only exact hashes become public. An encrypted batch is private too."""
        return self.private or self.encrypt
