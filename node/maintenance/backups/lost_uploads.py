"""Reports the uploads that a node has lost and how to recover them, for `db backup` and `db verify`."""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from facechain.consensus.base.steps import Plan, Step
from facechain.node.repair_advice import DOCTOR, PUT_BACK, PUT_LIST_BACK, restore_uploads
from facechain.system.data_dir import DataDir

from .uploads import UnreadableListError, has_file_list, is_list_replaced, missed_among, missing_uploads


@dataclass(frozen=True, slots=True, kw_only=True)
class LostUploads:
    """The uploads that a node has lost, as found in a backup or in its data directory.

    An instance is falsy if no upload is lost.
    """

    folder: Path
    """The backup or the data directory that was examined."""
    node: Path | None = None
    """The data directory of which `folder` is a backup, if that is known."""
    taken: tuple[str, ...] = ()
    """The paths of the files that were copied from an earlier backup and that the node would serve."""
    missing: tuple[str, ...] = ()
    """The paths of the files that are missing or damaged in `folder`."""
    unreadable_list: str = ""
    """The reason why `missing` could not be determined, or an empty string."""
    is_list_replaced: bool = False
    """Whether the node has replaced a damaged list of uploads, so that `doctor` may not know of the loss."""
    lacks_list: bool = False
    """Whether a file list is missing. It may be that of a set whose other files must not be uploaded."""

    @classmethod
    def find(
        cls,
        layout: DataDir,
        *,
        taken: Iterable[str] = (),
        damaged: Iterable[str] = (),
        node: Path | None = None,
    ) -> Self:
        """Examine a backup or a stopped node. `damaged` has the paths of the files whose content does not match their name."""
        missing, unreadable, is_replaced = [], "", False
        try:
            missing, is_replaced = missing_uploads(layout, damaged), is_list_replaced(layout)
        except UnreadableListError as error:
            unreadable = str(error)
        return cls(
            folder=layout.root,
            node=node,
            taken=tuple(missed_among(layout, taken)),
            missing=tuple(missing),
            unreadable_list=unreadable,
            lacks_list=bool(missing) and has_file_list(layout, missing),
            is_list_replaced=is_replaced,
        )

    def __bool__(self) -> bool:
        return bool(self.taken or self.missing)

    def describe(self) -> str:
        """Return a sentence that says how many files the node has lost, and whether the backup has them."""
        lost = (*self.taken, *self.missing)
        text = f"the node has lost {len(lost):,} of its uploads, such as {lost[0]}"
        if self.taken:
            return f"{text}; {self.folder} has {len(self.taken):,} of them from an earlier backup"
        return text if self.node is None else f"{text}, and {self.folder} does not have them either"

    def advice(self) -> Plan:
        """Return the steps for recovering the lost uploads, or for accepting their loss."""
        give_up = Step(DOCTOR, " explains how to abandon the lost files instead")
        if self.is_list_replaced:
            give_up = Step("to abandon the images instead, stop the node and delete its uploads.sqlite")
        if self.taken:
            return Plan(restore_uploads(str(self._lasting_folder()), self.node), give_up)
        put_back = PUT_BACK
        if self.lacks_list:
            put_back = Step(PUT_LIST_BACK, ", and run ", DOCTOR, " to see what is still missing")
        from_backup = Step("if another backup has the lost files, ", restore_uploads(data_dir=self.node))
        return Plan(from_backup, Step("otherwise ", put_back), give_up)

    def _lasting_folder(self) -> Path:
        """Return the backup's path to use in the advice.

        The nightly timer renames the folder `new` to `latest` before the operator reads the advice.
        """
        folder = self.folder.absolute()
        latest = folder.with_name("latest")
        return latest if folder.name == "new" and latest.is_dir() else folder
