"""Finds image files that a power cut has emptied or shortened, for `facechain doctor`. The node may be running."""

import shlex
from collections.abc import Iterator

from facechain.consensus.base.steps import Command, Step
from facechain.node.repair_advice import lost_files
from facechain.system.data_dir import DataDir
from facechain.system.files.short_files import find_short

from .doctor_findings import DoctorFinding, warning


def examine_image_files(layout: DataDir) -> Iterator[DoctorFinding]:
    """Check the node's uploads, and the copies that `produce` keeps in the data directory."""
    copies = layout.root / "images"
    advice_by_folder = {
        # Only the running node knows which sets have images that were withheld on purpose.
        layout.objects: lost_files(
            layout.root,
            put_back=Step(
                "run doctor again while the node is running, and follow its advice for each data set"
            ),
        ),
        copies: Step(
            "delete them, since each is only a copy of an image in a batch folder; ",
            Command(f"find {shlex.quote(f'{copies}/')} -type f -empty -delete"),
            " deletes the empty ones",
        ),
    }
    for folder, advice in advice_by_folder.items():
        files = find_short(folder)
        if (example := next(files, None)) is not None:
            count = 1 + sum(1 for _ in files)
            found = (
                f"{folder.name}/ contains files that are empty or truncated, possibly because of a power cut: "
                f"{count:,}, such as {example.name}"
            )
            yield warning("short files", found, advice)
