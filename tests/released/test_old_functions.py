"""The functions that only earlier releases used, and that now stand in a `_compat.py`, give what they gave."""

import re
import struct
import zlib
from pathlib import Path

import numpy as np

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Stage
from facechain.gan.batch.folder import BatchFacts, encode_images, write_batch
from facechain.gan.provenance_records import StageRecord, anchor, make_details
from facechain.media.formats.identification import PNG_SIGNATURE
from facechain.media.marks.source_type_reader import read_packet
from facechain.media.marks.source_type_writer import add_source
from facechain.media.pixels.open_image import eight_bits, open_with_pillow
from facechain.media.watermark.registration_code import NUMBERING_FILE, Numbering
from facechain.moves import RENAMED
from facechain.node.client.batch.batch_reader import read_batch
from facechain.node.client.batch.open_folder_or_archive import open_source
from facechain.node.client.batch.watermark_seeds_and_numbers import numbered
from support.pictures import make_picture

TESTS = Path(__file__).parents[1]
IMPORT = re.compile(r"from facechain\.([\w.]+) import (\([^)]*\)|.*)")
SEED = bytes(range(32))
GREY_WITH_ALPHA = 4
DATASET = StageRecord(
    label="dataset", stage_type=StageType.DATASET, name="made", details=make_details({"images": 3})
)
TRAINING = StageRecord(
    label="training", stage_type=StageType.TRAINING, name="tiny", inputs=("dataset",), artifact=b"\x01" * 32
)


def test_only_the_tests_of_releases_import_old_names() -> None:
    found = [
        (file.name, name)
        for file in TESTS.rglob("*.py")
        if not file.is_relative_to(TESTS / "released")
        for module, names in IMPORT.findall(file.read_text("utf-8"))
        for name in re.findall(r"\w+", names.partition("#")[0])
        if name in RENAMED.get(module, ()) or module.endswith("._compat")
    ]
    assert found == [], "Import what the product calls. moves.py names it."


def test_anchoring_replaces_labels_by_statement_ids() -> None:
    sent: list[Stage] = []

    def submit(payload: Stage, /) -> bytes:
        assert Stage.decode(payload.encode()) == payload
        sent.append(payload)
        return bytes([len(sent)]) * 32

    chained = StageRecord(
        label="generation",
        stage_type=StageType.GENERATION,
        name="x",
        inputs=("training", "ab" * 32),
    )
    ids = anchor((DATASET, TRAINING, chained), submit)
    assert ids == {"dataset": b"\x01" * 32, "training": b"\x02" * 32, "generation": b"\x03" * 32}
    assert sent[1].inputs == (ids["dataset"],)
    assert sent[1].artifact == b"\x01" * 32
    assert sent[2].inputs == (ids["training"], b"\xab" * 32)


def test_the_numbers_of_a_sidecar_can_be_looked_up_by_name(tmp_path: Path) -> None:
    for number, name in enumerate(("a.png", "b.png")):
        (tmp_path / name).write_bytes(make_picture(number).data)
    numbering = Numbering(seed=SEED, numbers={}).including(["x.png", "a.png"])
    (tmp_path / NUMBERING_FILE).write_bytes(numbering.encode())
    with open_source(tmp_path) as source:
        assert numbered(tmp_path, source, ["a.png", "b.png"]) == (SEED, [1, 2])
        assert numbered(tmp_path, source, ["b.png"]) is None


def test_grey_of_16_bits_with_alpha_cannot_be_read_exactly() -> None:
    header = struct.pack(">IIBBBBB", 2, 1, 16, GREY_WITH_ALPHA, 0, 0, 0)
    chunks = (b"IHDR" + header, b"IDAT" + zlib.compress(b"\x00" + b"\x12\x34\xff\xff" * 2), b"IEND")
    data = PNG_SIGNATURE + b"".join(
        struct.pack(">I", len(chunk) - 4) + chunk + struct.pack(">I", zlib.crc32(chunk)) for chunk in chunks
    )
    assert eight_bits(open_with_pillow(data), data) is None


def test_add_source_writes_the_label_that_read_packet_returns() -> None:
    data = make_picture(1).data
    assert read_packet(data) == b""
    assert b"trainedAlgorithmicMedia" in read_packet(add_source(data))


def test_write_batch_writes_a_folder_that_can_be_submitted(tmp_path: Path) -> None:
    pixels = np.random.default_rng(0).integers(0, 256, (2, 32, 32, 3), np.uint8)
    stages = (DATASET, TRAINING)
    facts = BatchFacts(
        public=True,
        seed=SEED,
        micro_batch=2,
        stages=stages,
        model="training",
        clustering=None,
        filter=None,
        store=None,
    )
    folder = write_batch(tmp_path / "batch", encode_images(range(2), pixels), labels=[0, 0], facts=facts)
    assert len(read_batch(folder).records) == 2
