import io
import json
import shutil
import struct
import zipfile
import zlib
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.client.batch import decode_and_hash as examining_module
from facechain.client.batch import parallel_hashing as images_module
from facechain.client.batch.batch_reader import BatchFolder, read_batch, read_image_files
from facechain.client.batch.batch_rejection import BatchRejected
from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.image_records import NO_CLUSTER
from facechain.gan.base.provenance_records import write_stages
from facechain.gan.producing.folder import BatchFacts
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.files import nested_archives
from support.batch_folders import encode_images, write_batch_folder
from support.registry import make_png

SEED = bytes(range(32))


def produce(path: Path, *, count: int = 5, public: bool = True) -> Path:
    """Write a batch folder with the producer's own writer."""
    random = np.random.Generator(np.random.PCG64(7))
    images = random.integers(0, 256, size=(count, 32, 32, 3), dtype=np.uint8)
    stages = (
        StageRecord(label="training", stage_type=StageType.TRAINING, name="a model", inputs=("ab" * 32,)),
        StageRecord(
            label="generation",
            stage_type=StageType.GENERATION,
            name="images",
            inputs=("training",),
            details=(("seed_commitment", "cd" * 32),),
        ),
        StageRecord(
            label="clusters", stage_type=StageType.CLUSTERING, name="k-means", inputs=("generation",)
        ),
    )
    return write_batch_folder(
        path,
        encode_images(range(10, 10 + 2 * count, 2), images),
        labels=[index % 3 for index in range(count)],
        facts=BatchFacts(
            public=public,
            seed=SEED,
            micro_batch=64,
            stages=stages,
            model="training",
            clustering="clusters",
            filter=None,
            store=None,
        ),
        fill=lambda folder: (folder / "notes").mkdir(),
    )


def zipped(path: Path, members: Mapping[str, bytes]) -> Path:
    with zipfile.ZipFile(path, "w") as archive:
        for name, data in members.items():
            archive.writestr(name, data)
    return path


def zip_folder(folder: Path, path: Path, *, prefix: str = "") -> Path:
    members = {
        prefix + item.relative_to(folder).as_posix(): item.read_bytes()
        for item in folder.rglob("*")
        if item.is_file()
    }
    return zipped(path, members)


def test_a_produced_batch_is_read_as_it_was_written(tmp_path: Path) -> None:
    path = produce(tmp_path / "batch")
    seen: list[tuple[int, int]] = []
    batch = read_batch(path, on_progress=lambda done, total: seen.append((done, total)))
    assert [record.generator_index for record in batch.records] == [10, 12, 14, 16, 18]
    assert [record.cluster for record in batch.records] == [0, 1, 2, 0, 1]
    assert b"".join(batch.phashes) == (path / "perceptual.bin").read_bytes()
    assert (batch.width, batch.height, batch.public, batch.seed) == (32, 32, True, SEED)
    assert (batch.model, batch.clustering, batch.filter) == ("training", "clusters", None)
    assert [stage.label for stage in batch.stages] == ["training", "generation", "clusters"]
    assert batch.manifest_hash == sha256((path / "manifest.json").read_bytes())
    assert seen[-1] == (5, 5)
    training = batch.stages[0].payload({})
    assert training.inputs == (bytes.fromhex("ab" * 32),)
    assert batch.stages[1].payload({"training": SEED}).inputs == (SEED,)


@pytest.mark.parametrize("prefix", ["", "a batch/"])
def test_a_zip_of_a_produced_batch_is_the_same_batch(tmp_path: Path, prefix: str) -> None:
    folder = produce(tmp_path / "batch")
    archive = zip_folder(folder, tmp_path / "batch.zip", prefix=prefix)
    left, right = read_batch(folder), read_batch(archive)
    assert left.records == right.records
    assert left.stages == right.stages
    assert list(read_image_files(left)) == list(read_image_files(right))


def test_a_private_batch_keeps_its_commitment(tmp_path: Path) -> None:
    path = produce(tmp_path / "batch", public=False)
    assert not (path / "perceptual.bin").exists()
    batch = read_batch(path)
    assert not batch.public
    assert batch.seed is None
    assert batch.seed_commitment == bytes.fromhex("cd" * 32)


def change_json(path: Path, **changes: object) -> None:
    content = json.loads(path.read_text())
    path.write_text(json.dumps({**content, **changes}))


DAMAGE: Mapping[str, tuple[Callable[[Path], object], str]] = {
    "an image was exchanged": (
        lambda path: (path / "images/00000012.png").write_bytes(make_png(1)),
        "00000012.png has the pixel hash",
    ),
    "an image is gone": (
        lambda path: (path / "images/00000012.png").unlink(),
        "is missing, although the batch has a record for it",
    ),
    "records were cut": (
        lambda path: (path / "records.bin").write_bytes((path / "records.bin").read_bytes()[:-1]),
        "must have 70 for each of the batch's 5 images",
    ),
    "records are gone": (lambda path: (path / "records.bin").unlink(), "records.bin"),
    "the manifest is gone": (
        lambda path: (path / "manifest.json").unlink(),
        "manifest.json is missing",
    ),
    "another manifest": (
        lambda path: (path / "manifest.json").write_bytes(b"{}"),
        "manifest.json does not match the images",
    ),
    "another look": (
        lambda path: (path / "perceptual.bin").write_bytes(bytes(160)),
        "perceptual.bin does not match the images",
    ),
    "looks are gone": (
        lambda path: (path / "perceptual.bin").unlink(),
        "perceptual.bin is missing",
    ),
    "another format": (
        lambda path: change_json(path / "batch.json", format="x"),
        "instead of facechain-batch-1",
    ),
    "no JSON": (lambda path: (path / "batch.json").write_text("{"), "is not valid JSON"),
    "another size": (lambda path: change_json(path / "batch.json", width=33), "the images are 32 x 32"),
    "no number": (lambda path: change_json(path / "batch.json", count="5"), "count must be a whole number"),
    "no flag": (lambda path: change_json(path / "batch.json", public=1), "public must be true or false"),
    "a bad seed": (lambda path: change_json(path / "batch.json", seed="00"), "seed must be 64"),
    "an unknown label": (
        lambda path: change_json(path / "batch.json", model="x"),
        "model must be the label",
    ),
    "stages are no list": (
        lambda path: change_json(path / "batch.json", stages=3),
        "stages must be a list",
    ),
    "a stage is no record": (
        lambda path: change_json(path / "batch.json", stages=[{}]),
        "stage 0: this is not a valid stage",
    ),
}


@pytest.mark.parametrize("name", DAMAGE)
def test_a_damaged_batch_is_refused_by_name(tmp_path: Path, name: str) -> None:
    path = produce(tmp_path / "batch")
    spoil, message = DAMAGE[name]
    spoil(path)
    with pytest.raises(BatchRejected) as raised:
        read_batch(path)
    assert message in raised.value.diagnostics()


def test_stage_records_that_break_a_limit_or_an_order_are_refused(tmp_path: Path) -> None:
    path = produce(tmp_path / "batch")
    stages = json.loads((path / "batch.json").read_text())["stages"]
    for changed, message in (
        ([{**stages[0], "name": "x" * 200}], "stage 0: .*name.*at most 128 bytes"),
        ([{**stages[0], "details": [["notes", "line 1\nline 2"]]}], "stage 0: "),
        ([{**stages[0], "label": ""}], "unique label"),
        ([stages[0], stages[0]], "unique label"),
        ([stages[1]], "is not an earlier stage"),
        ([{**stages[0], "stage_type": "nap"}], "is not a valid stage record"),
        ([{**stages[0], "details": [["b", "1"], ["a", "1"]]}], "sorted keys without repeats"),
    ):
        change_json(path / "batch.json", stages=changed, model=None, clustering=None)
        with pytest.raises(BatchRejected, match=message):
            read_batch(path)


def test_plain_images_nested_and_renamed_are_a_batch(tmp_path: Path) -> None:
    (tmp_path / "a" / "b").mkdir(parents=True)
    (tmp_path / "a" / "b" / "one.png").write_bytes(make_png(1))
    (tmp_path / "a" / "two.png").write_bytes(make_png(2))
    (tmp_path / ".DS_Store").write_bytes(b"litter")
    batch = read_batch(tmp_path)
    assert batch.names == ("a/b/one.png", "a/two.png")
    assert [record.generator_index for record in batch.records] == [0, 1]
    assert {record.cluster for record in batch.records} == {NO_CLUSTER}
    assert (batch.seed, batch.stages, batch.model) == (None, (), None)
    webp = io.BytesIO()
    Image.open(io.BytesIO(make_png(3))).save(webp, format="WEBP", lossless=True)
    (tmp_path / "three.webp").write_bytes(webp.getvalue())
    assert len(read_batch(tmp_path).records) == 3


def test_a_folder_of_the_generate_command_keeps_indices_and_stages(tmp_path: Path) -> None:
    for index in (3, 70):
        (tmp_path / f"{index:08d}.png").write_bytes(make_png(index))
    (tmp_path / "manifest.json").write_text("{}")
    write_stages(tmp_path, [StageRecord(label="t", stage_type=StageType.TRAINING, name="m")])
    batch = read_batch(tmp_path)
    assert [record.generator_index for record in batch.records] == [3, 70]
    assert (batch.model, batch.left_out) == ("t", ())
    packed = read_batch(zip_folder(tmp_path, tmp_path / "a.zip", prefix="faces/"))
    assert (packed.records, packed.stages, packed.left_out) == (batch.records, batch.stages, ())


def wide_png() -> bytes:
    """A PNG that says it is 40,000 pixels wide."""
    chunk = b"IHDR" + struct.pack(">II5B", 40_000, 1, 8, 2, 0, 0, 0)
    return b"\x89PNG\r\n\x1a\n" + struct.pack(">I", 13) + chunk + struct.pack(">I", zlib.crc32(chunk))


def test_images_that_cannot_be_registered_are_all_named_at_once(tmp_path: Path) -> None:
    folder = tmp_path / "folder"
    folder.mkdir()
    for name, data in (
        ("good.png", make_png(1)),
        ("cut.png", make_png(1)[:90]),
        ("wide.png", wide_png()),
        ("text.jpg", b"hello"),
    ):
        (folder / name).write_bytes(data)
    for source in (folder, zip_folder(folder, tmp_path / "a.zip")):
        with pytest.raises(BatchRejected, match=r"3 of 4 images cannot be registered") as raised:
            read_batch(source)
        told = raised.value.diagnostics()
        assert all(f"{source}/{name}" in told for name in ("cut.png", "wide.png", "text.jpg"))
        assert (
            f"{source}/wide.png: the image's size is not supported: it must have 1 to 16384 pixels a side"
            in told
        )
        assert "--skip-damaged" in told
        batch = read_batch(source, skip_damaged=True)
        assert batch.names == ("good.png",)
        assert batch.omitted == tuple(f"{source}/{name}" for name in ("cut.png", "text.jpg", "wide.png"))


def test_one_damaged_image_is_told_with_its_reason(tmp_path: Path) -> None:
    (tmp_path / "cut.png").write_bytes(make_png(1)[:90])
    for skip in (False, True):
        with pytest.raises(BatchRejected, match=r"cut\.png: the image is damaged or incomplete"):
            read_batch(tmp_path, skip_damaged=skip)


def test_a_folder_is_taken_as_people_keep_it(tmp_path: Path) -> None:
    files = {
        "0.png": make_png(1),
        "0.txt": b"a face",
        "README.md": b"faces of 2024",
        "labels.csv": b"file,identity\n",
        "expressions.jsonl": b"{}",
        "Thumbs.db": b"litter",
        "$RECYCLE.BIN/S-1/gone.png": make_png(2),
        "more/without-ending": make_png(3),
    }
    for name, data in files.items():
        path = tmp_path / "folder" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    for source in (tmp_path / "folder", zipped(tmp_path / "a.zip", files)):
        batch = read_batch(source)
        assert batch.names == ("0.png", "more/without-ending")
        assert batch.left_out == ("0.txt", "README.md", "expressions.jsonl", "labels.csv")
        assert batch.junk_files == ("$RECYCLE.BIN", "Thumbs.db")


def test_every_common_format_is_registered_with_its_own_hash(tmp_path: Path) -> None:
    with Image.open(io.BytesIO(make_png(1))) as picture:
        for ending in ("jpg", "webp", "bmp", "tiff", "avif"):
            picture.save(tmp_path / f"a.{ending}")
        picture.convert("RGBA").save(tmp_path / "a.png")
    batch = read_batch(tmp_path)
    assert [name.partition(".")[2] for name in batch.names] == ["avif", "bmp", "jpg", "png", "tiff", "webp"]
    assert [record.file_hash for record in batch.records] == [
        sha256((tmp_path / name).read_bytes()) for name in batch.names
    ]
    assert len({batch.records[index].pixel_hash for index in (1, 3, 4)}) == 1  # BMP, PNG with alpha, TIFF


def test_a_batch_does_not_depend_on_what_is_examined_together(tmp_path: Path, monkeypatch) -> None:
    draw = np.random.default_rng(3)
    for number in range(12):
        side, coding = (8, 9)[number % 2], ("png", "png", "bmp")[number % 3]
        pixels = draw.integers(0, 256, (side, side, 3), dtype=np.uint8)
        Image.fromarray(pixels).save(tmp_path / f"{number}.{coding}")
    (tmp_path / "6.png").write_bytes(b"no picture")
    whole = read_batch(tmp_path, skip_damaged=True)
    assert (len(whole.records), len(whole.damaged)) == (11, 1)
    for module, limit, value in (
        (images_module, "GROUP_IMAGES", 5),
        (examining_module, "GROUP_BYTES", 1),
        (images_module, "DECODERS", 1),
    ):
        monkeypatch.setattr(module, limit, value)
        again = read_batch(tmp_path, skip_damaged=True)
        assert replace(again, damaged=()) == replace(whole, damaged=())
        assert [item.what for item in again.damaged] == [str(tmp_path / "6.png")]


def test_images_of_several_sizes_lie_side_by_side(tmp_path: Path) -> None:
    for number, (name, size) in enumerate((("a.png", 32), ("b.png", 64), ("c.png", 32), ("d.png", 16))):
        (tmp_path / name).write_bytes(make_png(number, size=size))
    batch = read_batch(tmp_path)
    assert batch.names == ("a.png", "c.png", "b.png", "d.png")
    assert [(run.count, run.width, run.height) for run in batch.sizes] == [
        (2, 32, 32),
        (1, 64, 64),
        (1, 16, 16),
    ]
    assert [record.generator_index for record in batch.records] == [0, 1, 2, 3]
    assert [sha256(data) for _, data in read_image_files(batch)] == [item.file_hash for item in batch.records]


def test_one_image_is_a_batch(tmp_path: Path) -> None:
    (tmp_path / "face.png").write_bytes(make_png(1))
    batch = read_batch(tmp_path / "face.png")
    assert [record.file_hash for record in batch.records] == [sha256(make_png(1))]
    assert list(read_image_files(batch)) == [(sha256(make_png(1)), make_png(1))]


def test_archives_in_a_folder_are_read_and_copies_in_them_are_not(tmp_path: Path) -> None:
    folder = tmp_path / "folder"
    folder.mkdir()
    (folder / "0.png").write_bytes(make_png(0))
    inner = zipped(tmp_path / "inner.zip", {"0.png": make_png(0), "1.png": make_png(1)})
    (folder / "copy.zip").write_bytes(
        zipped(tmp_path / "b.zip", {"deep.zip": inner.read_bytes()}).read_bytes()
    )
    batch = read_batch(folder)
    assert batch.names == ("0.png", "copy.zip/deep.zip/1.png")
    assert batch.left_out == ("copy.zip/deep.zip/0.png",)
    assert [data for _, data in read_image_files(batch)] == [make_png(0), make_png(1)]
    (folder / "broken.zip").write_bytes(b"PK\x03\x04 no archive")
    with pytest.raises(BatchRejected, match=r"broken\.zip: .*truncated"):
        read_batch(folder)


@pytest.mark.parametrize(
    "names, found",
    [
        (("faces\\0.png", "faces\\1.png"), ("faces/0.png", "faces/1.png")),
        (("Screenshot at 10:30:00.png", "1.png"), ("1.png", "Screenshot at 10:30:00.png")),
        (("写真\\ソ1.png".encode("cp932").decode("cp437"),), ("写真/ソ1.png",)),
    ],
)
def test_archives_of_other_systems_are_read(
    names: tuple[str, ...], found: tuple[str, ...], tmp_path: Path
) -> None:
    path = tmp_path / "a.zip"
    with zipfile.ZipFile(path, "w") as archive:
        for number, name in enumerate(names):
            archive.writestr(f"{number:0{len(name)}d}", make_png(number))
    data = path.read_bytes()
    for number, name in enumerate(names):
        data = data.replace(f"{number:0{len(name)}d}".encode(), name.encode("cp437"))
    path.write_bytes(data)
    assert read_batch(path).names == found


def test_an_archive_of_too_many_files_is_refused_before_it_is_listed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = zipped(tmp_path / "a.zip", {f"{number}.png": make_png(1) for number in range(3)})
    monkeypatch.setattr(nested_archives, "FILES_MAX", 2)
    monkeypatch.setattr(zipfile, "ZipFile", None)
    with pytest.raises(BatchRejected, match=r"a\.zip: .* must have at most 2 files"):
        read_batch(path)


def test_empty_and_missing_sources_are_refused(tmp_path: Path) -> None:
    (tmp_path / "empty").mkdir()
    (tmp_path / "text").write_text("hello")
    for path, message in (
        (tmp_path / "empty", "contains no image"),
        (zipped(tmp_path / "empty.zip", {}), "contains no image"),
        (tmp_path / "missing", "missing does not exist"),
        (tmp_path / "text", "a folder, a zip archive or an image: it is in an unknown format"),
    ):
        with pytest.raises(BatchRejected, match=message):
            read_batch(path)


def test_names_that_lead_out_of_an_archive_and_links_are_refused(tmp_path: Path) -> None:
    for number, name in enumerate(("../x.png", "/x.png", "a/../../x.png", "..\\x.png", "C:\\x.png")):
        with pytest.raises(BatchRejected, match="out of the archive"):
            read_batch(zipped(tmp_path / f"{number}.zip", {name: make_png(1)}))
    link = zipfile.ZipInfo("link.png")
    link.external_attr = 0o120777 << 16
    with zipfile.ZipFile(tmp_path / "link.zip", "w") as archive:
        archive.writestr(link, "/etc/passwd")
    with pytest.raises(BatchRejected, match="is a symbolic link"):
        read_batch(tmp_path / "link.zip")
    (tmp_path / "folder").mkdir()
    (tmp_path / "folder" / "x.png").symlink_to("/etc/passwd")
    with pytest.raises(BatchRejected, match="is a symbolic link"):
        read_batch(tmp_path / "folder")


def test_a_damaged_archive_is_refused(tmp_path: Path) -> None:
    path = zipped(tmp_path / "x.zip", {"x.png": make_png(1)})
    data = bytearray(path.read_bytes())
    data[60] ^= 0xFF
    path.write_bytes(data)
    with pytest.raises(BatchRejected, match=r"x\.png"):
        read_batch(path)


def test_objects_are_read_once_and_never_another_file(tmp_path: Path) -> None:
    for name in ("a.png", "b.png"):
        (tmp_path / name).write_bytes(make_png(1))
    batch: BatchFolder = read_batch(tmp_path)
    assert list(read_image_files(batch)) == [(sha256(make_png(1)), make_png(1))]
    (tmp_path / "a.png").write_bytes(make_png(2))
    with pytest.raises(BatchRejected, match="has changed since the batch was read"):
        list(read_image_files(batch))
    shutil.rmtree(tmp_path)
    with pytest.raises(BatchRejected):
        list(read_image_files(batch))


def test_damaged_captions_and_archives_are_named_together_and_can_be_skipped(tmp_path):
    path = tmp_path / "a.zip"
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr("good.png", make_png(1))
        for name in ("caption.txt", "cut.zip", "huge.zip"):
            archive.writestr(name, b"PK")
        archive.getinfo("caption.txt").CRC ^= 1
        archive.getinfo("huge.zip").file_size = 2**33
    with pytest.raises(
        BatchRejected, match=r"caption.*CRC.*cut.*not a zip file.*huge.*more than 4,294,967,296"
    ):
        read_batch(path)
    batch = read_batch(path, skip_damaged=True)
    assert batch.omitted == tuple(f"{path}/{name}" for name in ("caption.txt", "cut.zip", "huge.zip"))
    assert [data for _, data in read_image_files(batch)] == [make_png(1)]


def test_a_text_that_begins_as_a_bitmap_does_is_no_image(tmp_path: Path) -> None:
    (tmp_path / "0.txt").write_text("BMW driver, smiling, portrait")
    (tmp_path / "people.csv").write_text("BMI,age\n")
    Image.new("RGB", (8, 8)).save(tmp_path / "bitmap", "BMP")
    batch = read_batch(tmp_path)
    assert (batch.names, batch.left_out) == (("bitmap",), ("0.txt", "people.csv"))


def test_a_private_batch_among_other_files_does_not_become_public(tmp_path: Path) -> None:
    folder = tmp_path / "out"
    folder.mkdir()
    produce(folder / "monday", public=False)
    (folder / "README.txt").write_text("mine")
    for source in (folder, zip_folder(folder, tmp_path / "out.zip")):
        with pytest.raises(BatchRejected, match="monday is a produced batch"):
            read_batch(source, skip_damaged=True)
    assert len(read_batch(folder / "monday" / "images").records) == 5


def test_a_damaged_gif_stops_the_batch(tmp_path: Path) -> None:
    (tmp_path / "0.png").write_bytes(make_png(0))
    (tmp_path / "cut.gif").write_bytes(b"GIF89a")
    with pytest.raises(BatchRejected, match=r"cut\.gif"):
        read_batch(tmp_path)


def test_a_gif_is_an_image_of_the_batch(tmp_path: Path) -> None:
    (tmp_path / "0.png").write_bytes(make_png(1))
    (tmp_path / "misnamed.gif").write_bytes(make_png(2))
    Image.new("RGB", (8, 8)).save(tmp_path / "preview.GIF")
    batch = read_batch(tmp_path)
    assert (batch.names, batch.left_out) == (("0.png", "misnamed.gif", "preview.GIF"), ())


def test_manifests_and_stages_that_are_not_read_are_named(tmp_path: Path) -> None:
    files = {"0.png": make_png(1), "manifest.json": b"{}", "old/stage.json": b"{}"}
    assert read_batch(zipped(tmp_path / "a.zip", files)).left_out == ("manifest.json", "old/stage.json")


def test_an_archive_that_is_packed_otherwise_is_refused_with_a_way_out(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as archive:
        archive.writestr("0.png", make_png(1))
        archive.getinfo("0.png").compress_type = 9  # deflate64, by which Explorer packs large archives
    with pytest.raises(BatchRejected, match=r"0\.png .* than deflate; unpack the archive"):
        read_batch(tmp_path / "a.zip")
