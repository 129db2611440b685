"""Runs `facechain anonymize` with a person's corrections, and with `--review` serves the page for making them."""

import os
import sys
import threading
from collections.abc import Callable, Iterable
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.options import file_option
from facechain.cli.common.output import say, say_left_out, say_warning
from facechain.cli.common.path_types import PathType
from facechain.cli.common.progress import bars
from facechain.system.data_dir import PRIVATE_MODE, DataDir
from facechain.system.errors import ConfigError
from facechain.system.platforms import HAS_BUILT_IN_DESKTOP
from facechain.system.signals import INTERRUPTS, call_on_signals

if TYPE_CHECKING:
    from facechain.cli.common.ray_options import EngineOptions
    from facechain.media.anonymization.anonymize_folder import AnonymizationReport, FolderRun
    from facechain.media.anonymization.anonymize_review_and_mark import Anonymizer
    from facechain.media.anonymization.review.review_folder import ReviewFolder
    from facechain.media.anonymization.review_session import ReviewSession


def review_options[Command: Callable[..., object]](command: Command) -> Command:
    """Add `--review` and `--decisions`, the options with which a person corrects anonymised photographs."""
    command = file_option(
        "--decisions",
        callback=_existing_unless_reviewed,
        help="JSON file of decisions to keep, drop, redraw or cover individual faces, or to cover areas such as "
        "number plates. Results are rewritten to match the decisions. With --review, the file is created "
        "if it does not exist.",
    )(command)
    return click.option(
        "--review",
        is_flag=True,
        is_eager=True,
        help="Afterwards, open a local web page where you can check and correct each result.",
    )(command)


def _existing_unless_reviewed(
    context: click.Context, option: click.Parameter, path: Path | None
) -> Path | None:
    if path is not None and not context.params.get("review") and not context.resilient_parsing:
        PathType(exists=True).convert(path, option, context)
    return path


def run_and_review(
    photos: Iterable[Path | str],
    out: Path | str,
    anonymizer: Anonymizer,
    data_dir: DataDir,
    decisions: Path | None,
    *,
    cluster: EngineOptions,
    opens_page: bool,
) -> AnonymizationReport:
    """Anonymise photographs, and apply the corrections from earlier reviews and from the file `decisions`.

    With `opens_page`, then serve the review page until the person has finished.
    """
    from facechain.media.anonymization import ALIGNED
    from facechain.media.anonymization.anonymize_folder import open_run
    from facechain.media.anonymization.parallel.scheduling import Workers

    workers = Workers(count=cluster.workers, engine=cluster.engine, ray_address=cluster.ray_address)
    # The review folder caches face detections. Aligned crops have none, and may be millions of files.
    is_wanted = anonymizer.detector is not ALIGNED or anonymizer.marker is not None
    private = _review_folder(
        data_dir, out, decisions, is_needed=opens_page or bool(decisions), is_wanted=is_wanted
    )
    if opens_page and private is not None and decisions is not None and not decisions.exists():
        private.create_given_file()
        say(f"created {decisions} for your decisions")
    with open_run(photos, out, anonymizer, private, say_left_out, data_dir=data_dir.root) as run:
        with bars() as progress:
            report = run.finish_all(progress, workers)
        return _review(run, report) if opens_page and report.files else report


def _review_folder(
    data_dir: DataDir, out: Path | str, decisions: Path | None, *, is_needed: bool, is_wanted: bool
) -> ReviewFolder | None:
    """Return the private folder that stores a person's corrections to the anonymised photographs in `out`.

    The folder is in the data directory. It is created if `is_needed` or `is_wanted` is set; otherwise only an
    existing one is returned. If it cannot be used, that is an error with `is_needed`, and gives None without.
    """
    from facechain.media.anonymization.review.review_folder import ReviewFolder, review_folder_for
    from facechain.system.files.s3_folders import location_of

    target = location_of(out)
    folder = ReviewFolder(review_folder_for(target, data_dir.root / "reviews"), decisions)
    if is_needed or is_wanted or os.access(folder.path, os.F_OK):
        with suppress(*(() if is_needed else (ConfigError, OSError))):
            folder.check_outside(target)
            data_dir.root.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
            folder.path.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
            return folder if is_needed or os.access(folder.path, os.W_OK) else None
    return None


def _review(run: FolderRun, report: AnonymizationReport) -> AnonymizationReport:
    """Serve the page for correcting anonymised photographs until the user is done. Return `report`, updated."""
    import asyncio

    from facechain.media.anonymization.review_session import ReviewSession

    for item in report.failed:
        say_warning(f"{item.source} failed: {item.error}")
    session = ReviewSession(run)
    asyncio.run(_serve(session))
    return session.updated(report)


async def _serve(session: ReviewSession) -> None:
    import webbrowser

    from .review_server import ReviewServer

    server = ReviewServer(session)
    call_on_signals(INTERRUPTS, server.finished.set)
    async with server.listening(), AsyncExitStack() as stack:
        say(f"Review the results at {server.url}")
        say("Anyone who has this URL can see the originals. Press Ctrl-C to end the review.")
        say(f"Each decision is saved immediately in {session.folder.path}")
        has_desktop = HAS_BUILT_IN_DESKTOP or {"DISPLAY", "WAYLAND_DISPLAY"} & os.environ.keys()
        if has_desktop and sys.stderr.isatty():
            with suppress(OSError):  # the printed address works without it
                address = stack.enter_context(server.launch_file()).as_uri()
                threading.Thread(target=webbrowser.open, args=(address,), daemon=True).start()
        await server.finished.wait()
