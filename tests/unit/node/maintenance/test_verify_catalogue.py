"""`db verify` notices a damaged catalogue, and accepts one that is only out of date."""

import shutil
import sqlite3
import subprocess
from contextlib import closing

import pytest

from facechain.node.index.catalogue import Catalogue
from facechain.node.index.chain_index import ChainReader
from facechain.node.maintenance.open_store import ReadOnlyStore
from facechain.node.maintenance.prune import prune_store
from facechain.node.maintenance.verify import Level, verify_data_dir
from facechain.node.maintenance.verify_catalogue import CatalogueDamage
from facechain.node.store.lmdb_store import LmdbStore
from facechain.system.data_dir import DataDir
from support.stored_chain import fill_store

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    layout, catalogue = DataDir(root=tmp_path_factory.mktemp("node")).create(), Catalogue()
    fill_store(layout.store)
    catalogue.keep_in(layout.catalogue)
    with ReadOnlyStore.open(layout.store) as store, store.read() as reader:
        assert catalogue.build_step(ChainReader(reader)) == 0
    catalogue.keep_in(None)
    return layout.root


@pytest.fixture
def layout(template, tmp_path):
    return DataDir(root=shutil.copytree(template, tmp_path / "our node"))


def rows_checked(layout):
    checks = verify_data_dir(layout, Level.INDEXES).checks
    return sum(check.count for check in checks if check.what.startswith("catalogue"))


@pytest.mark.parametrize(
    "damage",
    [
        "UPDATE data_sets SET title = 'Cohort 2025' WHERE number = 1",
        "DELETE FROM data_sets WHERE number = 2",
        "UPDATE published SET sample = x'00'",
        "UPDATE members SET part_count = 2",
        "UPDATE totals SET count = count + 1",
        "UPDATE entries SET label = CAST(x'ff' AS TEXT)",
        "INSERT INTO watermarks VALUES (1, x'00', 0, 1)",
        "INSERT INTO gaps VALUES (100, 200, 0)",
        "DROP TABLE measurements",
        0,
        3 * 4_096,
    ],
)
def test_damage_is_named_with_a_command_that_mends_it(layout, damage):
    if isinstance(damage, str):
        with closing(sqlite3.connect(layout.catalogue)) as database:
            database.executescript(damage)
    else:
        with layout.catalogue.open("r+b") as file:
            file.seek(damage)
            file.write(b"?" * 64)
    with pytest.raises(CatalogueDamage) as raised:
        rows_checked(layout)
    subprocess.run(["sh", "-c", raised.value.steps[0].command], check=True)
    assert rows_checked(layout) == 0


@pytest.mark.parametrize("blocks", [6, 10])
def test_catalogue_of_a_longer_or_shorter_chain_passes_unchanged(layout, tmp_path, blocks):
    fill_store(tmp_path / "other", blocks=blocks)
    shutil.copy(tmp_path / "other/data.mdb", layout.store)
    before = layout.catalogue.read_bytes()
    assert rows_checked(layout) > 0
    assert layout.catalogue.read_bytes() == before


def test_catalogue_passes_after_pruning(layout):
    rows = rows_checked(layout)
    with LmdbStore.open(layout.store) as store:
        prune_store(store, 3)
    assert rows_checked(layout) == rows > 0
