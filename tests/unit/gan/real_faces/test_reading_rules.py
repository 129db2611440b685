"""New runs skip a network drive's deleted files and read identity lists tolerantly. Existing runs keep their data."""

import json
import shutil
import zipfile
from dataclasses import replace

import pytest

from facechain.gan.base.errors import DatasetError
from facechain.gan.models.generators.load_generator import (
    open_generator,
    rules_of_generator,
)
from facechain.gan.models.presets import TINY
from facechain.gan.producing.filtering.build_release_filter import ReferenceFaces
from facechain.gan.producing.options import BatchOptions, ProducerSettings
from facechain.gan.producing.producer import open_producer
from facechain.gan.producing.source import BatchSource
from facechain.gan.producing.unfinished_run import open_run
from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.real_faces.reading_rules import LATEST_RULES, ReadingRules, rules_to_train
from facechain.gan.training.train_generator import TrainingRun
from facechain.system.data_dir import DataDir
from support.expressions import unpacked, zipped
from support.faces import made_faces, png

IMAGES = {
    f"{number:06d}.png": png(image) for number, image in enumerate(made_faces(people=24, per_person=1).images)
}
TWO = dict(list(IMAGES.items())[:2])
DELETED = png(made_faces(people=1, per_person=1, seed=1).images[0])


def opened(folder, files, rules=LATEST_RULES):
    return open_dataset(unpacked(files, folder), resolution=16, rules=rules)


@pytest.mark.parametrize("pack", [unpacked, zipped])
@pytest.mark.parametrize("folder", ["@Recycle", "ann/#snapshot/monday", "@RECENTLY-SNAPSHOT"])
def test_only_the_first_rules_read_deleted_photographs(tmp_path, pack, folder):
    path = pack(TWO | {f"{folder}/old.png": DELETED}, tmp_path / "data")
    faces = open_dataset(path, resolution=16)
    assert faces.names == tuple(TWO)
    assert faces.census.left_out.total() == 1
    assert f"{folder}/old.png" in open_dataset(path, resolution=16, rules=ReadingRules.FIRST).names


@pytest.mark.parametrize("rules", ReadingRules)
def test_older_rules_keep_their_file_column(tmp_path, rules):
    table = b"image,image_path,identity\n000000.png,000001.png,Ann\n000001.png,000000.png,Bob\n"
    faces = opened(tmp_path, TWO | {"labels.csv": table}, rules)
    assert faces.identities[0] == ("Bob" if rules in {ReadingRules.THIRD, LATEST_RULES} else "Ann")


@pytest.mark.parametrize("rules", ReadingRules)
def test_only_the_latest_rules_drop_row_names(tmp_path, rules):
    table = b'"file","identity"\n"000001","000000.png",7\n"000000","000001.png",8\n'
    faces = opened(tmp_path, TWO | {"labels.csv": table}, rules)
    assert faces.identities[0] == ("7" if rules is LATEST_RULES else "000001.png")


def test_a_recycle_bin_is_not_opened_unless_it_is_named(tmp_path):
    files = TWO | {"@Recycle/half.zip": b"PK\x03\x04", "#snapshot/old.png": DELETED, "Recycle/a.png": DELETED}
    assert opened(tmp_path, files).names == (*TWO, "Recycle/a.png")
    assert open_dataset(tmp_path / "#snapshot", resolution=16).names == ("old.png",)


@pytest.mark.parametrize(
    "text",
    [
        b"000000.png 7\n000001.png 9\n",
        b",image_id,identity\n0,000000.png,7\n1,000001.png,9\n",
        b",0,1\n0,000000.png,7.0\n1,000001.png,9.0\n2,000002.png,\n",
        b",000000.png,7\n0,000001.png,9\n",
        b'"image_id" "identity"\n"1" "000000.png" 7\n"2" "000001.png" 9\n',
        b"CelebA\r\n\r\nIdentity;File;Split\r\n7;000000.png;1\r\n;;\r\n9;000001.png;0\r\n",
        "image_id\tidentity\n000000.png\t7\n000001.png\t9\n".encode("utf-16"),
    ],
)
def test_celebas_list_names_the_same_people_however_it_was_saved(tmp_path, text):
    faces = opened(tmp_path, TWO | {"identity_CelebA.csv": text})
    assert faces.identities == ("celeba_7", "celeba_9")
    assert faces.census.remarks == []


@pytest.mark.parametrize(
    "name, text",
    [
        ("identity_CelebA.txt", b"other.png 7\n"),
        ("identity_CelebA.txt", b"7\n9\n"),
        ("labels.csv", b"file,identity\nother.png,Ann\n"),
    ],
)
def test_a_list_that_matches_no_image_is_named(tmp_path, name, text):
    assert opened(tmp_path, TWO | {name: text}).census.remarks[0].startswith(name)


def test_a_zip_that_is_cut_short_or_needs_a_password_says_so(tmp_path):
    path = zipped(TWO, tmp_path / "data.zip")
    whole = bytearray(path.read_bytes())
    for length in (len(whole) // 2, len(whole) - 5):
        path.write_bytes(whole[:length])
        with pytest.raises(DatasetError, match="truncated"):
            open_dataset(path, resolution=16)
    with zipfile.ZipFile(path, "w") as archive:
        for name, data in TWO.items():
            archive.writestr(name, data)
            archive.getinfo(name).flag_bits |= 1
    with pytest.raises(DatasetError, match="needs a password"):
        open_dataset(path, resolution=16)


@pytest.mark.slow
@pytest.mark.parametrize("rules", ReadingRules)
def test_a_run_keeps_its_files_and_people_when_it_resumes_and_for_its_filter(tmp_path, cpu, rules):
    rows = "".join(f"{number},{name},{number // 2}\n" for number, name in enumerate(IMAGES))
    files = IMAGES | {
        "@Recycle/old.png": DELETED,
        "identity_CelebA.csv": f",image_id,identity\n{rows}".encode(),
    }
    data, run, moved = tmp_path / "data", tmp_path / "run", tmp_path / "moved"
    first = TrainingRun(run, config=TINY, faces=opened(data, files, rules), device=cpu, holdout_share=0.3)
    first.run(stop=lambda: first.trainer.step == 1)
    first.close()
    if rules is ReadingRules.FIRST:  # earlier releases recorded no rules
        known = json.loads((run / "dataset.json").read_text())
        del known["files"]["reading_rules"]
        (run / "dataset.json").write_text(json.dumps(known))
    assert (rules_to_train(run, resume=True), rules_to_train(run, resume=False)) == (rules, LATEST_RULES)

    again = TrainingRun(run, config=TINY, faces=opened(data, {}), device=cpu, holdout_share=0.3, resume=True)
    again.close()
    assert (again.training.names, again.held_out.names) == (first.training.names, first.held_out.names)

    shutil.copytree(run, moved, ignore=shutil.ignore_patterns("dataset.json", "checkpoints"))
    for generator in (run, moved, next(run.glob("checkpoints/*"))):
        assert rules_of_generator(open_generator(generator)[0]) is rules
    reference = BatchSource.of_generator(*open_generator(run)).reference_faces(
        data, kind="pixels", false_match_rate=1e-4, holdout_share=0.3
    )
    assert ReferenceFaces.from_json(reference.to_json()).rules is rules


@pytest.mark.slow
def test_a_stopped_batch_keeps_the_rules_of_its_reference(tmp_path):
    data, out = unpacked(IMAGES | {"@Recycle/old.png": DELETED}, tmp_path / "data"), tmp_path / "batch"
    options = BatchOptions(generator="celeba-32", count=100, seed=bytes(32), reference=data)
    settings = ProducerSettings(data_dir=DataDir(root=tmp_path / "home"))
    with open_producer(options, settings, out) as producer:
        assert producer.reference.rules is LATEST_RULES
        began = producer.with_reference(replace(producer.reference, rules=ReadingRules.FIRST)).description
    with pytest.raises(KeyboardInterrupt), open_run(out) as stopped:
        stopped.begin(began, options.seed, is_seed_drawn=False)
        raise KeyboardInterrupt
    with open_producer(options, settings, out) as producer:
        assert producer.reference.rules is ReadingRules.FIRST


def test_rules_of_a_later_release_are_refused(tmp_path):
    (tmp_path / "dataset.json").write_text('{"digest": "00", "files": {"reading_rules": 99}}')
    with pytest.raises(DatasetError, match="99"):
        rules_to_train(tmp_path, resume=True)
