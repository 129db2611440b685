"""What `produce --images` refuses, and which pixels, people, labels and terms it takes from a folder."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.consensus.audit.model_terms import CELEBA_TERMS
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import DatasetError
from facechain.gan.base.provenance_records import make_record, write_stages
from facechain.gan.producing.existing_images.image_folder import FolderReader, open_image_folder
from facechain.media.anonymization.anonymization_json import FORMAT
from facechain.media.dataset.registration_file import FolderRegistration, write_registration
from facechain.media.marks.manifest_builder import Origin
from facechain.media.marks.source_type_reader import SOURCES
from facechain.media.marks.source_type_writer import with_source
from support.marking import marker, picture

FACES = Path("faces")
NOISE = np.random.default_rng(0).integers(0, 200, (16, 16, 3), np.uint8)
CSV = "file_name,person,age,score,code\na.png,Zoë,30,0.5,007\nb.png,Bob,,1,12\n"
LABELS = {"person": ["Zoë", "Bob"], "age": [30, None], "score": [0.5, 1.0], "code": ["007", "12"]}
JSONL = (
    '{"file_name": "a.png", "person": "Zoë", "age": 30, "score": 0.5, "code": "007"}\n'
    '{"file_name": "./b.png", "person": "Bob", "age": NaN, "score": 1, "code": 12}\n'
)


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    FACES.mkdir()


def save(*names, root=FACES):
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(NOISE).save(root / name)


def zipped():
    return Path(shutil.make_archive("packed", "zip", FACES))


def pixels(path=FACES):
    return next(FolderReader(open_image_folder(path), micro_batch=64).render_micro_batches([0]))


def table(path=FACES, *, is_private=False, **options):
    folder = open_image_folder(path, **options)
    columns = folder.labels.table(folder.names, is_private=is_private)
    assert columns.pop("source", None) == (None if is_private else folder.names)
    return columns


def test_the_output_of_anonymize_is_refused_however_it_is_reached():
    save("results/day/a.png")
    record = FACES / "results/anonymization.json"
    record.write_text(json.dumps({"format": FORMAT}))
    Path("links").mkdir()
    Path("links/a.png").symlink_to("../faces/results/day/a.png")
    for path in (FACES, record.parent, record.parent / "day", zipped(), Path("links")):
        with pytest.raises(DatasetError, match="has anonymised photographs"):
            open_image_folder(path)
    record.write_text('{"format": "of another program"}')
    assert len(pixels()) == 1


@pytest.mark.parametrize("is_covered", [False, True])
def test_a_marked_anonymised_photograph_is_refused_without_its_record(is_covered):
    with marker() as mark:
        (FACES / "a.png").write_bytes(mark(picture()))
    assert len(pixels()) == 1
    with marker(origin=Origin(has_replaced_faces=True, has_covered_faces=is_covered)) as mark:
        (FACES / "b.png").write_bytes(mark(picture()))
    with pytest.raises(DatasetError, match=r"b\.png is marked as an anonymised photograph"):
        pixels()


@pytest.mark.parametrize(
    "term, words",
    [
        ("digitalCapture", "with a camera"),
        ("compositeWithTrainedAlgorithmicMedia", "only partly"),
        ("humanEdits", "different way"),
    ],
)
def test_an_image_that_states_another_origin_is_refused(term, words):
    (FACES / "a.jpg").write_bytes(with_source(picture("JPEG"), SOURCES + term).data)
    with pytest.raises(DatasetError, match=words):
        pixels()


def test_a_stray_link_out_of_the_folder_is_named_but_a_folder_of_links_is_not(caplog):
    save("holiday.png", root=Path())
    (FACES / "link.png").symlink_to("../holiday.png")
    assert (len(pixels()), caplog.text) == (1, "")
    save("a.png")
    assert len(pixels()) == 2
    assert f"link.png -> {Path('holiday.png').resolve()}" in caplog.text


@pytest.mark.parametrize(
    "mode, suffix", [("RGBA", "png"), ("LA", "png"), ("P", "png"), ("RGBA", "webp"), ("RGBA", "tiff")]
)
def test_transparent_pixels_become_white(caplog, mode, suffix):
    alpha = np.full((16, 16), 255, np.uint8)
    alpha[:, :8] = 0
    Image.fromarray(np.dstack([NOISE, alpha])).convert(mode).save(
        FACES / f"a.{suffix}", lossless=True, exact=True
    )
    (image,) = pixels()
    assert image[:, :8].min() == 255
    assert image[:, 8:].max() < 210
    assert f"white, starting with a.{suffix}" in caplog.text


def test_a_colour_key_of_16_bits_counts_and_an_opaque_alpha_channel_does_not(caplog):
    Image.fromarray(NOISE).convert("RGBA").save(FACES / "a.png")
    assert np.array_equal(pixels()[0], NOISE)
    assert not caplog.text
    Image.fromarray(np.array([[0x1234, 0x8000]], np.uint16)).save(FACES / "a.png", transparency=0x1234)
    assert pixels()[0, 0, :, 0].tolist() == [255, 128]


@pytest.mark.parametrize(
    "name, content",
    [
        ("metadata.csv", CSV.encode()),
        (
            "Labels.CSV",
            f"Our faces,,\n\n{CSV},,\n".replace(",", ";").replace("0.5", "0,5").encode("utf-8-sig"),
        ),
        ("labels.txt", CSV.replace(",", "\t").replace("\n", "\r\n").encode("utf-16")),
        (
            "labels.csv",
            ",File,Identity,Age,Score,Code\n0,C:\\x\\A.PNG,Zoë,30,0.5,007\n1,b,Bob,NA,1,12".encode(),
        ),
        ("labels.csv", CSV.replace("\n", ",7\n").replace(",7\n", ",\n", 1).encode()),
        ("notes/labels.csv", (CSV + CSV).encode()),
        ("metadata.jsonl", JSONL.encode()),
        ("metadata.jsonl", JSONL.replace("\n", "\r\n\r\n").encode("utf-16")),
    ],
    ids=["plain", "semicolons", "tabs", "pandas", "empty heading", "joined", "json", "json from windows"],
)
def test_tables_give_the_same_labels_however_they_were_saved(name, content):
    save("a.png", "b.png")
    (FACES / name).parent.mkdir(exist_ok=True)
    (FACES / name).write_bytes(content)
    assert json.dumps(table()) == json.dumps(table(zipped())) == json.dumps(LABELS)


@pytest.mark.parametrize(
    "name, content, words",
    [
        ("labels.csv", CSV.encode("cp1252"), "line 2 cannot be read as UTF-8"),
        ("labels.csv", b"file,person\na.png,Lee, Ann\n", "line 2 has more cells"),
        ("labels.csv", b"file,age,Age\na.png,1,2\n", "two columns named 'age'"),
        ("metadata.jsonl", b"\n[1]", "line 2 is not a JSON object"),
        pytest.param(
            "metadata.jsonl",
            json.dumps(dict.fromkeys(["file", *range(257)], "a.png")).encode(),
            "the limit is 256",
            id="wide",
        ),
    ],
)
def test_a_malformed_table_is_left_out_with_a_warning(name, content, words):
    save("a.png")
    (FACES / name).write_bytes(content)
    (FACES / "metadata.csv").write_text("file,smile\na.png,1")
    assert table() == {"smile": [1]}
    warning = open_image_folder(FACES).statistics.remarks[0]
    assert all(part in warning for part in ("warning:", name, words))


def test_a_table_labels_only_its_own_folder_and_what_does_not_fit_is_reported():
    save("train/0.png", "train/1.png", "val/0.png")
    (FACES / "train/metadata.csv").write_text("file,age\n0.png,1\n0.png,2\ngone.png,3")
    (FACES / "labels.csv").write_text("file,smile\n0.png,TRUE\n1.png,FALSE")
    (FACES / "labels.xlsx").touch()
    assert table() == {"age": [2, None, None], "smile": [None, False, None]}
    assert open_image_folder(FACES).statistics.remarks[:5] == [
        "tables ignored because they are not named like labels.csv or metadata.jsonl: 1, starting with labels.xlsx",
        "rows that match several images: 1, starting with labels.csv line 2",
        "labels that override an earlier label for the same image: 1, starting with 'age' in train/metadata.csv line 3",
        "rows that match no image: 1, starting with train/metadata.csv line 4",
        "images not listed in any table: 1, starting with val/0.png",
    ]


@pytest.mark.parametrize(
    "folders, are_people",
    [
        (["Ann", "Bob"], True),
        (["id_0", "id_1"], True),
        (["female", "male"], False),
        (["2026-01-05", "2026-01-09"], False),
    ],
)
def test_folders_are_people_unless_their_names_or_the_user_say_otherwise(folders, are_people):
    save(*(f"{folder}/{number}.png" for number, folder in enumerate(folders)))
    assert table() == ({"person": folders} if are_people else {})
    assert table(folders_are_people=True) == {"person": folders}
    assert table(folders_are_people=False) == {}


def test_a_private_table_numbers_the_people_and_omits_what_may_name_them():
    save("a.png", "b.png", "c.png", "d.png")
    (FACES / "labels.csv").write_text(
        "file,person,is_profile,cluster,Full Name,noise_seed,title,mask_file_name\n"
        "a.png,Zoë Lee,1,5,x,1,portrait of ZOË,m.png\nb.png,Bob,0\nc.png,zoë  lee,0\nd.png,unknown,1"
    )
    assert table(is_private=True) == {
        "person": [0, 1, 0, None],
        "is_profile": [1, 0, 0, 1],
        "source_cluster": [5, None, None, None],
    }
    public = table()
    assert public["person"] == ["Zoë Lee", "Bob", "Zoë Lee", None]
    assert list(public)[3:] == ["full name", "noise_seed", "title", "mask_file"]


def test_the_terms_of_every_part_are_kept_with_the_restriction_first():
    save("a/0.png", "b/images/0.png")
    write_stages(
        FACES / "a", [make_record(StageType.TRAINING, "m", {"terms": "CC0"}, source=None, artifact=bytes(32))]
    )
    ids = dict.fromkeys(("network_id", "author", "batch"), bytes(32))
    write_registration(
        FACES / "b", FolderRegistration(**ids, network_name="n", parts=(bytes(32),), terms=CELEBA_TERMS)
    )
    for path in (FACES, zipped()):
        assert open_image_folder(path).terms == f"{CELEBA_TERMS}; other images: CC0"
    assert open_image_folder(FACES / "b/images").terms == CELEBA_TERMS


@pytest.mark.parametrize("name", ["0.png", "images/0.png"])
def test_a_selection_of_links_keeps_the_terms_of_its_images(name):
    save(name, root=Path("made"))
    write_stages(Path("made"), [make_record(StageType.TRAINING, "m", {"terms": CELEBA_TERMS}, source=None)])
    (FACES / "best.png").symlink_to(f"../made/{name}")
    assert open_image_folder(FACES).terms == CELEBA_TERMS


def test_accented_names_are_read_under_an_ascii_locale():
    save("Dvořák/á.png")
    (FACES / "Dvořák/labels.csv").write_bytes("file,age\ná.png,30\n".encode())
    (FACES / "Dvořák/poznámky.txt").write_text("notes")
    code = (
        "import pathlib; from facechain.gan.producing.existing_images.image_folder import open_image_folder; "
        "print(ascii(open_image_folder(pathlib.Path('faces')).names))"
    )
    plain = os.environ | {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    printed = subprocess.check_output([sys.executable, "-c", code], env=plain, text=True)
    assert printed.strip() == ascii(("Dvořák/á.png",))
