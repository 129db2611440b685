"""`facechain select` makes a new batch from part of another."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.options import ListOption, data_dir_option, examples, folder_option, json_option
from facechain.cli.common.output import emit, facts, say_note
from facechain.cli.common.path_types import PathType
from facechain.consensus.base.display import counted
from facechain.consensus.base.steps import Step

from .next_steps import say_next, signing_command
from .produce_progress import moving_bars

if TYPE_CHECKING:
    from facechain.gan.producing.curating.select import SelectedBatch
    from facechain.system.data_dir import DataDir


@click.command(
    epilog=examples(
        "facechain select batch --out chosen",
        "facechain select batch --drop 00000003.png --drop flawed.txt --out chosen",
        "facechain select batch --with age=adult --without cluster=2,5 --out chosen",
    )
)
@click.argument("batch", type=PathType(exists=True, file_okay=False))
@folder_option("--out", required=True, help="Folder for the new batch. It must not exist yet.")
@click.option(
    "--drop",
    cls=ListOption,
    metavar="IMAGES",
    help="Leave out an image (its file, name or number), those in a folder, or those in a text file. Repeatable.",
)
@click.option("--keep", cls=ListOption, metavar="IMAGES", help="Keep only these images, named as for --drop.")
@click.option(
    "--with",
    "with_labels",
    cls=ListOption,
    metavar="LABEL=VALUES",
    help="Keep only the images with one of these values, such as cluster=0,2. Repeatable.",
)
@click.option(
    "--without",
    "without_labels",
    cls=ListOption,
    metavar="LABEL=VALUES",
    help="Leave out the images with one of these values. Repeatable.",
)
@data_dir_option
@json_option
def select(
    *,
    batch: Path,
    out: Path,
    drop: tuple[str, ...],
    keep: tuple[str, ...],
    with_labels: tuple[str, ...],
    without_labels: tuple[str, ...],
    data_dir: DataDir,
    as_json: bool,
) -> None:
    """Make a new batch from part of another.

    It keeps the labels, the terms and the proof. BATCH is a folder that `produce` wrote, or a set of yours that you fetched.
    BATCH is not changed. By default, the new batch has the images that are still there, so you can delete the
    others in your file manager first.
    """
    from facechain.gan.producing.curating.select import Selection, write_selection

    with moving_bars() as report:
        choice = Selection(
            keep=keep or None, drop=drop, with_labels=with_labels, without_labels=without_labels
        )
        selected = write_selection(batch, out, choice, data_dir.root, report)
    result = {"out": str(out), "images": selected.count, "dropped": selected.dropped, "terms": selected.terms}
    rows = [("kept", f"{selected.count:,}"), ("dropped", f"{selected.dropped:,}")]
    lines = [
        f"SELECTED: {counted(selected.count, 'image')} in the folder {out}, not submitted",
        *facts([*rows, ("terms", selected.terms or "not stated")]),
    ]
    emit(result | {"original": selected.original}, as_json=as_json, lines=lines)
    _say_next_steps(selected)


def _say_next_steps(selected: SelectedBatch) -> None:
    if selected.dropped and selected.can_regenerate:
        say_note("once the seed is public, anyone with the generator can make a dropped face again")
    submit = ("submit", "--batch", selected.path)
    if (original := selected.original) is None:
        say_next(Step("to register the batch, run ", signing_command(*submit)))
        return
    step = Step("to register it as a new version, run ", signing_command(*submit, "--replaces", original))
    if selected.dropped:
        retract = signing_command("retract", original, "--keep-shared", "--reason", "replaced by a selection")
        step = Step(step, ". That does not withdraw the dropped images. To do so, then run ", retract)
    say_next(step)
