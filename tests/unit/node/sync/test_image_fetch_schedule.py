"""In which order blocks are looked at for missing images."""

from facechain.node.sync.image_fetch_schedule import (
    PAUSE_SECONDS_MAX,
    PENDING_RETRIES_MAX,
    RETRIED_FOR_NEW_PEER,
    TRIES_MAX,
    UPLOAD_SECONDS,
    ImageFetchSchedule,
)


def test_new_blocks_come_first_and_neighbours_are_one_range():
    agenda = ImageFetchSchedule()
    agenda.on_blocks(1, 50)
    agenda.on_blocks(51, 51)
    assert agenda.next_range() == (1, 51)
    agenda.put_back(1, 40)
    agenda.on_blocks(52, 53)
    assert agenda.seconds_until_next(0.0) == 0.0
    assert [agenda.next_range(), agenda.next_range(), agenda.next_range()] == [(52, 53), (1, 40), None]


def test_after_a_reorganisation_the_new_blocks_are_looked_at():
    agenda = ImageFetchSchedule()
    agenda.on_blocks(1, 50)
    agenda.on_searched(50, got=0, left=3, now=0.0)
    agenda.on_blocks(49, 51)
    assert agenda.next_range() == (1, 51)
    assert agenda.next_due(1e9) is None


def test_what_nobody_has_is_looked_for_more_and_more_seldom_until_somebody_new_comes():
    agenda = ImageFetchSchedule()
    now, waits = 0.0, []
    for _ in range(TRIES_MAX):
        agenda.on_searched(7, got=0, left=1, now=now)
        waits.append(agenda.seconds_until_next(now) or 0.0)
        assert agenda.next_due(now + waits[-1] / 2) is None
        now += waits[-1]
        assert agenda.next_due(now) == 7
    assert waits[:3] == [1.0, 2.0, 4.0]
    assert waits[-1] == PAUSE_SECONDS_MAX
    agenda.on_searched(7, got=1, left=1, now=now)
    assert agenda.seconds_until_next(now) == 0.5, "it is coming"
    agenda.on_peer(now)
    assert agenda.next_due(now) == 7
    for _ in range(TRIES_MAX + 1):
        agenda.on_searched(7, got=0, left=1, now=now)
        agenda.next_due(now + PAUSE_SECONDS_MAX)
    assert agenda.seconds_until_next(now) is None


def test_many_missing_files_are_looked_for_more_seldom():
    agenda = ImageFetchSchedule()
    agenda.on_searched(7, got=1_000, left=10_000, now=0.0)
    assert agenda.seconds_until_next(0.0) == 10.0


def test_a_producer_gets_time_to_upload_many_images():
    agenda = ImageFetchSchedule()
    assert agenda.leaves_time(7, missing=30_000, age=20.0, now=0.0)
    assert agenda.seconds_until_next(0.0) == 10.0
    assert agenda.next_due(10.0) == 7
    assert not agenda.leaves_time(7, missing=30_000, age=30.0, now=10.0)
    assert not agenda.leaves_time(8, missing=30_000, age=-3_600.0, now=10.0), "a clock is wrong"


def test_images_of_several_blocks_come_one_after_the_other():
    agenda = ImageFetchSchedule()
    assert agenda.leaves_time(7, missing=30_000, age=10.0, now=0.0)
    assert agenda.leaves_time(8, missing=40_000, age=10.0, now=0.0)
    assert agenda.next_due(20.0) == 7
    assert agenda.leaves_time(7, missing=30_000, age=30.0, now=20.0)
    assert agenda.next_due(60.0) == 8
    assert agenda.next_due(60.0) == 7
    assert not agenda.leaves_time(7, missing=30_000, age=70.0, now=60.0)


def test_images_that_nobody_has_hold_up_no_others():
    agenda = ImageFetchSchedule()
    agenda.on_searched(7, got=0, left=1_000_000, now=0.0)
    assert not agenda.leaves_time(8, missing=10, age=10.0, now=0.0)
    assert agenda.leaves_time(9, missing=10_000_000, age=10.0, now=0.0)
    assert not agenda.leaves_time(9, missing=10_000_000, age=PAUSE_SECONDS_MAX, now=0.0)


def test_there_are_bounds_to_what_is_remembered():
    agenda = ImageFetchSchedule()
    for height in range(PENDING_RETRIES_MAX + 5):
        agenda.on_searched(height, got=0, left=1, now=0.0)
    agenda.on_peer(0.0)
    assert sum(agenda.next_due(0.0) is not None for _ in range(PENDING_RETRIES_MAX)) == RETRIED_FOR_NEW_PEER
    agenda.on_blocks(2_000, 2_010)
    agenda.forget(2_005)
    assert agenda.next_due(1e9) is None
    assert agenda.next_range() == (2_005, 2_010)


def test_new_blocks_are_looked_at_after_their_producers_had_time_to_upload():
    agenda = ImageFetchSchedule()
    agenda.on_news(7, 7, age=0.0, now=0.0)
    agenda.on_news(8, 8, age=0.1, now=1.0)
    agenda.on_news(9, 9, age=0.0, now=1.0)
    assert agenda.seconds_until_next(1.0) == UPLOAD_SECONDS - 1.0
    assert not agenda.take_news(UPLOAD_SECONDS - 0.1)
    assert agenda.take_news(UPLOAD_SECONDS)
    assert (agenda.next_range(), agenda.next_range()) == ((7, 8), None)
    agenda.on_news(9, 11, age=0.0, now=5.0)
    assert not agenda.take_news(4.9 + UPLOAD_SECONDS), "other blocks took the place of the old one"
    assert agenda.take_news(5.0 + UPLOAD_SECONDS)
    assert agenda.next_range() == (9, 11)


def test_a_node_that_catches_up_waits_for_nothing():
    agenda = ImageFetchSchedule()
    agenda.on_news(7, 7, age=0.0, now=0.0)
    agenda.on_news(8, 300, age=86_400.0, now=1.0)
    assert agenda.take_news(1.0)
    assert agenda.next_range() == (7, 300)


def test_a_clock_that_is_behind_makes_no_block_wait_longer():
    agenda = ImageFetchSchedule()
    agenda.on_news(7, 7, age=-3_600.0, now=0.0)
    assert agenda.take_news(UPLOAD_SECONDS)
