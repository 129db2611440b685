"""`headers sync`, `role prove` and `verify` with headers: a chain and its proofs, kept without a node."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.errors import CheckFailedError
from facechain.cli.main import run
from facechain.client.auditing.trust.header_chain import HeaderChain
from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.audit.light_client import ProvenHeader
from facechain.consensus.audit.role_and_header_files import RoleFile, encode_frames, encode_headers_file
from facechain.consensus.audit.state_proof import RoleProof
from facechain.consensus.enums_and_permissions import Role
from support.api_thread import ApiThread
from support.chain import PRODUCER, STRANGER, ChainBuilder, make_genesis
from support.commands import Capture, failure, output, report
from support.light import active_blocks, prove_header, proven
from support.ports import free_ports
from support.strangers import forged_state, strangers_line
from support.submitting import images, submit

FUTURE_MS = 10**14


def no_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FACECHAIN_API", f"http://127.0.0.1:{free_ports(1)[0]}")


def test_headers_are_kept_continued_and_hold_proofs(
    image_node: ApiThread, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    path, chain, proof = images(tmp_path / "images"), tmp_path / "x.fcheaders", tmp_path / "x.fcproof"
    network = image_node.genesis.network_id.hex()
    image_node.seal(3)
    first = output(capsys, "headers", "sync", "--out", str(chain), "--network", network)
    assert (first["height"], first["network"]) == (3, network)
    output(capsys, *submit(path))
    picture = str(path / "00000001.png")
    output(capsys, "audit", picture, "--proof", str(proof))
    newer = output(capsys, "verify", picture, str(proof), "--headers", str(chain), code=8)
    assert newer["reasons"][0]["text"].endswith("headers end at block 3, the proof's tip is block 4")
    image_node.seal(2)
    second = output(capsys, "headers", "sync", "--out", str(chain))
    assert (second["height"], second["tip"]) == (6, image_node.block_hash(6).hex())
    again = output(capsys, "headers", "sync", "--out", str(chain))
    assert again == second
    no_node(monkeypatch)
    assert run(["verify", picture, str(proof), "--headers", str(chain), "--network", network, "-v"]) == 0
    assert "confirmations of that tip in your headers: 3" in report(capsys)
    code, err = failure(
        capsys, "verify", picture, str(proof), "--headers", str(chain), "--network", "ab" * 32
    )
    assert (code, "not to abab" in err) == (2, True)


def test_a_role_is_proven_and_verified_without_a_node(
    image_node: ApiThread, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    image_node.seal(4)
    chain, held, absent = tmp_path / "x.fcheaders", tmp_path / "held.fcrole", tmp_path / "absent.fcrole"
    output(capsys, "headers", "sync", "--out", str(chain))
    made = output(capsys, "role", "prove", PRODUCER.public.hex(), "producer", "--out", str(held))
    assert (made["result"], made["intervals"], made["height"]) == ("held", [[1, None]], 4)
    assert (made["confirmations"], made["network_trusted"]) == (1, True)
    output(capsys, "role", "prove", "stranger", "producer", "--height", "2", "--out", str(absent))
    no_node(monkeypatch)
    good = output(capsys, "verify", str(held), "--height", "5", "--headers", str(chain))
    assert (good["result"], good["confirmations"], good["network_trusted"]) == ("held", 1, True)
    never = output(capsys, "verify", str(absent), "--headers", str(chain), code=1)
    assert (never["result"], never["intervals"]) == ("not-held", [])
    network = image_node.genesis.network_id.hex()
    assert output(capsys, "verify", str(held), "--network", network)["result"] == "held"
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "elsewhere"))
    assert output(capsys, "verify", str(held), "--network", network, code=8)["says"] == "held"
    assert run(["verify", str(held), "--network", network]) == 8
    page = report(capsys)
    assert page.startswith(
        "UNVOUCHED: you have no trust anchor for this chain; according to the proof, the key had the producer role at height 4\n"
    )
    assert "not checked, so the block could be forged" in page
    assert f"{network} (trusted)" in page
    assert run(["verify", str(absent), "--headers", str(chain)]) == 8
    capsys.readouterr()
    assert run(["verify", str(absent), "--headers", str(chain), "--network", network]) == 1
    page = report(capsys)
    assert page.startswith("NOT HELD: the key did not have the producer role at height 4\n")
    assert "never" in page
    assert "on your headers, 1 confirmations" in page
    code, err = failure(capsys, "verify", str(held), "--height", "6")
    assert (code, "expected 0 to 5, as far as the proof reaches, got 6" in err) == (2, True)


def test_what_a_stranger_forges_is_refused_with_headers(
    image_node: ApiThread, tmp_path: Path, capsys: Capture
) -> None:
    builder = ChainBuilder(image_node.genesis)
    forged = forged_state(builder, builder.tip, STRANGER)
    block = strangers_line(builder, builder.tip, 1)[0]
    role = RoleProof.make(forged, block.sealed, Role.PRODUCER, STRANGER.public)
    file, chain = tmp_path / "forged.fcrole", tmp_path / "x.fcheaders"
    file.write_bytes(RoleFile(genesis=image_node.genesis.encode(), proof=role).encode())
    image_node.seal(2)
    output(capsys, "headers", "sync", "--out", str(chain))
    assert run(["verify", str(file)]) == 8
    assert "pass --headers" in report(capsys)
    code, err = failure(capsys, "verify", str(file), "--headers", str(chain))
    assert (code, "role proof" in err, "block 1: expected" in err) == (2, True, True)


def test_bad_files_and_options_are_one_clear_line(
    image_node: ApiThread, tmp_path: Path, capsys: Capture
) -> None:
    image_node.seal(2)
    chain, role, other = tmp_path / "x.fcheaders", tmp_path / "x.fcrole", tmp_path / "other"
    output(capsys, "headers", "sync", "--out", str(chain))
    output(capsys, "role", "prove", PRODUCER.public.hex(), "producer", "--out", str(role))
    other.write_bytes(b"something else")
    cut = tmp_path / "cut.fcrole"
    cut.write_bytes(role.read_bytes()[:-1])
    for arguments, code, text in (
        (("verify", str(other)), 3, "is not a role proof; to verify an image"),
        (("verify", str(cut)), 3, f"{cut}: "),
        (("verify", str(role), "--headers", str(other)), 3, "expected a facechain headers file"),
        (("verify", str(role), str(role), "--height", "1"), 3, "--height applies only"),
        (("headers", "sync", "--out", str(other)), 3, "expected a facechain headers file"),
        (("headers", "sync", "--out", str(chain), "--network", "ab" * 32), 2, "not to abab"),
        (("role", "prove", PRODUCER.public.hex(), "producer", "--out", str(other), "--network", "ab" * 32), 2, "network"),
        (("role", "prove", "ab", "producer", "--out", str(other)), 1, "ab"),
        (("role", "prove", PRODUCER.public.hex(), "producer", "--out", str(other), "--height", "4"), 3,
         "--height 4 is too high: the newest block is 2, so the limit is 3"),
    ):  # fmt: skip
        found = failure(capsys, *arguments)
        assert (found[0], text in found[1]) == (code, True), found
    assert other.read_bytes() == b"something else"


def test_a_reader_with_a_slow_clock_is_told_of_it_and_succeeds_once_it_is_right(
    image_node: ApiThread, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    path, chain, proof = images(tmp_path / "images"), tmp_path / "x.fcheaders", tmp_path / "x.fcproof"
    output(capsys, *submit(path))
    picture, network = str(path / "00000001.png"), image_node.genesis.network_id.hex()
    output(capsys, "audit", picture, "--proof", str(proof))
    output(capsys, "headers", "sync", "--out", str(chain))
    audit = ("audit", picture, "--trust-network", network, "--data-dir", str(tmp_path / "reader"))
    verify = ("verify", picture, str(proof), "--headers", str(chain))
    with monkeypatch.context() as patch:
        patch.setattr("time.time_ns", lambda: 0)
        (reason,) = output(capsys, *audit, code=8)["reasons"]
        assert "this machine's clock" in reason["text"]
        for command in (("headers", "sync", "--out", str(tmp_path / "new")), verify):
            code, err = failure(capsys, *command)
            assert (code, "this machine's clock" in err) == (8, True)
        assert not (tmp_path / "new").exists()
        assert failure(capsys, *verify, "--network", "ab" * 32)[0] == 2
        assert failure(capsys, "verify", str(path / "00000000.png"), *verify[2:])[0] == 2
    output(capsys, *audit)


def test_a_slow_clock_does_not_hide_an_altered_folder(
    image_node: ApiThread, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    folder, chain = tmp_path / "fetched", tmp_path / "x.fcheaders"
    link = output(capsys, *submit(images(tmp_path / "images")))["link"]
    run(["fetch", link, "--out", str(folder)])
    capsys.readouterr()
    output(capsys, "headers", "sync", "--out", str(chain))
    verify = ("verify", str(folder), "--headers", str(chain))
    monkeypatch.setattr("time.time_ns", lambda: 0)
    code, err = failure(capsys, *verify)
    assert (code, "this machine's clock" in err) == (8, True)
    first, second, *_ = sorted(folder.rglob("*.png"))
    with Image.open(second) as image:
        image.transpose(Image.Transpose.FLIP_LEFT_RIGHT).point(lambda value: value ^ 1).save(first)
    code, err = failure(capsys, *verify)
    assert (code, "does not match its proof" in err) == (2, True)


class ShownNode(NodeApi):
    """A node that shows whatever chain it is given."""

    def __init__(self, builder: ChainBuilder) -> None:
        super().__init__("http://127.0.0.1:1")
        self.items = proven(builder, active_blocks(builder))
        self.asked: list[int] = []

    async def header_proofs(self, first: int, limit: int) -> bytes:
        self.asked.append(first)
        return encode_frames(self.items[first - 1 : first - 1 + limit])


def follow(chain: HeaderChain, node: ShownNode) -> None:
    asyncio.run(chain.follow(node, now_ms=FUTURE_MS, progress=lambda _height: None))


@pytest.mark.parametrize("depth", [1, 8, 9, 60])
def test_a_reorganisation_of_the_node_is_followed(
    depth: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("facechain.client.auditing.trust.header_chain.PAGE_HEADERS", 7)
    builder = ChainBuilder(make_genesis())
    blocks = builder.mine_many(60)
    chain, node = HeaderChain(builder.genesis), ShownNode(builder)
    follow(chain, node)
    old = chain.encode()
    fork = builder.genesis_block if depth == 60 else blocks[-depth - 1]
    side = builder.mine(parent=fork, time_ms=fork.header.time_ms + 11_000)
    builder.mine_many(depth, parent=side)
    other = ShownNode(builder)
    follow(chain, other)
    assert chain.client.tip.hash == builder.tip.hash
    assert min(other.asked) <= 61 - depth
    file = tmp_path / "x"
    file.write_bytes(chain.encode())
    assert chain.encode() == encode_headers_file(builder.genesis, _once(other))
    assert HeaderChain.read(file, now_ms=FUTURE_MS).client.tip.hash == builder.tip.hash
    # The node's old chain has less work: shown again, it changes nothing.
    follow(chain, node)
    assert chain.client.tip.hash == builder.tip.hash
    assert chain.encode() != old


@pytest.mark.parametrize("forged, code", [(None, 8), (1, 2), (3, 2)])
def test_the_clock_is_blamed_only_if_headers_have_no_other_fault(forged, code, tmp_path):
    builder = ChainBuilder(make_genesis())
    blocks = builder.mine_many(4)
    chain, node, file = HeaderChain(builder.genesis), ShownNode(builder), tmp_path / "x"
    now_ms = blocks[1].header.time_ms - builder.genesis.params.future_limit_ms - 1
    if forged is not None:
        item = node.items[forged]
        node.items[forged] = replace(item, sealed=replace(item.sealed, seal=node.items[0].sealed.seal))
    file.write_bytes(encode_headers_file(builder.genesis, node.items))
    with pytest.raises(CheckFailedError) as from_file:
        HeaderChain.read(file, now_ms=now_ms)
    with pytest.raises(CheckFailedError) as from_node:
        asyncio.run(chain.follow(node, now_ms=now_ms, progress=lambda _height: None))
    assert (from_file.value.exit_code, from_node.value.exit_code) == (code, code)
    assert max(item.height for item in chain.client.nodes.values()) == chain.client.tip.height == 1


@pytest.mark.parametrize("lie", ["one header", "one page", "another branch"])
def test_headers_that_make_no_progress_end_the_download(lie, monkeypatch):
    monkeypatch.setattr("facechain.client.auditing.trust.header_chain.PAGE_HEADERS", 3)
    builder = ChainBuilder(make_genesis())
    builder.mine_many(3)
    node = ShownNode(builder)
    page, start = node.items, builder.genesis_block
    builder.mine_many(5, parent=builder.mine(parent=start, time_ms=start.header.time_ms + 11_000))
    shown = {
        "one header": page[:1] * 9,
        "one page": page * 3,
        "another branch": page + ShownNode(builder).items[3:],
    }
    node.items = shown[lie]
    with pytest.raises(
        CheckFailedError, match="missing-parent" if lie == "another branch" else "not making progress"
    ):
        follow(HeaderChain(builder.genesis), node)
    assert len(node.asked) <= 4


def _once(node: ShownNode) -> list[ProvenHeader]:
    """Return a node's headers with the first role proof only: the roles never change here."""
    return [item if number == 0 else replace(item, role=None) for number, item in enumerate(node.items)]


def test_a_node_that_shows_strangers_headers_is_refused() -> None:
    builder = ChainBuilder(make_genesis())
    builder.mine_many(5)
    chain, node = HeaderChain(builder.genesis), ShownNode(builder)
    follow(chain, node)
    line = strangers_line(builder, builder.tip, 3)
    forged = forged_state(builder, builder.tip, STRANGER)
    node.items += [prove_header(block, forged) for block in line]
    with pytest.raises(CheckFailedError, match="bad-proof"):
        follow(chain, node)
    assert chain.client.tip.hash == builder.tip.hash
    gap = ShownNode(builder)
    gap.items = [gap.items[0], *gap.items[2:]]
    with pytest.raises(CheckFailedError, match="missing-parent"):
        follow(HeaderChain(builder.genesis), gap)
