"""No answer depends on how many rounds a producer has run, and visitors hold up neither the status nor authors."""

import asyncio
import threading
from collections import Counter
from contextlib import asynccontextmanager

import pytest

from facechain.cli.main import run
from facechain.consensus.enums_and_permissions import Role, RoleAction, StageType
from facechain.consensus.payloads import Checkpoint, Retract, RoleProposal
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node import http_server
from facechain.node.api.base import chain_snapshot
from facechain.node.api.base.limits import READER_THREADS
from facechain.node.api.handlers import read_handlers
from facechain.node.index import block_index, stage_index
from facechain.node.index.chain_index import ChainReader, Place
from facechain.node.proofs.related_statements import MEASUREMENTS_EACH
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.lmdb_transaction import LmdbReader
from support.api import TOKEN, bearer, serve
from support.chain import ADMIN, PRODUCER, STRANGER, SUBMITTER, make_genesis, make_stage
from support.deadline import eventually
from support.every_route import NOT_FOUND, every_get
from support.lone_node import LoneNode
from support.pictures import make_picture, picture_batch
from support.producer_rounds import write_rounds

GENESIS = make_genesis(version=3, heartbeat_ms=0)
FEW, MANY = 64, 192
"""Numbers of rounds. The first fills every page of the explorer."""

GROWING = {
    *("/search?q=WORD", "/datasets?q=WORD", "/v1/datasets?q=WORD", "/v1/looks/{look}"),
    *("/v1/accounts/{key}/statements", "/v1/proofs/headers"),
}
"""The routes that docs/benchmarks.md names. The last two have pages that are longer than these chains."""


def producers_node(folder, rounds=0):
    if rounds:
        with LmdbStore.open(folder) as store:
            write_rounds(store, GENESIS, rounds)
    return LoneNode(GENESIS, open_store=lambda: LmdbStore.open(folder))


@asynccontextmanager
async def started(folder, rounds=0):
    """Serve the store in `folder`, with the path of each route for its first round."""
    async with serve(producers_node(folder, rounds), catalogue=folder / "catalogue.sqlite") as served:
        served.node.clock.now_ms = served.node.chain.tree.tip.time_ms
        with served.node.chain.store.read() as reader:
            paths = every_get(ChainReader(reader), 20)
        yield served, paths


def index_all(node):
    with node.chain.snapshot() as chain:
        while node.chain.catalogue.build_step(chain):
            pass


def statement_at(node, height, index):
    with node.chain.snapshot() as chain:
        return chain.header_at(Place(height, index))[0]


@pytest.fixture
def no_background(monkeypatch):
    """Leave all indexing to the test, apart from the newest 26 blocks."""
    monkeypatch.setattr(http_server, "keep_indexing", lambda _: asyncio.Event().wait())
    monkeypatch.setattr(block_index, "BLOCKS_READ_MAX", 2)
    monkeypatch.setattr(block_index, "NEWEST_READ", 26)
    monkeypatch.setattr(stage_index, "GAP_READ_MAX", 2)


@pytest.fixture
def reads(monkeypatch):
    """Count the rows that are read from the store, and the instructions that SQLite runs, in tens."""
    counts, get, scan, database = Counter(), LmdbReader.get, LmdbReader.scan, block_index.BlockIndex._database

    def counting_scan(*given, **options):
        for row in scan(*given, **options):
            counts["rows"] += 1
            yield row

    def counting_database(index):
        connection = database(index)
        connection.set_progress_handler(lambda: counts.update(["sql"]), 10)
        return connection

    monkeypatch.setattr(LmdbReader, "get", lambda *given: counts.update(["rows"]) or get(*given))
    monkeypatch.setattr(LmdbReader, "scan", counting_scan)
    monkeypatch.setattr(block_index.BlockIndex, "_database", counting_database)
    return counts


async def costs_after(rounds, folder, reads):
    """Return what each route reads at its first request after a start and a new block."""
    async with started(folder, rounds) as (served, paths):
        node = served.node
        for height in range(2, rounds - 40, 8):  # what is hidden grows with the rounds too
            await node.put(PRODUCER, make_stage(StageType.DATASET, name=str(height)))
            erasure = Erasure(batch=statement_at(node, height + 1, 2)).payload()
            sequence = (await served.get(f"/v1/accounts/{SUBMITTER.public.hex()}"))[
                "next_sequence_with_mempool"
            ]
            assert (await node.submit([node.sign(SUBMITTER, erasure, sequence=sequence)]))[0].queued
        await node.seal()
        index_all(node)
    costs = {}
    async with started(folder) as (served, paths):
        reads.clear()
        assert (await served.get("/v1/stages?step=image-batch&before=3"))["stages"][0]["height"] == 2
        assert reads["sql"] < 50, "the index was built again"
        for path in (paths["/image/{hash}"], "/v1/checkpoints"):  # these read the erasures and votes once
            await served.page(path)
        for name, path in paths.items():
            await served.node.seal()
            reads.clear()
            index_all(served.node)
            async with served.session.get(served.server.url + path) as answer:
                assert answer.status == 200 or name in NOT_FOUND, name
            costs[name] = reads.copy()
    return costs


@pytest.mark.usefixtures("no_background")
async def test_no_route_reads_more_after_three_times_as_many_rounds(tmp_path, reads):
    few, many = [await costs_after(rounds, tmp_path / str(rounds), reads) for rounds in (FEW, MANY)]
    # Trees get deeper, but one more read for each round is too much.
    allowed = Counter(rows=MANY - FEW - 20, sql=20)
    grown = {name: more for name in few if (more := many[name] - few[name] - allowed)}
    assert {name: more for name, more in grown.items() if name not in GROWING} == {}
    assert grown["/v1/datasets?q=WORD"]["sql"] > 0
    assert grown["/v1/accounts/{key}/statements"]["rows"] > 0


@pytest.mark.usefixtures("no_background")
async def test_answers_are_right_or_say_that_they_are_cut_while_the_index_is_built(
    tmp_path, monkeypatch, capsys
):
    monkeypatch.setattr(chain_snapshot, "INDEX_WAIT_SECONDS", 0)
    async with started(tmp_path, 40) as (served, paths):
        node = served.node
        await node.put(PRODUCER, make_stage(StageType.PRIVACY, statement_at(node, 1, 1), name="late report"))
        await node.seal(16)  # the newest 26 blocks have ten rounds

        async def answers():
            found = {}
            for name in sorted(paths.keys() - {"/", "/metrics", "/v1/status"}):
                async with served.session.get(served.server.url + paths[name]) as answer:
                    found[name] = await answer.read()
            return found

        early = await answers()
        page = await served.get("/v1/datasets?limit=2")
        assert (page["truncated"], page["total"] < 40, page["next_before"]) == (True, True, None)
        assert [item["height"] for item in page["data_sets"]] == [41, 40]
        assert "still indexing" in await served.page("/")
        assert (
            await asyncio.to_thread(run, ["list", "--api", served.server.url, "--data-dir", str(tmp_path)])
            == 0
        )
        assert "still indexing" in capsys.readouterr().err
        index_all(node)
        late = await answers()
        different = {name for name in late if early[name] != late[name]}
        assert {"/gallery", "/producers", "/v1/batch-ids", "/v1/watermarks/{code}"} < different
        for name in different:
            assert b"still indexing" in early[name] or b'"truncated": true' in early[name], name
        assert not any(b"still indexing" in answer for answer in late.values())
        for name in ("/v1/evidence/{hash}", "/image/{hash}", "/model/{id}", "/v1/stages/{id}/trail"):
            assert b"late report" in early[name]
        node.clock.now_ms += 1_000
        assert "All 40 data sets" in await served.page("/")


async def test_request_that_needs_old_blocks_is_answered_once_the_background_has_read_them(
    tmp_path, monkeypatch
):
    for name in ("BLOCKS_READ_MAX", "NEWEST_READ", "BLOCKS_PER_STEP"):
        monkeypatch.setattr(block_index, name, 1)
    (tmp_path / "catalogue.sqlite").write_bytes(b"damaged" * 1_000)
    async with started(tmp_path, 24) as (served, paths):
        assert len((await served.get(paths["/v1/watermarks/{code}"]))["claims"]) == 1
        page = await served.get("/v1/datasets")
        assert (page["total"], page["truncated"], page["next_before"]) == (24, False, 5)
    assert (tmp_path / "catalogue.sqlite").read_bytes().startswith(b"SQLite")


async def test_measurements_beyond_an_authors_share_are_said_to_be_left_out():
    async with serve() as served:
        node, picture = served.node, make_picture(0)
        model = await node.put(SUBMITTER, make_stage(StageType.TRAINING))
        await node.put(SUBMITTER, *picture_batch([picture], model=model.id))
        for count in range(1, MEASUREMENTS_EACH + 3):
            await node.put(SUBMITTER, make_stage(StageType.PRIVACY, model.id, name=f"report {count}"))
            await node.seal()
            said = {
                (await served.get(f"/v1/stages/{model.id.hex()}/trail"))["truncated"],
                (await served.get(f"/v1/images/{picture.file_hash.hex()}"))["claims"][0][
                    "measurements_truncated"
                ],
                "more measurements than" in await served.page(f"/model/{model.id.hex()}"),
                "more steps than" in await served.page(f"/image/{picture.file_hash.hex()}"),
            }
            assert said == {count > MEASUREMENTS_EACH + 1}
            assert f"report {count}" in await served.page(f"/model/{model.id.hex()}")
        assert len((await served.get("/v1/stages?step=privacy"))["stages"]) == count


async def test_every_list_that_a_limit_cuts_says_so(monkeypatch):
    limits = {
        "handlers.read_handlers.BATCHES_BY_ROOT_MAX": "/v1/batches/by-root/{author}/{root}",
        "handlers.data_set_handlers.IDS_FOUND_MAX": "/v1/batch-ids?prefix={batch}",
        "views.checkpoints.ENDORSED_BLOCKS_MAX": "/v1/checkpoints",
        "views.proposals.PROPOSALS_MAX": "/v1/proposals",
    }
    async with serve() as served:
        node = served.node
        batch = await node.put(SUBMITTER, *picture_batch([make_picture(0)]))
        block = await node.seal()
        await node.put(ADMIN, Checkpoint(height=1, block_hash=block.hash))
        fields = {"encryption_key": None, "suspect_since": None, "note": ""}
        await node.put(
            ADMIN,
            RoleProposal(action=RoleAction.GRANT, role=Role.SUBMITTER, subject=STRANGER.public, **fields),
        )
        for key in (SUBMITTER, ADMIN):
            await node.put(key, Retract(target=batch.id, record=None, reason=""))
        values = {"author": batch.author, "root": batch.header.batch.records_root, "batch": batch.id}
        patches = {f"api.{name}": (0, path) for name, path in limits.items()}
        patches["proofs.related_statements.WITHDRAWALS_SHOWN_MAX"] = (1, "/v1/statements/{batch}/withdrawals")
        for name, (limit, pattern) in patches.items():
            path, said = pattern.format(**{key: value.hex() for key, value in values.items()}), []
            for _ in range(2):
                await node.seal()
                said.append((await served.get(path)).get("truncated", False))
                monkeypatch.setattr(f"facechain.node.{name}", limit)
            assert said == [False, True], path


async def test_status_and_submissions_are_answered_while_visitors_take_every_thread_and_request(monkeypatch):
    released, waiting, visitors = threading.Event(), [], 2 * READER_THREADS
    monkeypatch.setattr(
        read_handlers, "blocks_view", lambda *_, **__: waiting.append(1) or released.wait(120)
    )
    async with serve(requests_max=visitors) as served:
        node, url = served.node, served.server.url

        async def is_full():
            async with served.session.get(f"{url}/v1/params") as answer:
                return answer.status == 503 and len(waiting) == READER_THREADS

        visits = [asyncio.create_task(served.page("/v1/blocks")) for _ in range(visitors)]
        try:
            await eventually(
                lambda: served.server._context.load.requests == visitors, seconds=5, what="visitors"
            )
            await eventually(is_full, seconds=5, what="no room for visitors")
            assert (await served.get("/healthz"))["status"] == "ok"
            assert (await served.get("/v1/status"))["height"] == 0
            assert "facechain_" in await served.page("/metrics")
            await served.get(f"/v1/accounts/{SUBMITTER.public.hex()}", headers=bearer(TOKEN))
            assert (await served.post(node.sign(SUBMITTER, make_stage()).encode()))[0] == 202
            await served.get("/v1/params", headers=bearer("a" * 64), status=503)
            assert not any(visit.done() for visit in visits)
        finally:
            released.set()
            await asyncio.gather(*visits)
