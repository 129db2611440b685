"""The memory of images: where it is kept, what it recognises, and when it stops a command."""

import os
import random
import shutil
import sqlite3
import stat
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import numpy as np
import pytest
from PIL import Image, ImageDraw

from facechain.media.files.generator_verdict import GeneratorVerdict
from facechain.media.privacy import facts, known_images
from facechain.media.privacy.facts import FACTS_TABLE, Fact, copy_rows, rows_of, unfiltered_rows
from facechain.media.privacy.image_hashes import ImageHashes, hashes_of
from facechain.media.privacy.known_images import KnownImages, NotRecordedError
from facechain.system.data_dir import default_data_dir
from facechain.system.files.database import DatabaseError
from support.known_images import face, known, remember, saved_as, unmounted
from support.photographs import file_of

FILE = "known-images.sqlite"
UNFILTERED = GeneratorVerdict(unfiltered_data=("ab",))


@pytest.fixture(autouse=True)
def default(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))
    return default_data_dir()


@pytest.fixture
def lab(tmp_path):
    return tmp_path / "lab"


def stored(folder, table="facts"):
    with closing(sqlite3.connect(folder / FILE)) as database:
        return database.execute(f"SELECT * FROM {table}").fetchall()


def flipped(fingerprint, bits):
    return (int.from_bytes(fingerprint) ^ sum(1 << bit for bit in bits)).to_bytes(32)


def write_former_index(folder, rows):
    """Write `image-index.sqlite` as release 0.17.0 did."""
    folder.mkdir(parents=True, exist_ok=True)
    with closing(sqlite3.connect(folder / "image-index.sqlite")) as database, database:
        database.executescript(f"{FACTS_TABLE} PRAGMA user_version = 1;")
        facts.insert(database, rows)


@pytest.mark.parametrize("writer", ["lab", "variable", "default"])
@pytest.mark.parametrize("reader", ["other", "variable", "default"])
def test_a_real_face_is_known_whichever_directory_each_command_uses(tmp_path, monkeypatch, writer, reader):
    def use(name):
        monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / name) if name == "variable" else "")
        return None if name in {"variable", "default"} else tmp_path / name

    remember(face(1), data_dir=use(writer))
    shutil.rmtree(tmp_path / writer, ignore_errors=True)
    assert known(face(1), use(reader)).is_real
    assert known(saved_as(face(1)), use(reader)).is_real
    assert not known(face(2), use(reader)).is_real


def test_a_data_directory_knows_its_faces_for_another_user(lab, default):
    remember(face(1), data_dir=lab)
    assert {stat.S_IMODE(file.stat().st_mode) for file in (*lab.iterdir(), *default.iterdir())} == {0o600}
    shutil.rmtree(default)
    assert known(saved_as(face(1)), lab).is_real


def test_generated_images_stay_in_the_data_directory(lab, default):
    keys = [os.urandom(32) for _ in range(3)]
    KnownImages(lab).add(rows_of(Fact.GENERATED, keys), rows_of(Fact.FILTERED, keys))
    assert not default.exists()
    KnownImages(lab).add(rows_of(Fact.GENERATED, keys), unfiltered_rows(keys[:1], UNFILTERED))
    assert stored(default) == [(keys[0][:16], Fact.UNFILTERED, b"ab")]


def test_another_directory_knows_the_copies_of_an_unfiltered_face_and_that_it_has_passed(lab):
    original, copy = os.urandom(32), os.urandom(32)
    KnownImages(lab).add(unfiltered_rows([original], UNFILTERED))
    KnownImages(lab).add(copy_rows([(original, copy)]))
    assert KnownImages().look_up([([copy], b"")])[0].unfiltered_data == {"ab"}
    KnownImages(lab).add(rows_of(Fact.FILTERED, [original]))
    assert not KnownImages().look_up([([copy], b"")])[0].unfiltered_data


@pytest.mark.parametrize("is_trained", [True, False])
def test_an_unreliable_comparison_is_remembered_if_the_generator_learned_real_faces(lab, is_trained):
    memory, key = KnownImages(lab), os.urandom(32)
    memory.add(unfiltered_rows([key], GeneratorVerdict(is_unreliable=True, model_reveals_faces=is_trained)))
    assert bool(memory.look_up([([key], b"")])) == is_trained


def test_writers_lose_none_of_each_others_rows(lab):
    keys = [[os.urandom(32) for _ in range(50)] for _ in range(8)]
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda some: KnownImages(lab).add(rows_of(Fact.REAL, some)), keys))
    assert len(KnownImages(lab).find((key for some in keys for key in some), Fact.REAL)) == 400


@pytest.mark.parametrize("form, scale", [("JPEG", 1), ("WEBP", 1), ("PNG", 2), ("PNG", 0.75), ("JPEG", 1.5)])
def test_a_real_face_that_was_saved_again_is_real(form, scale):
    remember(face(1))
    assert known(saved_as(face(1), form, scale)).is_real
    assert not known(saved_as(face(2), form, scale)).is_real


def test_every_hash_within_15_bits_is_found_and_none_beyond():
    draw, memory = random.Random(1), KnownImages()
    hashes = [draw.randbytes(32) for _ in range(300)]
    for some in (hashes[:200], hashes[100:]):
        memory.add((each, Fact.FINGERPRINT, each) for each in some)
    changes = [draw.sample(range(256), 15 + at % 2) for at in range(268)]
    changes += [range(16 * (at // 2), 16 * (at // 2) + 15 + at % 2) for at in range(32)]
    found = memory.look_up(((), flipped(each, bits)) for each, bits in zip(hashes, changes, strict=True))
    assert sorted(found) == list(range(0, 300, 2))
    # One bit of each piece but the last.
    assert memory.look_up([((), flipped(hashes[0], range(15)))])[0].is_real


@pytest.mark.parametrize("fact", [Fact.GENERATED, Fact.ANONYMIZED])
def test_only_the_exact_image_is_exempt(fact):
    near = saved_as(face(1), "PNG", 2)
    remember(face(1))
    KnownImages().add(rows_of(fact, hashes_of(near)))
    assert not known(near).is_real
    assert known(saved_as(face(1))).is_real


def nearly_blank(kind, level):
    image = Image.new("L", (96, 96), level)
    if kind == "spot":
        ImageDraw.Draw(image).ellipse((20, 30, 30, 40), fill=0)
    elif kind == "frame":
        ImageDraw.Draw(image).rectangle((2, 2, 93, 93), outline=level - 60)
    elif kind != "flat":
        x, y = np.mgrid[-1:1:96j, -1:1:96j]
        shade = {
            "gradient": 20 * (x + y),
            "vignette": 3 * np.exp(-x * x - y * y),
            "noise": np.sin(999 * x * y),
        }
        image = Image.fromarray((level + shade[kind]).astype(np.uint8))
    return file_of(image)


@pytest.mark.parametrize("kind", ["flat", "spot", "frame", "gradient", "vignette", "noise"])
def test_a_nearly_blank_image_is_recognised_only_exactly(kind):
    remember(nearly_blank(kind, 200))
    assert known(nearly_blank(kind, 200)).is_real
    assert not known(nearly_blank(kind, 100)).is_real


def test_forgetting_clears_only_the_named_images_and_their_marked_copies(lab, default):
    remember(face(2), data_dir=lab)
    before = stored(default), stored(default, "pieces")
    remember(face(1), marked := saved_as(face(1)), data_dir=lab)
    assert KnownImages(lab).forget(
        [ImageHashes.of_file(face(3)), *map(ImageHashes.of_file, (face(1), marked))]
    ) == {1, 2}
    assert (stored(default), stored(default, "pieces")) == before
    remember(face(1), marked, data_dir=lab)
    KnownImages(lab).add(copy_rows([(hashes_of(face(1))[0], hashes_of(marked)[0])]))
    KnownImages(lab).forget([ImageHashes.of_file(face(1))])
    assert not known(saved_as(marked, "PNG"), lab).is_real
    assert not known(face(1), lab).is_real
    assert known(saved_as(face(2)), lab).is_real


def test_a_list_is_added_once_to_each_file_and_again_after_forgetting(lab, default):
    calls = []

    def add():
        KnownImages(lab).add_once(
            bytes(32), lambda: calls.append(1) or ImageHashes.of_file(face(1)).real_rows()
        )

    add()
    add()
    assert len(calls) == 1
    shutil.rmtree(default)
    add()
    assert known(face(1)).is_real
    KnownImages(lab).forget([ImageHashes.of_file(face(1))])
    add()
    assert known(face(1)).is_real


@pytest.mark.parametrize("away", ["lab", "default"])
def test_one_writable_directory_is_enough(lab, default, caplog, away):
    unmounted(folder := lab if away == "lab" else default)
    KnownImages(lab).check_writable()
    remember(face(1), data_dir=lab)
    assert f"could not be recorded in {folder}" in caplog.text
    folder.unlink()
    assert known(face(1), lab).is_real


def test_only_real_and_unfiltered_faces_need_a_writable_directory(lab, default):
    memory, keys = KnownImages(unmounted(lab)), [bytes(32)]
    unmounted(default)
    assert not memory.add(rows_of(Fact.GENERATED, keys))
    assert memory.look_up([(keys, bytes(32))]) == {}
    for rows in (rows_of(Fact.REAL, keys), unfiltered_rows(keys, UNFILTERED)):
        with pytest.raises(NotRecordedError, match=f"{lab}: it is a file, or a link whose target is missing"):
            memory.add(rows)
    with pytest.raises(NotRecordedError, match=str(default)):
        memory.check_writable()


@pytest.mark.parametrize("name", [FILE, "image-index.sqlite"])
def test_a_damaged_file_is_never_rebuilt_or_passed_over(lab, default, name):
    default.mkdir(parents=True)
    (default / name).write_bytes(b"damaged" * 1000)
    remember(face(1), data_dir=lab)
    with pytest.raises(DatabaseError, match=f"mv {default / name} "):
        known(face(2), lab)
    assert (default / name).read_bytes() == b"damaged" * 1000


def test_the_index_of_0_17_is_imported_without_the_outbox_s_cache(lab, default, monkeypatch):
    monkeypatch.setattr(known_images, "ROWS_AT_ONCE", 2)
    generated = [(bytes([number]) * 16, Fact.GENERATED, b"") for number in range(5)]
    real = sorted((key[:16], Fact.REAL, b"") for key in hashes_of(face(1)))
    write_former_index(lab, [*real, *generated, (bytes(16), 9, b""), (bytes(16), 13, b"batch")])
    assert known(face(1), lab).is_real
    assert not (lab / "image-index.sqlite").exists()
    assert stored(lab) == sorted(real + generated)
    assert stored(default) == real


def test_the_index_of_0_17_is_read_where_it_cannot_be_imported(lab):
    write_former_index(lab, rows_of(Fact.REAL, hashes_of(face(1))))
    unmounted(lab / FILE)
    assert known(face(1), lab).is_real
    assert (lab / "image-index.sqlite").exists()


def test_looking_up_many_images_takes_the_memory_of_one_slice(monkeypatch):
    monkeypatch.setattr(known_images, "KEYS_AT_ONCE", 200)
    remember(face(1))

    def peak_bytes(count):
        tracemalloc.start()
        try:
            assert not KnownImages().look_up(([os.urandom(32)], os.urandom(32)) for _ in range(count))
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak_bytes(400) * 2 > peak_bytes(4000)
