"""A catalogue that is kept in a file gives the answers of a new one, whatever happened to the store meanwhile."""

import random
import sqlite3
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from functools import cache
from types import SimpleNamespace

import pytest

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.statement import group_id
from facechain.media.watermark.registration_code import watermark_code
from facechain.node.api.base.hidden_text import HiddenTextIndex
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index import block_index, stage_index
from facechain.node.index.block_index import IndexIncomplete
from facechain.node.index.catalogue import Catalogue
from facechain.node.store.memory import MemoryStore
from support.chain import PRODUCER, SUBMITTER, ChainBuilder, make_batch, make_genesis, make_stage, seed
from support.whole_steps import accept_block

PARTS = [make_batch(2, name=f"part {index}", part_index=index, part_count=2) for index in range(2)]
GROUP = group_id(header.records_root for _, header in PARTS)


@cache
def stores():
    """Return chains of several lengths, on two branches that share five blocks, and one of another network."""
    found = []
    for branch in ("left", "right", "other"):
        builder = ChainBuilder(make_genesis(name="other" if branch == "other" else "test"))
        model = builder.statement(SUBMITTER, make_stage(StageType.TRAINING))
        blocks = [builder.mine([model])]
        for number in range(13):
            name, key = f"{branch * (number > 3)} {number}", (SUBMITTER, PRODUCER)[number % 2]
            stage = builder.statement(key, make_stage(StageType.CLUSTERING, title=name))
            statements = [stage, builder.batch(key, name=name, model=model.id, clustering=stage.id)]
            if number % 3 == 0:
                payload, header = PARTS[number % 2]
                statements.append(builder.statement(SUBMITTER, payload, batch=replace(header, group=GROUP)))
                statements.append(builder.statement(key, make_stage(StageType.PRIVACY, model.id, name=name)))
            blocks.append(builder.mine(statements))
        for length in (3, 8, 14):
            chain = ActiveChain.open(MemoryStore(), builder.genesis)
            for block in blocks[:length]:
                accept_block(chain, block, now_ms=block.header.time_ms)
            found.append((chain, model.id))
    return found


@contextmanager
def kept_in(path):
    catalogue = Catalogue()
    catalogue.keep_in(path)
    catalogue.is_built_in_background = True
    yield catalogue
    catalogue.keep_in(None)


def answers(catalogue, chain, model):
    snapshot, text = SimpleNamespace(chain=chain), HiddenTextIndex().at(chain, frozenset())
    return (
        catalogue.members(chain, GROUP),
        [
            catalogue.data_sets(snapshot, words, {}, before=None, limit=99, text=text)
            for words in ("", "LEFT 1")
        ],
        catalogue.whole_blocks(snapshot, None, None, before=12, limit=9),
        catalogue.newest(snapshot, 0, author=PRODUCER.public, limit=99),
        catalogue.made_with(snapshot, model, limit=99),
        catalogue.counted(snapshot, 0),
        catalogue.images_per_block(snapshot, 5),
        catalogue.batches_of(chain, watermark_code(seed("left 5 seed"), 0)),
    )


@pytest.mark.slow
def test_file_follows_restores_reorganisations_and_blocks_that_it_missed(tmp_path, monkeypatch):
    for name, value in {
        "BLOCKS_READ_MAX": 3,
        "NEWEST_READ": 2,
        "BLOCKS_PER_STEP": 3,
        "MARKS_APART": 4,
    }.items():
        monkeypatch.setattr(block_index, name, value)
    monkeypatch.setattr(stage_index, "GAP_READ_MAX", 2)
    draw, compared = random.Random(1), 0
    for _ in range(120):
        state, model = draw.choice(stores())
        with kept_in(tmp_path / "index") as catalogue, state.snapshot() as chain:
            expected = answers(state.catalogue, chain, model)
            for _ in range(draw.randrange(5)):
                catalogue.build_step(chain)
            if draw.randrange(2):
                assert catalogue.measurements(chain, model, each=9) == state.catalogue.measurements(
                    chain, model, each=9
                )
            height = draw.randrange(15)
            following = (place.height for place in chain.batch_places() if place.height > height)
            assert catalogue.first_batch_above(chain, height) == min(following, default=None)
            with suppress(IndexIncomplete):
                assert answers(catalogue, chain, model) == expected
                compared += 1
    assert 30 < compared < 120


@pytest.mark.parametrize("fault", ["damaged", "newer format", "no folder"])
def test_unusable_file_is_replaced(fault, tmp_path, caplog):
    path = tmp_path / ("missing/index" if fault == "no folder" else "index")
    if fault == "damaged":
        path.write_bytes(b"damaged" * 1_000)
    elif fault == "newer format":
        with closing(sqlite3.connect(path)) as database:
            database.execute(f"PRAGMA user_version = {block_index.FORMAT + 1}")
    state, model = stores()[2]
    with kept_in(path) as catalogue, state.snapshot() as chain:
        with pytest.raises(IndexIncomplete):
            catalogue.members(chain, GROUP)
        assert answers(catalogue, chain, model) == answers(state.catalogue, chain, model)
    assert ("kept in memory" if fault == "no folder" else "rebuilt") in caplog.text


def test_file_of_the_earlier_format_is_upgraded_and_keeps_its_rows(tmp_path):
    (state, model), path = stores()[2], tmp_path / "index"
    with state.snapshot() as chain:
        with kept_in(path) as catalogue:
            answers(catalogue, chain, model)
        with closing(sqlite3.connect(path)) as database, database:
            database.execute("UPDATE data_sets SET title = 'Montréal', title_text = ?", ["montréal".encode()])
            database.execute("PRAGMA user_version = 1")
        snapshot, text = SimpleNamespace(chain=chain), HiddenTextIndex().at(chain, frozenset())
        for _ in range(2):
            with kept_in(path) as catalogue:
                found = catalogue.data_sets(snapshot, "montreal", {}, before=None, limit=1, text=text)
                assert [entry.title for entry in found.entries] == ["Montréal"]


def test_upgrade_finds_the_private_batches_and_reads_nothing_else_again(tmp_path):
    builder, path = ChainBuilder(make_genesis()), tmp_path / "index"
    state = ActiveChain.open(MemoryStore(), builder.genesis)
    for is_public in (True, False, True):
        block = builder.mine([builder.batch(SUBMITTER, public=is_public)])
        accept_block(state, block, now_ms=block.header.time_ms)
    for is_upgraded in (False, True):
        with state.snapshot() as chain, kept_in(path) as catalogue:
            assert catalogue._highest_gap() == (range(2, 3) if is_upgraded else range(0))
            assert catalogue.may_have_private(SimpleNamespace(chain=chain))
        with closing(sqlite3.connect(path)) as database:
            database.executescript("DROP TABLE withheld; PRAGMA user_version = 3")


def test_upgrade_finds_the_versions_that_the_earlier_release_passed_over(tmp_path):
    builder, path, old = ChainBuilder(make_genesis()), tmp_path / "index", seed("predecessor")
    stage = builder.statement(SUBMITTER, make_stage(StageType.CLUSTERING, replaces=old.hex()))
    batch = builder.batch(SUBMITTER, clustering=stage.id)
    state, block = ActiveChain.open(MemoryStore(), builder.genesis), builder.mine([stage, batch])
    accept_block(state, block, now_ms=block.header.time_ms)
    for _ in ("new", "upgraded"):
        with state.snapshot() as chain, kept_in(path) as catalogue:
            assert catalogue.replacing(chain, old, [SUBMITTER.public], limit=9) == [batch.id]
        with closing(sqlite3.connect(path)) as database:
            database.executescript("DROP TABLE versions; PRAGMA user_version = 2")
