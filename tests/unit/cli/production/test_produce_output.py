"""What `produce` says about its clusters, its progress, the space for its copies and a watermark that cannot fit."""

import errno
import json
import queue
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.cli.production import produce_progress
from facechain.gan.producing import imagestore
from support.cluster_charts import skip_charts
from support.commands import failure, output
from support.onnx_generators import write_generator

PRODUCE = ("produce", "--no-submit", "--generator", "g.onnx", "--model", "g", "--seed", "1", "--out", "batch")


@pytest.fixture(autouse=True)
def _in_a_folder_with_a_generator(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    write_generator(Path("g.onnx"), side=16)


@pytest.fixture
def no_charts(monkeypatch):
    skip_charts(monkeypatch)


@pytest.fixture
def drawn(monkeypatch):
    """A queue of all that is passed to the progress line."""
    reports = queue.Queue()
    monkeypatch.setattr(
        produce_progress, "bars", contextmanager(lambda **_: (yield lambda *report: reports.put(report)))
    )
    return reports


def test_the_clusters_row_has_their_sizes_and_their_picture(capsys):
    assert run([*PRODUCE, "--count", "20", "--clusters", "3"]) == 0
    rows = Path("batch/metadata.jsonl").read_text().splitlines()
    sizes = Counter(json.loads(row)["cluster"] for row in rows).values()
    picture = Path("batch/clustering/cluster-medoids.png")
    assert f"\nclusters  3, of {min(sizes)} to {max(sizes)} images ({picture})\n" in capsys.readouterr().out
    assert picture.is_file()


@pytest.mark.usefixtures("no_charts")
@pytest.mark.parametrize(
    "options, clusters", [("--count 200", 25), ("--count 200 --clusters 125", 125), ("--count 1", 1)]
)
def test_the_default_is_one_cluster_for_every_eight_images(capsys, options, clusters):
    assert output(capsys, *PRODUCE, *options.split())["clusters"] == clusters


@pytest.mark.usefixtures("no_charts")
def test_the_progress_line_names_each_step_and_counts_the_images(drawn):
    assert run([*PRODUCE, "--count", "5"]) == 0
    steps = dict.fromkeys(step.partition(",")[0] for step, _, _ in drawn.queue)
    waited = ["cluster"] * ("cluster" in steps)  # it is shown only if it takes longer than the store
    assert list(steps) == ["generate", "encode", "store", *waited, "write the records", "save to disk"]
    assert {("encode", 5, 5), ("store", 5, 5)} <= set(drawn.queue)


@pytest.mark.parametrize(
    "title, report, shown",
    [(None, ("cluster", 0, 1), "cluster"), ("build the filter", ("read", 7, None), "build the filter")],
)
def test_the_progress_line_moves_during_a_step_that_cannot_count(drawn, monkeypatch, title, report, shown):
    monkeypatch.setattr(produce_progress, "TICK_SECONDS", 0.01)
    with produce_progress.moving_bars(title) as on_progress:
        on_progress(*report)
        *_, (step, _, total) = (drawn.get(timeout=60) for _ in range(len(drawn.queue) + 2))
    assert step.startswith(f"{shown}, seconds")
    assert total is None


@pytest.mark.usefixtures("no_charts")
@pytest.mark.parametrize(
    "measure, free, is_warned",
    [
        ("free_bytes", 30_000, True),
        ("free_inodes", 6, True),
        ("free_bytes", 10**6, False),
        ("free_bytes", None, False),
    ],
)
def test_copies_that_are_unlikely_to_fit_get_a_warning(capsys, monkeypatch, measure, free, is_warned):
    monkeypatch.setattr(imagestore, measure, lambda _: free)
    warnings = output(capsys, *PRODUCE, "--count", "5")["warnings"]
    assert ["--store" in warning for warning in warnings] == ([True] if is_warned else [])


@pytest.mark.usefixtures("no_charts")
def test_a_full_store_names_the_option_with_which_the_run_continues(capsys, monkeypatch):
    def over_quota(*_):
        raise OSError(errno.EDQUOT, "Disk quota exceeded")

    with monkeypatch.context() as patch:
        patch.setattr(imagestore, "_write_local", over_quota)
        assert run([*PRODUCE, "--count", "5"]) != 0
    assert "next: free some space, or use --store" in capsys.readouterr().err
    assert run([*PRODUCE, "--count", "5", "--store", "scratch"]) == 0
    assert "continuing the stopped run" in capsys.readouterr().err


def test_images_too_small_for_a_watermark_get_advice_that_fits_the_command(capsys):
    code, message = failure(capsys, "produce", "--no-submit", "--variety=low", "--out=batch", "--watermark")
    assert code == 3
    assert message.endswith("; run the command again without --watermark\n")


def test_an_announced_step_keeps_reporting_its_seconds(drawn, monkeypatch, capsys):
    monkeypatch.setattr(produce_progress, "TICK_SECONDS", 0.001)
    with produce_progress.announced_steps(" …") as announce:
        announce("attacks")
        reports = iter(lambda: drawn.get(timeout=60)[0], None)
        for _ in range(3):
            assert "attacks, seconds elapsed:" in reports
    assert capsys.readouterr().err == "attacks …\n"
