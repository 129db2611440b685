"""A data set gets one answer in every form, with a node and without one."""

import gzip
import json
import os
import shlex
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from types import SimpleNamespace

import pyarrow as pa
import pytest
from pyarrow import parquet

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.media.dataset.table import read_metadata, write_metadata
from facechain.media.portraits.labels import requested_columns
from facechain.media.portraits.options import PortraitOptions
from support.chain import PRODUCER, SUBMITTER
from support.commands import output
from support.forms import FORMS, LOOSE_FORMS, NAMED_FORMS, rows_of, samples, shard_of, written
from support.portrait_batches import RECIPE, checkpoint, photograph, register
from support.smuggling import as_parquet, edit_rows, photo_as, tarred
from support.submitting import images, serve

pytestmark = pytest.mark.usefixtures("small_charts")

FACES, OUT = Path("faces"), Path("out")


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    """A node with two batches of portraits by two keys, which are fetched into `faces` and `others`."""
    root = tmp_path_factory.mktemp("network")
    with pytest.MonkeyPatch.context() as patch:
        node = serve(patch)
        try:
            first = register(node, root / "first", 4)
            second = register(node, root / "second", 2, first=4, key=PRODUCER)
            checkpoint(node)
            with NodeClient(network=node.genesis.network_id.hex(), data_dir=root / "data") as client:
                client.fetch(first.group, root / "faces")
                client.fetch(second.group, root / "others")
            yield SimpleNamespace(node=node, root=root, batches=(first.parts[0].hex(), second.parts[0].hex()))
        finally:
            node.__exit__(None, None, None)


@pytest.fixture
def check(network, tmp_path, monkeypatch, capsys, data_dir):
    """Copy the fetched folders, and return a function that audits and verifies a path, and returns both answers."""
    monkeypatch.chdir(tmp_path)
    for name in ("faces", "others"):
        shutil.copytree(network.root / name, name)
    trust = ("--trust-network", network.node.genesis.network_id.hex())
    proofs = [str(network.root / name / "batch.fcproof") for name in ("faces", "others")]

    def both(path, *options, code=0, offline_code=None, all_proofs=False):
        texts = []
        for command, expected in (
            (["audit", str(path)], code),
            (
                ["verify", str(path), *proofs[: 1 + all_proofs]],
                code if offline_code is None else offline_code,
            ),
        ):
            found = run([*command, "--regenerate", "--verbose", *trust, *options])
            texts.append(" ".join(" ".join(capsys.readouterr()).split()))
            assert found == expected, texts[-1]
        return texts

    both.trust = trust
    return both


def card(header):
    return f"---\n{header}\n---\n".encode()


def drop_first_person():
    write_metadata(FACES, list(read_metadata(FACES))[2:])
    for index in range(2):
        (FACES / f"images/{index:08d}.png").unlink()


@pytest.mark.parametrize("form", FORMS)
def test_intact_set_is_proven_and_complete(check, network, form):
    for text in check(FORMS[form](FACES, OUT)):
        for fact in (
            "Proven:",
            "have their registered labels",
            "Complete:",
            network.batches[0],
            SUBMITTER.public.hex(),
            "CC BY 4.0",
        ):
            assert fact in text
        assert ("Not checked" in text, "no image in this folder" in text) == (False, form == "folder")


@pytest.mark.parametrize("form", ["tar in a zip", "Parquet"])
def test_suggested_command_writes_an_exact_folder(check, form):
    path = FORMS[form](FACES, OUT)
    for text in check(path, "--exact", code=2):
        words = shlex.split(text.partition("as a whole, run `facechain")[2].partition("`")[0])
        assert run(words) == 0
        check(words[words.index("--out") + 1], "--exact")


@pytest.mark.parametrize("form", FORMS)
def test_subset_is_proven_but_reported_as_incomplete(check, form):
    drop_first_person()
    path = FORMS[form](FACES, OUT)
    for options, code in (((), int(form in NAMED_FORMS)), (("--subset",), 0)):
        counted = "INCOMPLETE: 2 images are missing (2 of the 4" if code else "Incomplete: 2 of the 4"
        for text in check(path, *options, code=code):
            assert ("Proven:" in text, counted in text) == (True, True), text


@pytest.mark.parametrize("form", FORMS)
def test_changed_label_always_fails(check, form):
    edit_rows(lambda row: row | {"sex": "other"} if row["person"] else row)(FACES)
    for text in check(FORMS[form](FACES, OUT), "--subset", code=2):
        assert ("sex is 'other'" in text, "Proven" in text) == (True, False)


@pytest.mark.parametrize("form", FORMS)
def test_foreign_image_always_fails(check, form):
    (FACES / "images/00000003.png").write_bytes(photograph())
    for text in check(
        FORMS[form](FACES, OUT), "--subset", code=1 if form in LOOSE_FORMS else 2, offline_code=2
    ):
        assert "Proven" not in text


@pytest.mark.parametrize("form", ["folder", "zip"])
@pytest.mark.parametrize("tables", ["one", "one for each split"])
def test_split_set_is_proven_and_its_images_are_reported_as_moved(check, form, tables):
    rows = list(read_metadata(FACES))
    for number, row in enumerate(rows):
        name = f"{('train', 'val')[number // 2]}/{number}.png"
        written(FACES / name, (FACES / row["file_name"]).read_bytes())
        (FACES / row["file_name"]).unlink()
        row["file_name"] = name if tables == "one" else f"{number}.png"
    for name in ("README.md", "metadata.jsonl"):
        (FACES / name).unlink()
    for folder, own in (
        {"": rows}.items() if tables == "one" else {"train": rows[:2], "val": rows[2:]}.items()
    ):
        write_metadata(FACES / folder, own)
    path = FORMS[form](FACES, OUT)
    for text in (*check(path, code=2), *check(path, "--subset")):
        for fact in ("Proven:", "have their registered labels", "Complete:", "Moved: 4 images"):
            assert fact in text


def test_joined_sets_name_each_batch_with_its_author(check, network):
    path = written(OUT / "a.parquet", as_parquet(rows_of([*samples(FACES), *samples(Path("others"))[:1]])))
    for text in check(path, all_proofs=True):
        for fact in (
            "Proven:",
            *network.batches,
            PRODUCER.public.hex(),
            "Complete:",
            "Incomplete: 1 of the 2",
        ):
            assert fact in text
    assert "foreign a.parquet/row 5" in check(path, offline_code=2)[1]


def test_table_above_several_batch_folders_is_checked(check, capsys):
    rows = []
    for name in ("faces", "others"):
        shutil.copytree(name, OUT / name)
        rows += (row | {"file_name": f"{name}/{row['file_name']}"} for row in read_metadata(Path(name)))
    write_metadata(OUT, rows)
    written(OUT / "model.ckpt", bytes(range(256)))
    for text in check(OUT, all_proofs=True):
        assert (text.count("Proven:"), "the batch folders in out: model.ckpt" in text) == (2, True)
    assert run(["verify", "out", *check.trust]) == 0
    write_metadata(OUT, [rows[-1] | {"age": "0-2", "sex": "other"}])
    check(OUT, all_proofs=True, code=2)


def test_card_above_batch_folders_is_followed_into_them(check):
    shutil.copytree(FACES, OUT / "a")
    written(OUT / "a/notes.json", b'{"image": "/photo.png"}')
    for pattern, code in (("a/images/*.png", 0), ("a/notes.json", 2)):
        written(OUT / "README.md", card(f"configs: [{{config_name: default, data_files: {pattern}}}]"))
        check(OUT, code=code)


def test_json_headline_about_a_misleading_card_keeps_its_released_wording(check, capsys):
    written(FACES / "notes.json", b'{"image": "/photo.png"}')
    written(FACES / "README.md", card("configs: [{config_name: default, data_files: notes.json}]"))
    assert run(["audit", str(FACES), "--json", "--out", "lines.csv", *check.trust]) == 2
    (batch,) = json.loads(capsys.readouterr().out)["batches"]
    assert batch["headline"] == "the card leads to data that was not checked"


def test_card_with_features_and_no_patterns_names_the_tables_in_batch_folders(check):
    shutil.copytree(FACES, OUT / "a")
    written(OUT / "a/train/rows.json", b'{"image": "/photo.png"}')
    written(OUT / "README.md", card("dataset_info: {features: [{name: image, dtype: image}]}"))
    assert all("a/train/rows.json" in text for text in check(OUT))


def test_notes_among_the_images_of_a_wide_pattern_are_allowed(check):
    written(FACES / "images/notes.txt", b"Received on Monday.\n")
    written(FACES / "README.md", card("configs: [{config_name: default, data_files: images/*}]"))
    assert all("Proven:" in text and "Not checked" not in text for text in check(FACES))


def test_card_that_points_outside_a_plain_folder_is_reported_as_not_checked(check):
    path = FORMS["renamed, with CSV"](FACES, OUT)
    written(path / "README.md", card("configs: [{config_name: default, data_dir: ../photos}]"))
    assert "Not checked: README.md." in check(path, offline_code=2)[0]


def test_card_must_declare_the_features_that_its_table_has(check):
    rows = rows_of(samples(FACES))
    names = sorted({row["sex"] for row in rows} | {"other"})
    table = pa.Table.from_pylist(
        [row | {"sex": names.index(row["sex"]), "mask": "/photo.png"} for row in rows]
    )
    schema = {"huggingface": json.dumps({"info": {"features": {"sex": {"names": names}}}})}
    OUT.mkdir()
    parquet.write_table(table.replace_schema_metadata(schema), OUT / "a.parquet")
    for column, kind, code in (
        ("image", "image", 0),
        ("mask", "image", 2),
        ("sex", {"class_label": {"names": {str(at): name for at, name in enumerate(names)}}}, 0),
        ("sex", {"class_label": {"names": names[::-1]}}, 2),
    ):
        features = json.dumps([{"name": column, "dtype": kind}])
        written(OUT / "README.md", card(f"dataset_info: {{features: {features}}}"))
        check(OUT, code=code)


def test_two_columns_of_file_names_are_not_compared(check):
    written(FACES / "labels.csv", b"File Name,file_name,person\nimages/00000000.png,images/00000003.png,0\n")
    assert all("labels.csv" in text for text in check(FACES))


@pytest.mark.parametrize("writer", [pa.ipc.new_stream, pa.ipc.new_file])
def test_compressed_arrow_is_read_unless_it_declares_too_much(check, monkeypatch, writer):
    def write(table):
        with writer("a.arrow", table.schema, options=pa.ipc.IpcWriteOptions(compression="zstd")) as file:
            file.write_table(table)
        return Path("a.arrow")

    assert "Complete:" in check(write(pa.Table.from_pylist(rows_of(samples(FACES)))))[0]
    monkeypatch.setattr("facechain.media.dataset.columnar_files.MAX_NESTED_BYTES", 2**20)
    for column in (pa.array([bytes(2**21)]), pa.array([bytes(2**21)]).dictionary_encode()):
        assert "more than 1,048,576 bytes" in check(write(pa.table({"image": column})), "--json", code=3)[0]


def test_several_batch_ids_are_each_audited_as_a_batch(check, network, capsys):
    found = output(capsys, "audit", *network.batches, "--out", "a.csv", "--no-regenerate", *check.trust)
    assert ([batch["id"] for batch in found["batches"]], found["audited"]) == (list(network.batches), 6)


@pytest.mark.parametrize("form", ["zip", "Parquet"])
def test_proof_is_saved_from_any_form(check, capsys, form):
    path = str(FORMS[form](FACES, OUT))
    assert (
        run(["audit", path, "--proof", "saved", *check.trust])
        == run(["verify", path, "saved", *check.trust])
        == 0
    )


def test_other_formats_and_paths_in_a_shard_or_table_do_not_pass(check):
    items = samples(FACES)
    check(written(OUT / "a.tar", tarred(shard_of(items) | {"a.ppm": photo_as("ppm")})), code=2)
    check(
        written(OUT / "a.parquet", as_parquet([row | {"mask": photo_as("ppm")} for row in rows_of(items)])),
        code=2,
    )
    rows = rows_of(items)
    rows[1]["image"] = {"bytes": None, "path": "/somewhere/a.png"}
    assert all(
        "Not checked: b.parquet." in text for text in check(written(OUT / "b.parquet", as_parquet(rows)))
    )


def test_tar_archives_that_were_joined_are_read_and_damaged_ones_refused(check):
    items = samples(FACES)
    first, second = tarred(shard_of(items[:2])), tarred(shard_of(items[2:]))
    assert "Complete:" in check(written(OUT / "a.tar", first + second))[0]
    long_name = tarfile.TarInfo("a")
    long_name.type, long_name.size = tarfile.GNUTYPE_LONGNAME, 2**50
    endless = first + long_name.tobuf(tarfile.GNU_FORMAT) + bytes(2_048)
    for data in (first + photograph("JPEG"), first[:2_000], gzip.compress(first)[:-100], endless):
        check(written(OUT / "b.tar", data), code=3)


def test_limits_hold_for_tar_and_parquet(check, monkeypatch):
    nested = tarred({"a.png": photograph()})
    for _ in range(4):
        nested = tarred({"a.tar": nested})
    assert "nested in more than 3 archives" in check(written(OUT / "deep.tar", nested), code=3)[0]
    for limit in ("INNER_BYTES", "CONTENT_BYTES"):
        monkeypatch.setattr(f"facechain.system.files.zip_bomb_limits.{limit}", 2**16)
    assert "safety limit" in check(written(OUT / "a.tgz", tarred({"a.png": bytes(2**22)}, "w:gz")), code=3)[0]
    repeated = as_parquet([{"image": {"bytes": bytes(2**16), "path": "a.bin"}}] * 400)
    assert "safety limit" in " ".join(check(written(OUT / "a.parquet", repeated), "--json", code=3))


def test_missing_pyarrow_is_named(check, monkeypatch):
    path = FORMS["Parquet"](FACES, OUT)
    shutil.copy(path, FACES)
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    assert all("'parquet' extra" in text for text in check(path, code=5))
    assert all("Not checked: a.parquet." in text for text in check(FACES))


def test_labels_of_a_later_registration_do_not_count_if_its_seed_gives_another_image(check, network):
    options = PortraitOptions.parse(["age=70+"], per_person=2)
    register(network.node, Path("false"), 2, first=4, options=options.details())
    items = [
        (name, data, requested_columns(RECIPE.seed, index, options))
        for index, (name, data, _) in enumerate(samples(Path("others")), 4)
    ]
    check(written(OUT / "a.parquet", as_parquet(rows_of(items))), all_proofs=True, code=2)


def test_authors_own_labels_are_compared_where_their_hashes_are_at_hand(
    image_node, tmp_path, monkeypatch, capsys
):
    monkeypatch.chdir(tmp_path)
    written(
        images(Path("theirs")) / "labels.csv",
        b"file,height\n00000000.png,170\n00000001.png,1.5\n00000002.png,\n",
    )
    options = ("--images", "theirs", "--model", "other", "--cluster-by", "pixels", "--clusters", "1")
    assert run(["produce", *options, "--out", "batch", "--key", "sam", "--wait", "1"]) == 0
    capsys.readouterr()

    def labels(code=0):
        (found,) = output(capsys, "audit", "out", "--out", "a.csv", code=code)["data_sets"]
        return found["labels"]

    FORMS["renamed, with CSV"](Path("batch"), OUT)
    assert (labels()["checked"], sorted(labels()["not_checked"])) == (["cluster"], ["height", "source"])
    shutil.copy("batch/label-hashes.json", OUT)
    assert labels()["not_checked"] == []
    (OUT / "labels.csv").write_bytes((OUT / "labels.csv").read_bytes().replace(b"170", b"171"))
    assert "is not the registered one" in labels(code=2)["problems"][0]


SAVE = """
import datasets
faces = datasets.load_dataset("faces", split="train").class_encode_column("sex")
faces.train_test_split(0.5, seed=1).save_to_disk("saved")
datasets.load_from_disk("saved")["test"].to_parquet("test.parquet")
"""


def test_files_that_datasets_writes_are_proven(check, tmp_path):
    offline = {"HF_HOME": str(tmp_path / "cache"), "HF_HUB_OFFLINE": "1", "USE_TORCH": "0"}
    subprocess.run([sys.executable, "-c", SAVE], env=os.environ | offline, check=True, capture_output=True)
    for path, state in (("saved", "Complete:"), ("test.parquet", "Incomplete: 2 of the 4")):
        for text in check(path):
            assert ("Proven:" in text, state in text, "not checked" in text.lower()) == (True, True, False), (
                text
            )


def test_archive_beyond_the_limits_does_not_turn_off_the_label_check(check, monkeypatch):
    monkeypatch.setattr("facechain.system.files.zip_bomb_limits.INNER_BYTES", 2**16)
    masks = tarred({"masks.npy": bytes(2**22)}, "w:gz")
    for folder, code in ((OUT, 0), (Path("changed"), 2)):
        written(FORMS["renamed, with CSV"](FACES, folder) / "masks.tar.gz", masks)
        assert "Not checked: masks.tar.gz." in check(folder, code=code, offline_code=3)[0]
        edit_rows(lambda row: row | {"sex": "other"})(FACES)
    (OUT / "labels.csv").unlink()
    assert "left out: masks.tar.gz" in check(OUT, offline_code=3)[0]


POINTER = b"version https://git-lfs.github.com/spec/v1\noid sha256:" + b"a" * 64 + b"\nsize 150000\n"


@pytest.mark.parametrize(
    "table,code",
    [
        ("yaw,age\n{},-2.5,23.4", 0),
        ("sex,smile\n{},F,0.93", 0),
        ("sex,glasses\n{},,unknown", 0),
        ("person\n{},0.0", 0),
        ("person\n{},7", 2),
        ("age\n{},{other_age}", 2),
        ("smile\n{},{other_smile}", 2),
        ("smile\n{},{other_smile:d}", 2),
        ("smile\n{},{other_smile:.1f}", 0),
    ],
)
def test_extra_table_fails_only_if_it_contradicts_a_registered_label(check, table, code):
    first = next(read_metadata(FACES))
    others = {"other_age": "0-2" if first["age"] != "0-2" else "70+", "other_smile": first["smile"] == "no"}
    written(FACES / "mine.csv", f"file,{table.format(first['file_name'], **others)}\n".encode())
    for text in check(FACES, code=code):
        assert code or table.startswith("person") or " in mine.csv" in text


def test_copy_of_the_table_may_have_an_angle_in_yaw(check):
    row = next(read_metadata(FACES)) | {"yaw": -12.5}
    written(FACES / "mine.csv", f"{','.join(row)}\n{','.join(map(str, row.values()))}\n".encode())
    assert all("yaw in mine.csv" in text for text in check(FACES))


@pytest.mark.parametrize("label", [{"age": 25}, {"smile": "smiling"}])
def test_shard_with_a_label_of_another_kind_fails(check, label):
    rows = [row | label for row in rows_of(samples(FACES))]
    check(written(OUT / "a.parquet", as_parquet(rows)), code=2)


def test_labels_are_compared_by_value(check):
    rows = [
        row | {"smile": row["smile"] == "yes", "person": float(row["person"])}
        for row in rows_of(samples(FACES))
    ]
    check(written(OUT / "a.parquet", as_parquet(rows)))
    check(written(OUT / "a.parquet", as_parquet([row | {"smile": not row["smile"]} for row in rows])), code=2)


def test_malformed_row_does_not_hide_a_changed_label(check):
    shutil.copytree(FACES / "images", OUT / "images")
    edit_rows(lambda row: row | {"person": 9})(FACES)
    written(OUT / "metadata.jsonl", b"{\n" + (FACES / "metadata.jsonl").read_bytes())
    check(OUT, code=2)


def test_plain_folder_may_have_any_paths_in_its_table_and_another_programs_batch_file(check):
    shutil.copytree(FACES / "images", OUT)
    written(OUT / "batch.json", b'// by another program\n{"seed": 2}\n')
    names = sorted(OUT.glob("*.png"))
    write_metadata(
        OUT, [{"file_name": str(name.absolute()), "original_file_name": "a.png"} for name in names]
    )
    assert not any("Not checked: metadata.jsonl" in text for text in check(OUT))
    write_metadata(OUT, [{"file_name": f"/moved/{name.name}"} for name in names])
    assert "metadata.jsonl" in check(OUT, offline_code=2)[0].partition("Not checked:")[2]


def test_shards_with_other_class_names_fail(check):
    rows = rows_of(samples(FACES))
    OUT.mkdir()
    for is_reversed, code in ((False, 0), (True, 2)):
        for number, names in enumerate((["no", "yes"], sorted(["no", "yes"], reverse=is_reversed))):
            table = pa.Table.from_pylist(
                [row | {"smile": names.index(row["smile"])} for row in rows[number::2]]
            )
            schema = {"huggingface": json.dumps({"info": {"features": {"smile": {"names": names}}}})}
            parquet.write_table(table.replace_schema_metadata(schema), OUT / f"{number}.parquet")
        assert all(
            ("different class names for smile" in text) is is_reversed for text in check(OUT, code=code)
        )


@pytest.mark.parametrize(
    "name,make,code,cause",
    [
        ("data/train-00000-of-00001.parquet", lambda _: POINTER, 2, "git lfs pull"),
        ("data/train-00000-of-00001.parquet", lambda data: data[:5_000], 2, "truncated"),
        ("data/train-00000-of-00001.parquet", lambda _: b"", 2, "download or copy it again"),
        ("more.zip", lambda _: POINTER, 2, "git lfs pull"),
        ("more.tar", lambda _: POINTER, 2, "git lfs pull"),
        ("more.tar", lambda _: tarred({"a.png": photograph()})[:2_000], 2, "again"),
        ("a.png", lambda _: POINTER, 2, "git lfs pull"),
        ("more.tar.xz", lambda _: tarred({"a.txt": b""}, "w:xz"), 0, "unpack it"),
        ("a.jpg", lambda _: photograph("JPEG"), 2, "lossy"),
        ("preview.png", lambda _: photograph(), 2, "previews or charts"),
    ],
)
def test_answer_names_the_file_its_cause_and_the_next_step(check, name, make, code, cause):
    shard = FORMS["Hub repository"](FACES, OUT) / "data/train-00000-of-00001.parquet"
    written(OUT / name, make(shard.read_bytes()))
    for text in check(OUT, code=code):
        assert cause in text.partition(f" {name}:")[2]
        assert "card leads" not in text
        assert "card points" not in text


@pytest.mark.parametrize("data,cause", [(POINTER, "Git LFS"), (tarred({"a": b""}, "w:bz2"), "unpack it")])
def test_unreadable_single_file_is_reported_with_the_cause(check, data, cause):
    assert all(cause in text for text in check(written(OUT / "faces.bin", data), code=3))


@pytest.mark.parametrize("kind", ["numbers", "one text", "repeated text", "repeated rows"])
def test_tiny_parquet_file_is_refused_before_it_fills_the_memory(check, monkeypatch, kind):
    monkeypatch.setattr("facechain.media.dataset.columnar_files.UNPACKED_BYTES", 2**16)
    text = pa.DictionaryArray.from_arrays([0] * 500, ["a" * 2**14])
    column = {
        "numbers": pa.array([[0] * 2**17]),
        "one text": pa.array(["a" * 2**23]),
        "repeated text": pa.ListArray.from_arrays([0, 500], text),
        "repeated rows": text,
    }[kind]
    table = pa.table({"image": [b"a"] * len(column), "more": column})
    parquet.write_table(table, "a.parquet", compression="zstd", store_schema=False)
    assert all("safety limit" in text for text in check(Path("a.parquet"), code=3))


def test_saved_result_of_a_good_image_stays_when_the_image_is_moved_away(check, capsys):
    shutil.copytree(FACES / "images", OUT)
    written(OUT / "00000000.json", b'{"prompt": "a face"}')
    for _ in range(2):
        found = output(capsys, "audit", "out", "--out", "a.jsonl", "--no-regenerate", *check.trust)
        assert found["results"] == {"verified": 4}
        (OUT / "00000001.png").unlink(missing_ok=True)
