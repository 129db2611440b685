"""How ids and dates are shown."""

from datetime import datetime

from facechain.consensus.base.display import date_text, short_batch_id


def test_batch_id_is_shortened_alike_from_bytes_and_hex():
    batch = bytes(range(32))
    assert short_batch_id(batch) == short_batch_id(batch.hex()) == "000102030405"


def test_date_is_the_day_in_utc():
    assert date_text(86_399_999) == "1970-01-01"
    assert date_text(datetime.fromisoformat("2026-05-04T01:00+02:00")) == "2026-05-03"


def test_time_beyond_the_calendar_is_shown_in_milliseconds():
    assert date_text(2**63) == f"{2**63} ms"
