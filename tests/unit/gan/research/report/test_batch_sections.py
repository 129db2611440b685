import io
import os

import numpy as np
import pytest
from PIL import Image

from facechain.consensus.image_records import RECORD_BYTES, Record, Records
from facechain.consensus.payloads import MAX_BATCH_RECORDS
from facechain.gan.base.errors import ReportError
from facechain.gan.base.json_files import PNG_BYTES_MAX
from facechain.gan.research.report.batch_images import BatchImages, read_records
from facechain.gan.research.report.batch_sections import first_images
from facechain.media.pixels.pixel_hashing import file_hash


def test_the_records_of_the_largest_batch_are_read_and_no_more(tmp_path):
    file = tmp_path / "records.bin"
    file.touch()
    os.truncate(file, MAX_BATCH_RECORDS * RECORD_BYTES)
    assert len(read_records(tmp_path)) == MAX_BATCH_RECORDS
    os.truncate(file, (MAX_BATCH_RECORDS + 1) * RECORD_BYTES)
    with pytest.raises(ReportError, match="too large"):
        read_records(tmp_path)


def test_a_very_large_image_is_shrunk_no_further_than_the_page_shows_it(tmp_path):
    (tmp_path / "images").mkdir()
    file = tmp_path / "images/00000000.png"
    Image.fromarray(np.zeros((2_048, 2_048, 3), np.uint8)).save(file, compress_level=0)
    assert file.stat().st_size > PNG_BYTES_MAX
    record = Record(
        pixel_hash=bytes(32), file_hash=file_hash(file.read_bytes()), generator_index=0, cluster=0
    )
    (tmp_path / "records.bin").write_bytes(Records.of([record]).packed)
    assert Image.open(io.BytesIO(first_images(BatchImages(tmp_path)))).size == (960, 120)
