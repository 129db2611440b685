"""`produce` repairs the folder and the image store that a power cut has emptied."""

import shutil
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client.batch.batch_reader import read_batch
from facechain.client.batch.batch_rejection import BatchRejected
from facechain.media.dataset.seed_store import SeedStore, SeedUse
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.pixels.png_encoding import PngEncoding
from support.cluster_charts import skip_charts
from support.commands import joined, output
from support.emptied_folders import contents, empty_unsynced
from support.folder_trees import image as make_image
from support.folder_trees import write_tree
from support.onnx_generators import write_portraits

GENERATOR = ("--generator", "p.onnx", "--count", "6", "--out", "batch")
COMMAND = ("produce", "--no-submit", *GENERATOR, "--clusters", "2", "--cluster-by", "pixels")
BATCH, STORE = Path("batch"), Path("data/images")


@pytest.fixture(autouse=True)
def _in_a_folder_with_a_generator(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_charts(monkeypatch)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    write_portraits(Path("p.onnx"), side=16)


def refusal(capsys, *options):
    before = contents(BATCH), contents(STORE)
    assert run([*COMMAND, *options]) == 3
    assert (contents(BATCH), contents(STORE)) == before
    return joined(capsys.readouterr().err).splitlines()[-1]


@pytest.mark.parametrize("options", [(), ("--private",), ("--seed", "7"), ("--batches", "1")])
def test_the_same_command_repairs_the_folder_and_the_store(capsys, options):
    folder = Path(output(capsys, *COMMAND, *options)["batch"])
    (folder / "README.md").write_text("my own card")
    whole = contents(BATCH), contents(STORE)
    empty_unsynced(folder, keeps_description="--seed" not in options)
    for number, (path, data) in enumerate(whole[1].items()):
        path.write_bytes(bytes(len(data) if number else 0))
    with pytest.raises(BatchRejected, match="after a power cut"):
        read_batch(folder)
    assert run([*COMMAND, *options]) == 0
    assert (contents(BATCH), contents(STORE)) == whole
    assert not list(Path().glob(".*"))


@pytest.mark.parametrize("keeps_description", [True, False])
def test_portraits_in_the_standard_encoding_are_repaired_to_the_same_files(
    capsys, monkeypatch, keeps_description
):
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(PngEncoding, "for_new_files", lambda **_: PngEncoding.STANDARD)
        output(capsys, *COMMAND, "--seed", "7")
    whole, image = contents(BATCH), BATCH / "images/00000003.png"
    empty_unsynced(BATCH, keeps_description=keeps_description)
    image.write_bytes(whole[image][:-20])
    output(capsys, *COMMAND, "--seed", "7")
    assert contents(BATCH) == whole


@pytest.mark.parametrize("has_labels", [True, False])
def test_crops_are_repaired_with_or_without_their_label(capsys, monkeypatch, has_labels):
    write_tree("crops", {f"{n}.png": OriginLabel.REAL_FACES.written_into(make_image(n)) for n in range(3)})
    command = ("produce", "--no-submit", "--images=crops", "--model=m", "--disclose=crops", "--out=batch")
    with monkeypatch.context() as earlier_release:
        if not has_labels:
            earlier_release.setattr(OriginLabel, "written_into", lambda _, data: data)
        output(capsys, *command)
    whole = contents(BATCH), contents(STORE)
    empty_unsynced(BATCH, keeps_description=True)
    output(capsys, *command)
    assert (contents(BATCH), contents(STORE)) == whole


def test_run_length_portraits_are_recognised_without_the_batch_file(capsys):
    output(capsys, *COMMAND, "--seed", "7")
    whole = contents(BATCH)
    for name in ("batch.json", "manifest.json"):
        (BATCH / name).write_bytes(b"")
    output(capsys, *COMMAND, "--seed", "7")
    assert contents(BATCH) == whole


def test_a_short_file_is_completed_and_an_edited_image_is_kept(capsys):
    output(capsys, *COMMAND)
    whole, image = contents(BATCH), BATCH / "images/00000003.png"
    for file in (image, BATCH / "records.bin", BATCH / "manifest.json", BATCH / "perceptual.bin"):
        file.write_bytes(whole[file][:50])
        output(capsys, *COMMAND)
        assert contents(BATCH) == whole
    assert "already exists" in refusal(capsys)
    image.write_bytes(b"edited")
    assert "modified" in refusal(capsys)


def test_truncated_charts_and_tables_of_an_earlier_release_are_replaced_and_whole_ones_are_kept(capsys):
    output(capsys, *COMMAND)
    chart, table = BATCH / "clustering/cluster-medoids.png", BATCH / "clustering/cluster-descriptions.csv"
    new = {file: file.read_bytes() for file in (chart, table)}
    Image.new("RGB", (9, 9), "red").save(chart)
    table.write_text("".join(row.rpartition(",")[0] + "\n" for row in table.read_text().splitlines()))
    old = {file: file.read_bytes() for file in new}
    for end, expected in ((None, old), (-3, new)):
        for file, data in old.items():
            file.write_bytes(data[:end])
        (BATCH / "records.bin").write_bytes(b"")
        output(capsys, *COMMAND)
        assert {file: file.read_bytes() for file in new} == expected


def test_another_command_changes_nothing_and_publishes_no_private_seed(capsys):
    output(capsys, *COMMAND, "--private")
    whole = contents(BATCH)
    empty_unsynced(BATCH, keeps_description=True)
    assert "contains a private batch" in refusal(capsys)
    for other in (("--count", "7"), ("--clusters", "1"), ("--seed", "8")):
        assert "the same files" in refusal(capsys, "--private", *other)
    output(capsys, *COMMAND, "--private")
    assert contents(BATCH) == whole


def test_without_the_seed_the_advice_makes_a_new_batch(capsys):
    output(capsys, *COMMAND)
    empty_unsynced(BATCH, keeps_description=False)
    assert "--seed, or move the folder" in refusal(capsys)
    shutil.move(BATCH, "away")
    assert output(capsys, *COMMAND)["images"] == 6


def test_a_producer_warns_of_a_round_that_it_cannot_repair_and_goes_on(capsys):
    output(capsys, *COMMAND, "--batches", "1")
    empty_unsynced(BATCH / "batch-000001", keeps_description=False)
    assert run([*COMMAND, "--batches", "2"]) == 0
    assert "warning: the batch folder batch/batch-000001 has empty" in capsys.readouterr().err
    assert len(read_batch(BATCH / "batch-000002").names) == 6


def test_generate_replaces_an_image_of_zeros(capsys):
    output(capsys, "generate", *GENERATOR, "--seed", "7")
    whole, image = contents(BATCH), BATCH / "00000003.png"
    image.write_bytes(bytes(len(whole[image])))
    output(capsys, "generate", *GENERATOR, "--seed", "7")
    assert contents(BATCH) == whole


def test_a_torn_line_does_not_hide_the_next_use_of_a_seed(tmp_path):
    seeds = SeedStore(folder=tmp_path)
    use = SeedUse(generator_sha256="", first_person=0, next_person=6, public=False)
    seeds.seed_file(bytes(32)).with_suffix(".used").write_text('{"generator_sha')
    seeds.note_use(bytes(32), use)
    assert seeds.uses(bytes(32)) == [use]
