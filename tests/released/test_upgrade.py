"""A chain that 0.1.0 stored goes on under version 1, and its administrators take it to version 2."""

import os
import time
from pathlib import Path

from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.block import Block, seal_header
from facechain.consensus.enums_and_permissions import SEALING_ROLE, Kind, Role
from facechain.consensus.payloads import ProtocolUpgrade
from facechain.consensus.statement import sign_statement
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import read_genesis
from facechain.node.store.lmdb_store import LmdbStore
from released.check import PASSPHRASE, unpack
from released.records import RELEASES
from support.chain import solve


async def test_a_stored_chain_goes_over_to_version_2(tmp_path: Path) -> None:
    mask = os.umask(0o077)
    try:
        unpack(RELEASES["7d22a30"], tmp_path)
    finally:
        os.umask(mask)
    genesis = read_genesis(tmp_path / "node-1" / "genesis.json")
    with LmdbStore.open(tmp_path / "node-1" / "store") as store:
        chain, now_ms = ActiveChain.open(store, genesis), time.time_ns() // 1_000_000
        following = chain.tree.tip.height + 1
        with chain.view() as view:
            held = {key: view.roles_at(key.public, following) for key in stored_keys(tmp_path)}
        producer = next(key for key, roles in held.items() if SEALING_ROLE in roles)
        administrators = [key for key, roles in held.items() if Role.ADMIN in roles]
        async with ChainWriter.open(chain, lambda: now_ms) as writer:
            for key in administrators:
                asked = sign_statement(
                    key,
                    genesis.network_id,
                    payload=ProtocolUpgrade(version=2, activation_height=following + 2),
                    kind=Kind.PROTOCOL_UPGRADE,
                    sequence=writer.mempool.next_sequence(key.public),
                    claimed_time_ms=now_ms,
                )
                assert (await writer.submit([asked]))[0].queued
            versions = []
            for _ in range(4):
                now_ms += genesis.params.spacing_ms
                template = await writer.template(producer.public, now_ms)
                sealed = seal_header(producer, genesis.network_id, solve(template.header))
                _, refused = await writer.add_blocks([Block(sealed, template.body)], lambda _block: None)
                assert refused == []
                versions.append(sealed.header.version)
        assert versions == [1, 1, 2, 2]
        assert chain.tree.tip.height == following + 3


def stored_keys(root: Path) -> list[LedgerKey]:
    """Return the keys of the network's people, as far as their files are there."""
    stores = [Keystore(root / "wallet" / "keys"), Keystore(root / "node-1" / "keys")]
    return [store.open(name, lambda _what: PASSPHRASE.encode()) for store in stores for name in store.names()]
