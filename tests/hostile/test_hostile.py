"""The quickest attacks on one real node, and the table of attacks beside the table of limits."""

import json
import re
from pathlib import Path

import pytest

from facechain.node.wire.limits import LIMITS
from hostile.arena import Arena
from hostile.check_hostile import RECORD, Range
from hostile.defences import DEFENCES, SCALED
from hostile.quick_tests import QUICK_TESTS
from hostile.registry import NO_ATTACK, load, table

IN_CI = (
    "identity-theft",
    "oversized-frame",
    "nesting-bomb",
    "decompression-bomb",
    "ban-evasion",
    "headers-without-work",
    "bad-seals-in-a-long-message",
    "mutated-body",
    "forged-statements",
    "writes-without-the-token",
)
SECONDS = 300
"""For all of it on a machine that is busy; alone it takes half a minute."""
PAGE = Path(__file__).with_name("README.md")
TESTS = Path(__file__).parents[1]


@pytest.mark.parametrize("row", LIMITS, ids=lambda row: row.name)
def test_every_row_of_the_limits_table_has_an_attack_or_a_reason_why_there_is_none(row: object) -> None:
    name = str(getattr(row, "name", ""))
    attacks = [item.name for item in load().values() if name in item.covers]
    assert bool(attacks) != (name in NO_ATTACK), (
        f"{name}: attacked by {attacks}, reason {NO_ATTACK.get(name)}"
    )


def test_reasons_name_tests_that_are_there() -> None:
    named = re.findall(r"[\w/]*test_\w+\.py", " ".join(NO_ATTACK.values()))
    assert named
    assert [name for name in named if not any(TESTS.rglob(name))] == []


def test_attacks_cover_rows_and_name_defences_that_exist() -> None:
    rows = {row.name for row in LIMITS}
    assert set(NO_ATTACK) <= rows
    for item in load().values():
        assert set(item.covers) <= rows, item.name
        assert item.without in DEFENCES, item.name
        assert item.about.endswith("."), item.name
    assert DEFENCES.keys() - {item.without for item in load().values()} == {SCALED}
    assert len(load()) >= 30


def test_every_defence_names_a_quick_test_that_exists() -> None:
    assert QUICK_TESTS.keys() == DEFENCES.keys() - {SCALED}
    for test in QUICK_TESTS.values():
        file, _, name = test.partition("::")
        function, _, case = name.removesuffix("]").partition("[")
        source = (TESTS / file).read_text(encoding="utf-8")
        assert f"def {function}(" in source, test
        assert not case or f'"{case}"' in source, test


def test_every_attack_was_seen_to_succeed_without_its_defence() -> None:
    record = json.loads(RECORD.read_text(encoding="utf-8"))
    seen = {item["name"]: item["without"] for item in record["items"] if not item["survived"]}
    assert seen == {item.name: item.without for item in load().values()}
    for item in record["items"]:
        assert re.fullmatch("[0-9a-f]{8,}", item["commit"]), (
            f"{item['name']}: expected a commit without changes"
        )


def test_the_page_lists_every_attack_and_nothing_else() -> None:
    rows = [line for line in PAGE.read_text(encoding="utf-8").splitlines() if line.startswith("|")]
    assert rows == table().splitlines(), "the table is the output of check_hostile.py --list"


@pytest.mark.timeout(SECONDS)
async def test_a_node_stands_the_quickest_attacks(tmp_path: Path) -> None:
    attacks = load()
    async with Arena(tmp_path, seed_number=1) as arena:
        place = Range(arena, without_defence=False, judges_time=False)
        try:
            items = [await place.run(attacks[name]) for name in IN_CI]
        finally:
            place.close()
    assert [(item.name, item.faults) for item in items if not item.survived] == []


@pytest.mark.timeout(SECONDS)
async def test_an_attack_on_a_node_without_its_defence_is_seen_to_succeed(tmp_path: Path) -> None:
    defences = ("handshake-signature",)
    async with Arena(tmp_path, seed_number=1, defences=defences) as arena:
        place = Range(arena, without_defence=True, judges_time=False)
        try:
            item = await place.run(load()["identity-theft"])
        finally:
            place.close()
    assert not item.survived
    assert "the miner's connection was replaced" in item.damage
