"""A node from a snapshot proves checkpoints to a stranger, or says what makes it do so."""

import asyncio
import json
import re
import shlex

from facechain.client.base.checkpoint_status import MARGIN_BLOCKS
from facechain.consensus.enums_and_permissions import Role, RoleAction
from facechain.consensus.payloads import Checkpoint, RoleProposal
from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import read_genesis
from support.chain import ADMIN, PRODUCER, SUBMITTER, ChainBuilder, keys, make_genesis
from support.file_requests import Authors
from support.live import live_node
from support.node_processes import NodeProcess, run_command
from support.pictures import make_picture

PICTURE = make_picture(1)
(SUCCESSOR,) = keys(1, start=700)


def must(*words):
    done = run_command(*map(str, words))
    assert done.returncode == 0, done.stderr
    return done


def import_snapshot(tmp_path, *, is_changed, is_pruned=False):
    """Import a chain with a final image into `tmp_path / "new"`, and return the import's messages."""
    authors, server, file = Authors(), tmp_path / "server", tmp_path / "chain.snapshot"
    authors.genesis = make_genesis(time_ms=authors.genesis.time_ms, spacing_ms=200, heartbeat_ms=100)
    builder = authors.builder = ChainBuilder(authors.genesis)

    async def make_chain():
        async with live_node(server, authors.genesis) as node:

            async def vote(key):
                block = Checkpoint(height=builder.height, block_hash=builder.tip.hash)
                await authors.mine(node, builder.statement(key, block))

            if is_changed:
                await authors.mine(node, builder.statement(ADMIN, role(RoleAction.GRANT, SUCCESSOR)))
                await vote(ADMIN)
                await authors.mine(node, builder.statement(SUCCESSOR, role(RoleAction.REVOKE, ADMIN)))
            await authors.mine(node, authors.batch(SUBMITTER, [PICTURE]))
            await vote(SUCCESSOR if is_changed else ADMIN)

    asyncio.run(make_chain())
    if is_pruned:
        must("db", "prune", "--yes", "--keep", 1, "--data-dir", server)
    must("db", "snapshot", "export", "--out", file, "--data-dir", server)
    done = must(
        "db", "snapshot", "import", file, "--expect", builder.tip.hash.hex(), "--data-dir", tmp_path / "new"
    )
    assert read_genesis(tmp_path / "new" / "genesis.json") == authors.genesis
    return done.stderr


def role(action, key):
    return RoleProposal(
        action=action, role=Role.ADMIN, subject=key.public, encryption_key=None, suspect_since=None, note=""
    )


def new_node(tmp_path, *options):
    return NodeProcess(tmp_path / "new", tmp_path / "new" / "genesis.json", *options)


def stranger_audits(node):
    trust = (
        "--trust-network",
        node.data_dir / "genesis.json",
        "--data-dir",
        node.data_dir.parent / "stranger",
    )
    done = run_command("audit", PICTURE.file_hash.hex(), "--api", node.api, "--json", *map(str, trust))
    return json.loads(done.stdout)["claims"][0]["judged"]  # the node has no peers, so the audit gives no pass


def doctors_advice(node):
    done = run_command("doctor", "--data-dir", str(node.data_dir), "--json")
    return next(item["cure"] or "" for item in json.loads(done.stdout) if item["name"] == "proofs")


def run_printed(text):
    commands = re.findall("`facechain (.*?)`", text)
    assert commands
    for command in commands:
        assert "--data-dir" in command
        must(*shlex.split(command))


def test_import_names_the_reindex_after_a_change_of_administrators(tmp_path):
    run_printed(import_snapshot(tmp_path, is_changed=True))
    with new_node(tmp_path) as node:
        assert (stranger_audits(node), doctors_advice(node)) == ("verified", "")


def test_doctor_names_the_reindex_if_the_node_was_started_without_it(tmp_path):
    import_snapshot(tmp_path, is_changed=True)
    with new_node(tmp_path) as node:
        assert stranger_audits(node) == "unvouched"
        run_printed(doctors_advice(node))
    with new_node(tmp_path) as node:
        assert stranger_audits(node) == "verified"


def test_pruned_snapshot_names_another_node(tmp_path):
    printed = import_snapshot(tmp_path, is_changed=True, is_pruned=True)
    with new_node(tmp_path) as node:
        for text in (printed, doctors_advice(node)):
            assert ("another node" in text, "reindex" in text) == (True, False)


def test_snapshot_with_the_first_administrators_needs_only_the_next_checkpoint(tmp_path):
    printed = import_snapshot(tmp_path, is_changed=False)
    assert ("UNVOUCHED" in printed, "next checkpoint" in printed) == (True, True)
    with new_node(tmp_path) as node:
        (vote,) = re.findall("`facechain (.*?)`", doctors_advice(node))
    Keystore(node.data_dir / "keys").add("ADMIN", ADMIN, None)
    Keystore(node.data_dir / "keys").add("miner", PRODUCER, None)
    with new_node(tmp_path, "--mine", "--mining-key", "miner") as node:
        node.wait_for(
            lambda status: status.height > 2 + MARGIN_BLOCKS, seconds=120, what="a block after the snapshot"
        )
        must(*vote.split(), "--data-dir", node.data_dir, "--api", node.api)
        assert stranger_audits(node) == "verified"
