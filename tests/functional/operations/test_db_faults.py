"""Short runs of the fault drivers; `make check-store` and `make check-io` are the long ones."""

import pytest

from fault.check_io import check_faults, check_flips, is_harmless
from fault.check_store import check_kills
from fault.full_disk import check_full_disks

KILLS, STEPS, FLIPS = 6, 40, 25


def test_a_killed_process_leaves_a_sound_store() -> None:
    score = check_kills(KILLS, seed=7, steps=STEPS)
    assert not score.problems
    assert score.sound
    assert score.kills == KILLS


def test_a_node_with_a_full_disk_keeps_what_it_acknowledged() -> None:
    result = check_full_disks(seed=7, count=1)
    assert result.refused == 1
    assert result.acknowledged > 0
    assert result.lost == 0


def test_a_flipped_bit_is_found_or_changes_nothing() -> None:
    result = check_flips(seed=7, count=FLIPS)
    assert not result.problems
    assert result.found + result.harmless == FLIPS
    assert result.found > 0


@pytest.mark.strace
def test_a_failing_system_call_is_told_and_harms_nothing() -> None:
    result = check_faults(seed=7, per_call=1, steps=13, calls=("pwrite64", "writev", "fdatasync"))
    assert not result.score.problems
    assert result.score.sound
    assert result.silent == 0
    assert result.told == result.faults > 0


def test_a_look_at_a_file_s_version_may_fail_and_a_read_of_the_store_may_not() -> None:
    look = '7 openat(AT_FDCWD</>, "/store/data.mdb", O_RDONLY) = 4</store/data.mdb>'
    own = '7 openat(AT_FDCWD</>, "/store/data.mdb", O_RDONLY|O_CLOEXEC) = 4</store/data.mdb>'
    read = "7 read(4</store/data.mdb>, 0x7f, 4096) = -1 ENOSPC (No space left on device) (INJECTED)"
    assert is_harmless("read", [own, look, read], 2)
    assert not is_harmless("read", [look, own, read], 2)
