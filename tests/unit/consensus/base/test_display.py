"""How ids, dates, sizes and counts are shown."""

from datetime import datetime

import pytest

from facechain.consensus.base.display import counted, date_text, duration_text, short_batch_id, size_text


def test_batch_id_is_shortened_alike_from_bytes_and_hex():
    batch = bytes(range(32))
    assert short_batch_id(batch) == short_batch_id(batch.hex()) == "000102030405"


def test_date_is_the_day_in_utc():
    assert date_text(86_399_999) == "1970-01-01"
    assert date_text(datetime.fromisoformat("2026-05-04T01:00+02:00")) == "2026-05-03"


def test_time_beyond_the_calendar_is_shown_in_milliseconds():
    assert date_text(2**63) == f"{2**63} ms"


@pytest.mark.parametrize(
    "size_bytes, text",
    [
        (0, "0 B"),
        (1_023, "1,023 B"),
        (1_536, "1.5 KiB"),
        (734_567, "717 KiB"),
        (3 << 30, "3 GiB"),
        (10**400, "1 PiB or more"),
    ],
)
def test_size_has_the_largest_unit_that_fits(size_bytes, text):
    assert size_text(size_bytes) == text


@pytest.mark.parametrize(
    "count, noun, text",
    [
        (0, "face", "0 faces"),
        (1, "batch", "1 batch"),
        (2, "batch", "2 batches"),
        (1_200, "face", "1,200 faces"),
    ],
)
def test_count_agrees_with_its_noun(count, noun, text):
    assert counted(count, noun) == text


@pytest.mark.parametrize(
    "seconds, text",
    [(1, "1 second"), (119, "119 seconds"), (4_200, "70 minutes"), (7_200, "2 hours"), (250_000, "3 days")],
)
def test_duration_has_the_largest_unit_that_fits_twice(seconds, text):
    assert duration_text(seconds) == text
