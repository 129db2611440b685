"""Reports the uploads that a node has lost, with the step that repairs it, for `db backup` and `db verify`."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from facechain.media.system.command_lines import join_words
from facechain.node.settings.data_dir import DataDir

from .uploads import UnreadableListError, missing_uploads


@dataclass(frozen=True, slots=True, kw_only=True)
class LostUploads:
    """The uploads that a node has lost, as a backup or its data directory shows them. False if there are none."""

    folder: Path
    """The backup or the data directory that was examined."""
    node: Path | None = None
    """The data directory of which `folder` is a backup, if that is known."""
    taken: tuple[str, ...] = ()
    """The paths of the files that the backup has from an earlier one."""
    missing: tuple[str, ...] = ()
    """The paths of the files that `folder` lacks, or has only damaged."""
    unreadable_list: str = ""
    """Why `missing` could not be determined, if so."""

    @classmethod
    def find(
        cls,
        layout: DataDir,
        *,
        taken: Iterable[str] = (),
        damaged: Iterable[str] = (),
        node: Path | None = None,
    ) -> Self:
        """Examine a backup or a stopped node. `damaged` has the paths of the files that are known to lack their hash."""
        missing, unreadable = [], ""
        try:
            missing = missing_uploads(layout, damaged)
        except UnreadableListError as error:
            unreadable = str(error)
        return cls(
            folder=layout.root,
            node=node,
            taken=tuple(sorted(taken)),
            missing=tuple(missing),
            unreadable_list=unreadable,
        )

    def __bool__(self) -> bool:
        return bool(self.taken or self.missing)

    def describe(self) -> str:
        """Return a sentence that says how many files the node has lost, and whether the backup has them."""
        lost = (*self.taken, *self.missing)
        text = f"the node has lost {len(lost):,} of its uploads, such as {lost[0]}"
        if self.taken:
            return f"{text}; {self.folder} has {len(self.taken):,} of them from an earlier backup"
        return text if self.node is None else f"{text}, and {self.folder} lacks them too"

    def advice(self) -> str:
        """Return the step that repairs the node."""
        options = [] if self.node is None else ["--data-dir", str(self.node.absolute())]
        backup = str(self.folder.absolute()) if self.taken else "BACKUP"
        restore = join_words(["facechain", "db", "restore", backup, "--uploads-only", *options])
        step = f"stop the node, run `{restore}`, and start it again"
        if not self.taken:
            step = f"if another backup has them, {step}; otherwise have their author run `facechain submit --batch FOLDER --upload-only`"
        return f"{step}; `facechain doctor` says how to give them up instead"
