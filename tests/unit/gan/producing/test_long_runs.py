"""A stopped `produce` continues, and `--first` adds people to an earlier batch."""

import json
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.gan.producing import stages
from facechain.gan.producing.unfinished_run import LOG_FILE, PIXELS_FILE, RUN_FILE, open_run
from support.cluster_charts import skip_charts
from support.commands import joined, output
from support.faces import made_faces, write_folder
from support.onnx_generators import write_portraits

COMMAND = (
    *("produce", "--no-submit", "--generator", "p.onnx", "--per-person", "3", "--micro-batch", "4"),
    *("--count", "24", "--clusters", "2", "--cluster-by", "pixels", "--out", "batch"),
)
STOPPED = Path(".batch.unfinished")
KILLED_WHILE_WRITING = """
import os, signal, sys
from facechain.cli.main import run
from facechain.gan.producing import stages
stages.encode_png = lambda *_: os.kill(os.getpid(), signal.SIGKILL)
run(sys.argv[1:])
"""


@pytest.fixture(autouse=True)
def _in_a_folder_with_a_generator(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_charts(monkeypatch)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    write_portraits(Path("p.onnx"), side=16)
    # The filter then reads no micro-batch ahead, so those before a stop are saved.
    monkeypatch.setattr("facechain.gan.producing.stages._recognizers", lambda _: None)


@pytest.fixture
def engine(monkeypatch):
    """Lists the micro-batches that are generated, and presses Ctrl-C before a chosen one."""
    generate = stages.generate

    class Watch:
        def __init__(self):
            self.generated, self.stop = [], None

        def stop_before(self, block, *options):
            self.stop = block
            assert run([*COMMAND, *options]) == 130
            self.generated, self.stop = [], None

    def watched(source, blocks, **options):
        for block, chunk in zip(blocks, generate(source, blocks, **options), strict=True):
            if block == watch.stop:
                raise KeyboardInterrupt
            watch.generated.append(block)
            yield chunk

    watch = Watch()
    monkeypatch.setattr(stages, "generate", watched)
    return watch


def contents(folder):
    return {path.relative_to(folder): path.read_bytes() for path in Path(folder).rglob("*.*")}


def check_like_unbroken(capsys, result, *options):
    unbroken = output(capsys, *COMMAND, *options, "--seed", result["seed"], "--out", "unbroken")
    assert unbroken | {"batch": "batch"} == result
    assert contents("batch") == contents("unbroken")
    assert not list(Path().glob(".*"))


def refusal(capsys, *options):
    assert run([*COMMAND, *options]) == 3
    return joined(capsys.readouterr().err).splitlines()[-1]


def test_a_private_run_that_is_stopped_twice_keeps_its_random_seed_in_the_data_directory_only(engine, capsys):
    engine.stop_before(0, "--private")
    (kept,) = Path("data/seeds").glob("*.seed")
    seed = kept.read_text().strip()
    engine.stop_before(4, "--private")
    assert kept.stat().st_mode & 0o077 == 0
    assert seed not in capsys.readouterr().err
    assert not any(seed.encode() in data for data in contents(STOPPED).values())
    assert "seed is not in" in refusal(capsys, "--private", "--data-dir", "other")
    result = output(capsys, *COMMAND, "--private")
    assert (result["seed"], Path(result["seed_file"]), engine.generated) == (seed, kept.resolve(), [4, 5])
    assert not any(seed.encode() in data for data in contents("batch").values())
    check_like_unbroken(capsys, result, "--private")


def test_a_killed_run_generates_nothing_twice(engine, capsys):
    killed = subprocess.run([sys.executable, "-c", KILLED_WHILE_WRITING, *COMMAND], check=False)
    assert killed.returncode == -signal.SIGKILL
    result = output(capsys, *COMMAND)
    assert engine.generated == []
    check_like_unbroken(capsys, result)


def test_rejected_images_stay_rejected_and_off_the_disk(engine, capsys):
    seed = ("--seed", bytes(32).hex(), "--first", "6")
    output(capsys, "generate", *COMMAND[2:8], *seed, "--count", "1", "--out", "copy")
    shutil.copy("copy/00000006.png", write_folder(made_faces(people=210, per_person=1), Path("real")))
    options = (*seed, "--reference", "real", "--holdout-share", "0.5", "--false-match-rate", "1e-4")
    engine.stop_before(2, *options)
    assert not any((STOPPED / PIXELS_FILE).read_bytes()[2 * 768 : 3 * 768])
    assert "differs in the release filter" in refusal(capsys, *seed)
    result = output(capsys, *COMMAND, *options)
    assert min(int(path.stem) for path in Path("batch/images").iterdir()) >= 9
    check_like_unbroken(capsys, result, *options)


@pytest.mark.parametrize(
    "name, tail",
    [(LOG_FILE, b""), (PIXELS_FILE, b""), (PIXELS_FILE, bytes(30))],
    ids=["line", "pixels", "zeros"],
)
def test_a_damaged_micro_batch_is_generated_again(name, tail, engine, capsys):
    engine.stop_before(3)
    (STOPPED / name).write_bytes((STOPPED / name).read_bytes()[:-30] + tail)
    engine.stop_before(4)
    result = output(capsys, *COMMAND)
    assert engine.generated == [4, 5]
    check_like_unbroken(capsys, result)


def test_another_command_is_told_what_the_folder_holds(engine, capsys):
    engine.stop_before(2)
    before = contents(STOPPED)
    for options, named in [
        (("--count", "30"), "--count"),
        (("--seed", "7"), "--seed"),
        (("--private",), "--private"),
        (("--with", "sex=male"), "the portrait options"),
        (("--clusters", "3"), "the clustering"),
        (("--terms", "CC0"), "the model or its terms"),
        (("--generator", str(write_portraits(Path("q.onnx")))), "the source"),
    ]:
        said = refusal(capsys, *options)
        assert f"{STOPPED} contains a stopped run of 24 public images" in said
        assert f"differs in {named}" in said
    assert contents(STOPPED) == before
    Path("p.onnx").rename("moved.onnx")
    output(capsys, *COMMAND, "--generator", "moved.onnx", "--workers", "1", "--device", "cpu")
    assert engine.generated == [2, 3, 4, 5]


def test_a_typed_seed_is_not_taken_for_a_random_one(engine, capsys):
    engine.stop_before(0, "--seed", "7")
    for _ in range(2):
        assert "differs in --seed" in refusal(capsys)
    (STOPPED / RUN_FILE).write_text("{}")
    assert "delete that folder to start again" in refusal(capsys, "--seed", "7")


def test_two_processes_do_not_make_one_batch(capsys):
    with open_run(Path("batch")):
        assert "another process" in refusal(capsys)


@pytest.mark.parametrize(
    "options, said",
    [
        (("--count", str(2**20 + 1)), "at most 1,048,576 images"),
        (("--first", str(2**32 - 9), "--seed", "7"), "lower --first"),
        (("--first", "3"), "that batch's --seed"),
        (("--clusters", "25"), "more clusters than images"),
    ],
)
def test_an_impossible_batch_is_refused_at_once_and_leaves_nothing(options, said, engine, capsys):
    assert said in refusal(capsys, *options)
    assert (engine.generated, STOPPED.exists()) == ([], False)


def test_first_adds_the_people_that_a_larger_batch_has(capsys):
    earlier = output(capsys, *COMMAND, "--count", "8")
    seed = ("--seed", earlier["seed"])
    assert earlier["next_first"] == 9
    assert run([*COMMAND, *seed, "--first", "8", "--count", "15", "--out", "more"]) == 0
    said = capsys.readouterr().err
    assert ("using --first 9" in said, "an earlier batch" in said) == (True, False)
    assert run([*COMMAND, *seed, "--out", "whole"]) == 0
    assert "use --first 24" in capsys.readouterr().err
    assert sorted(contents("more/images").items()) == sorted(contents("whole/images").items())[9:]
    rows = map(json.loads, Path("more/metadata.jsonl").read_text().splitlines())
    assert {row["person"] for row in rows} == {3, 4, 5, 6, 7}


def test_a_private_seed_is_refused_for_a_public_batch(capsys):
    seed = ("--seed", output(capsys, *COMMAND, "--private")["seed"], "--out", "more")
    for first in ("0", "24"):
        assert "a private batch has this seed" in refusal(capsys, *seed, "--first", first, "--count", "21")
    assert not list(Path().glob("*more*"))
    output(capsys, *COMMAND, *seed, "--first", "24", "--private")


@pytest.mark.parametrize("exact_rows", [3_072, 64], ids=["exact", "truncated"])
def test_a_filtered_run_of_64_pixels_resumes_with_the_same_result(exact_rows, engine, capsys, monkeypatch):
    monkeypatch.setattr("facechain.gan.producing.filtering.release_filter.EXACT_ROWS_MAX", exact_rows)
    write_portraits(Path("p.onnx"), side=64)
    seed, real = ("--seed", bytes(32).hex(), "--first", "6"), made_faces(people=210, per_person=1, side=64)
    output(capsys, "generate", *COMMAND[2:8], *seed, "--count", "1", "--out", "copy")
    shutil.copy("copy/00000006.png", write_folder(real, Path("real")))
    options = (*seed, "--reference", "real", "--holdout-share", "0.5", "--false-match-rate", "1e-4")
    engine.stop_before(3, *options)
    result = output(capsys, *COMMAND, *options)
    assert (engine.generated[0], Path("batch/images/00000006.png").exists()) == (3, False)
    check_like_unbroken(capsys, result, *options)


def test_a_stopped_run_keeps_its_number_of_clusters(capsys, engine):
    engine.stop_before(2)
    at = COMMAND.index("--clusters")
    assert output(capsys, *COMMAND[:at], *COMMAND[at + 2 :])["clusters"] == 2
