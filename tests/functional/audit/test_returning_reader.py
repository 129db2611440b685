"""A reader keeps a data directory and fetched folders while the chain splits, heals, lags or is restored."""

import errno
import json
import os
import re
import shlex
import shutil
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client import NodeClient, verify_proof
from facechain.client.auditing.trust import trust_store
from facechain.client.base.errors import ClientError
from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.audit.judgement import Result
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.reinstatement import Target
from facechain.media.dataset.link import BatchLink
from facechain.media.watermark.embedding import embed
from facechain.system.data_dir import DataDir, default_data_dir
from support.answers import page_of, request
from support.chain import ADMIN, SUBMITTER
from support.credentials import created, maker
from support.forks import GENESIS, NETWORK, Reader, Servers
from support.marking import marker
from support.photographs import file_of
from support.pictures import describe, make_picture, picture_batch
from support.portrait import make_portrait, picture_of
from support.statements import reinstate, revoke, withdraw
from support.submitting import images

OLD, UNKNOWN = make_picture(1), make_picture(99)


@pytest.fixture
def servers(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("old.png").write_bytes(OLD.data)
    Path("unknown.png").write_bytes(UNKNOWN.data)
    with Servers(tmp_path) as servers:
        yield servers


@pytest.fixture
def lab(servers):
    lab = servers.new()
    lab.register(1)
    lab.finalize()
    return lab


@pytest.fixture
def reader(tmp_path):
    return Reader(tmp_path / "reader")


@pytest.fixture
def command(reader, capsys):
    def command(server, line):
        trust = "--network" if line.startswith("headers") else "--trust-network"
        code = run([*line.split(), "--api", server.url, "--data-dir", str(reader.folder), trust, NETWORK])
        return code, " ".join(" ".join(capsys.readouterr()).split())

    return command


def node_finding(server, data):
    """Return the result of `POST /v1/detect`, having checked that the signed result and the page agree."""
    answer = json.loads(request(f"{server.url}/v1/detect", data))
    assert answer["signed_result"]["detection"]["result"] == answer["result"]
    assert re.findall('data-finding="([a-z-]+)"', page_of(server, data)) == [answer["result"]]
    return answer["result"]


def causes(audit):
    return {reason.cause for reason in audit.judgement.reasons}


def advice(audit):
    return " ".join(reason.remedy for reason in audit.judgement.reasons)


@pytest.mark.parametrize("picture", [OLD, UNKNOWN], ids=["found", "not found"])
def test_every_audit_updates_the_checkpoint(lab, reader, picture):
    reader.audit(lab, OLD)
    lab.replace_keys()
    reader.audit(lab, picture)
    assert (reader.trusted.seen.height, reader.trusted.seen.administrators) == (
        lab.height - 1,
        {lab.admin.public},
    )


@pytest.mark.parametrize("kept", [1_000, 3])
def test_healed_split_gives_a_newcomers_answer(servers, lab, reader, command, monkeypatch, *, kept):
    monkeypatch.setattr(trust_store, "HEADERS_KEPT", kept)
    longer = servers.new(lab)
    lost = longer.register(2)
    longer.seal(40)
    outdated = reader.proof(longer, lost)
    assert command(longer, "headers sync --out chain")[0] == 0
    lab.finalize()
    lab.seal()
    lab.finalize()
    new = lab.register(3)
    assert [reader.audit(lab, item).result for item in (OLD, new, lost)] == [
        "verified",
        "verified",
        "not-found",
    ]
    found = reader.verify(lost, outdated)
    assert found.result is Result.UNVOUCHED
    assert "outdated" in found.judgement.reasons[0].text
    assert "get a new proof" in advice(found)
    assert reader.verify(lost, outdated, headers=Path("chain")).result is Result.UNVOUCHED
    assert lab.block_hash(lab.height).hex() in command(lab, "headers sync --out chain --json")[1]
    before = Path("chain").read_bytes()
    assert (command(longer, "headers sync --out chain")[0], Path("chain").read_bytes()) == (8, before)


@pytest.mark.parametrize("kept", [1_000, 3])
def test_conflicting_headers_of_an_earlier_release_are_dropped(servers, lab, reader, kept):
    fork, other = servers.new(lab), Reader(Path("other"))
    forged = fork.register(2)
    fork.seal(40)
    other.audit(fork, forged)
    genuine = lab.register(3)
    lab.finalize()
    proof = reader.proof(lab, genuine)
    old_format = replace(other.trusted.headers.keep(kept), final=None)
    (reader.folder / "audits" / f"{NETWORK}.headers").write_bytes(old_format.encode())
    assert reader.verify(genuine, proof).result is Result.VERIFIED
    assert reader.audit(fork, forged).result is Result.UNVOUCHED
    assert reader.audit(lab, lab.register(4)).result is Result.VERIFIED


@pytest.mark.parametrize("blocks", [1, 30])
@pytest.mark.parametrize("fork", ["restored", "revoked keys", "no checkpoint"])
def test_only_the_remembered_administrators_get_the_step_that_accepts(
    servers, lab, reader, command, *, fork, blocks
):
    other = servers.new(lab)
    if fork == "revoked keys":
        lab.replace_keys()
    lab.seal(3)
    lab.finalize()
    reader.audit(lab, OLD)
    other.seal(blocks)
    if fork != "no checkpoint":
        other.finalize()
    files = reader.files
    for line in ("audit old.png", "detect old.png", "audit unknown.png"):
        code, text = command(other, line)
        assert (code, "conflicts with" in text, "delete" in text) == (8, True, fork == "restored"), text
    assert reader.files == files
    if fork == "restored":
        named = Path(text.split("delete ")[1].split()[0])
        for path in named.parent.glob(named.name):
            path.unlink()
        assert reader.audit(other, OLD).result is Result.VERIFIED


def test_named_headers_reveal_that_a_checkpoint_does_not_descend(servers, lab, reader):
    restored = servers.new(lab)
    lab.seal(3)
    lab.finalize()
    reader.audit(lab, OLD)
    restored.seal(30)
    restored.finalize()
    assert run(["headers", "sync", "--out", "chain", "--api", restored.url, "--data-dir", "other"]) == 0
    files, proof = reader.files, Reader(Path("other")).proof(restored, OLD)
    assert (reader.verify(OLD, proof, headers=Path("chain")).result, reader.files) == ("unvouched", files)


def test_proof_from_before_a_restore_does_not_bring_its_checkpoint_back(servers, lab, reader):
    restored = servers.new(lab)
    lab.seal(30)
    lab.finalize()
    restored.node.clock.now_ms = lab.node.clock.now_ms
    restored.seal()
    restored.finalize()
    reader.audit(restored, OLD)
    reader.verify(OLD, Reader(Path("other")).proof(lab, OLD))
    assert reader.trusted.seen.block_hash == restored.block_hash(3)


def test_slower_audit_does_not_overwrite_a_checkpoint_that_it_has_not_seen(lab, reader):
    reader.audit(lab, OLD)
    slower = trust_store.TrustStore(reader.folder / "audits", GENESIS.network_id)
    by_old_keys = replace(slower.own().seen, height=99)
    lab.replace_keys()
    reader.audit(lab, OLD)
    slower.remember(by_old_keys)
    assert reader.trusted.seen.administrators == {lab.admin.public}


def test_shorter_chain_of_revoked_keys_beyond_the_headers(servers, lab, reader):
    thief = servers.new(lab)
    forged = thief.register(2)
    thief.finalize()
    proof = Reader(Path("newcomer")).proof(thief, forged)
    lab.seal(30)
    lab.replace_keys()
    reader.audit(lab, OLD)
    assert reader.audit(thief, forged).result is Result.UNVOUCHED
    with reader.at(thief) as node:
        assert node.proof(UNKNOWN.data).absence.result is Result.UNVOUCHED
    offline = reader.verify(forged, proof)
    assert (offline.result, causes(offline)) == (Result.VERIFIED, {Cause.DESCENT_UNPROVEN})


@pytest.mark.parametrize("blocks", [3, 30])
def test_every_answer_of_a_lagging_node_says_so(servers, lab, reader, command, blocks):
    mirror, proof = servers.new(lab), Reader(Path("early")).proof(lab, OLD)
    lab.seal(blocks)
    lab.finalize()
    reader.audit(lab, OLD)
    codes = {"old.png": 8, "unknown.png": 1, "old.png unknown.png": 8}
    for line, expected in (
        (f"{name} {files}{form}", code)
        for name in ("audit", "detect")
        for files, code in codes.items()
        for form in ("", " --json")
    ):
        code, text = command(mirror, line)
        assert (code, "is behind" in text) == (expected, True), line
        assert "behind" not in command(lab, line)[1]
    offline = reader.verify(OLD, proof)
    assert (offline.result, causes(offline)) == (Result.VERIFIED, set())


def test_detect_says_how_old_the_evidence_of_a_node_without_peers_is(lab, command):
    lab.node.connected.clear()
    assert "evidence dates from" in command(lab, "detect old.png")[1]
    assert "has no peers" in json.loads(command(lab, "detect old.png --json")[1])["cut_off"]


@pytest.mark.parametrize("trouble", ["no peers", "catching up"])
def test_node_that_lacks_blocks_gives_no_pass(lab, command, monkeypatch, trouble):
    published = Published(lab)
    published.fetch(Path("reader"), lab)
    lab.put(SUBMITTER, withdraw(Target(statement=published.id, record=0)))
    if trouble == "no peers":
        lab.node.connected.clear()
    else:
        monkeypatch.setattr(lab.node, "status", partial(replace, lab.node.status(), catching_up=True))
    Path("plain").mkdir()
    shutil.copy("old.png", "plain")
    for line in ("audit old.png", "detect old.png", "audit plain", f"audit old.png {OLD.file_hash.hex()}"):
        code, text = command(lab, line)
        assert code == 8, line
        assert "CANNOT TELL" in text, line
        assert "VERIFIED" not in text, line
        assert "Confidence" not in text, line
    assert node_finding(lab, OLD.data) == "cannot-tell"
    assert node_finding(lab, Path(published.files[0]).read_bytes()) == "withdrawn"
    assert command(lab, f"audit {published.files[0]}")[0] == 7
    assert command(lab, "audit copy")[0] == 7
    assert published.fetch(Path("reader"), lab).is_complete


def test_proof_is_advised_only_to_those_who_did_not_save_one(lab, command):
    Published(lab).fetch(Path("reader"), lab)
    lab.node.connected.clear()
    for subject in ("old.png", "copy"):
        assert "with --proof" in " ".join(command(lab, f"audit {subject}")[1].split())
        text = " ".join(command(lab, f"audit {subject} --proof {subject}.fcproof")[1].split())
        assert ("node that is up to date" in text, "with --proof" in text) == (True, False)


def signed_by_facechain():
    with marker() as signing:
        return signing.mark(UNKNOWN.data).data


@pytest.mark.parametrize(
    "make, code, finding",
    [
        (signed_by_facechain, 8, "cannot-tell"),
        (lambda: file_of(picture_of(embed(make_portrait(384), bytes(range(8))))), 8, "cannot-tell"),
        (lambda: created(maker("Another Maker"), "trainedAlgorithmicMedia", data=UNKNOWN.data), 0, "marked"),
    ],
    ids=["manifest", "watermark", "other maker"],
)
def test_own_mark_gets_no_pass_from_a_node_that_may_lack_the_registration(
    lab, command, *, silent, make, code, finding
):
    Path("marked.png").write_bytes(data := make())
    assert command(lab, "detect marked.png")[0] == 0
    assert node_finding(lab, data) == "marked"
    lab.node.connected.clear()
    assert command(lab, "detect marked.png")[0] == code
    assert node_finding(lab, data) == finding
    assert run(["detect", "marked.png", "--api", silent]) == 0


def test_batch_gets_no_pass_from_a_node_without_peers(lab, reader):
    published, lines = Published(lab), []
    lab.node.connected.clear()
    with reader.at(lab) as node:
        audit = node.audit_batch(published.id, on_image=lines.append)
    assert audit.result is Result.CANNOT_TELL
    assert {line.result for line in lines} == {"cannot-tell"}


def test_printed_command_verifies_the_proof_of_a_node_without_peers(lab, command, capsys):
    lab.node.connected.clear()
    code, text = command(lab, "audit old.png --proof old.fcproof")
    assert code == 8
    assert SUBMITTER.public.hex() in text
    assert run(shlex.split(re.search("`facechain (verify old.png.*?)`", text)[1])) == 0


@pytest.mark.parametrize("status", [{"mined_recent_blocks": True}, {"sole_producer": True, "syncing": True}])
def test_node_that_mines_alone_needs_no_peers(lab, command, monkeypatch, status):
    lab.node.connected.clear()
    monkeypatch.setattr(lab.node, "status", partial(replace, lab.node.status(), **status))
    assert command(lab, "audit old.png")[0] == 0
    assert node_finding(lab, OLD.data) == "marked"
    assert command(lab, "audit unknown.png")[0] == (1 if "sole_producer" in status else 8)


def test_node_is_asked_again_before_a_pass_is_withheld(lab, command, monkeypatch):
    usual = lab.node.status()
    statuses = iter([replace(usual, catching_up=True)])
    monkeypatch.setattr(lab.node, "status", lambda: next(statuses, usual))
    assert command(lab, "audit old.png")[0] == 0


def test_hash_of_a_file_gets_the_answer_of_the_file(lab, command):
    Image.open("old.png").save("same.webp", lossless=True)
    same = describe(Path("same.webp").read_bytes())
    lab.put(SUBMITTER, *picture_batch([same]))
    assert command(lab, f"audit {same.file_hash.hex()}")[0] == 0
    with NodeClient(lab.url) as node:
        oldest = node.look_up(OLD.data)[0].batch
    lab.put(SUBMITTER, withdraw(Target(statement=oldest, record=0)))
    for subject in (
        "same.webp",
        same.file_hash.hex(),
        f"{same.file_hash.hex()} {OLD.file_hash.hex()} --json",
    ):
        code, text = command(lab, f"audit {subject}")
        assert code == 7, subject
        assert '"result": "verified"' not in text


def test_hash_that_another_file_decides_does_not_pass_with_regenerate(lab, command):
    Image.open("old.png").save("same.webp", lossless=True)
    same = describe(Path("same.webp").read_bytes())
    lab.put(SUBMITTER, *picture_batch([same]))
    with NodeClient(lab.url) as node:
        later = node.look_up(OLD.data)[1].batch
    lab.put(SUBMITTER, withdraw(Target(statement=later)))
    assert command(lab, f"audit {same.file_hash.hex()}")[0] == 0
    for more in ("", same.file_hash.hex()):
        code, text = command(lab, f"audit {same.file_hash.hex()} {more} --regenerate")
        assert code == 8, text
        assert "another file decides" in text


def test_proof_of_a_hash_that_another_file_decides_is_explained(lab, command, capsys):
    Image.open("old.png").save("same.webp", lossless=True)
    same = describe(Path("same.webp").read_bytes())
    lab.put(SUBMITTER, *picture_batch([same]))
    with NodeClient(lab.url) as node:
        oldest = node.look_up(OLD.data)[0].batch
    lab.put(SUBMITTER, withdraw(Target(statement=oldest, record=0)))
    lab.finalize()
    code, text = command(lab, f"audit {same.file_hash.hex()} --proof p")
    assert code == 7
    assert run(shlex.split(re.search(r"`facechain (verify .*?)`", text)[1])) == 7
    assert run(["verify", "same.webp", "p", "--network", NETWORK]) == 7
    capsys.readouterr()
    assert run(["verify", same.file_hash.hex(), "p", "--network", NETWORK]) == 2
    assert "another file with the same pixels" in " ".join(capsys.readouterr().out.split())


def test_proof_of_a_hash_is_about_that_file_if_its_batch_has_the_pixels_twice(lab, command):
    Image.open("unknown.png").save("same.webp", lossless=True)
    same = describe(Path("same.webp").read_bytes())
    lab.put(SUBMITTER, *picture_batch([UNKNOWN, same]))
    lab.finalize()
    assert command(lab, f"audit {same.file_hash.hex()} --proof p")[0] == 0
    assert verify_proof(same.file_hash.hex(), Path("p"), network=NETWORK).result is Result.VERIFIED


def test_headers_count_only_with_a_named_network(lab, reader, command):
    proof = reader.proof(lab, OLD)
    assert command(lab, "headers sync --out chain.fcheaders")[0] == 0
    assert verify_proof(OLD.data, proof, headers=Path("chain.fcheaders")).result is Result.UNVOUCHED
    assert (
        verify_proof(OLD.data, proof, headers=Path("chain.fcheaders"), network=NETWORK).result
        is Result.VERIFIED
    )


def test_fetch_saves_the_readers_changes_beside_the_folder(lab):
    published = Published(lab)
    published.fetch(Path("reader"), lab)
    first, second, _ = sorted(Path("copy/images").iterdir())
    table = Path("copy/metadata.jsonl")
    rows = [json.loads(line) | {"mine": 1} for line in table.read_text().splitlines()]
    table.write_text("\n".join(map(json.dumps, rows)))
    second.write_bytes(second.read_bytes()[:40])
    published.fetch(Path("reader"), lab)
    assert not Path("copy-changes").exists()
    for edit in (OLD, UNKNOWN):
        first.write_bytes(edit.data)
        table.write_text("\n".join(map(json.dumps, [*rows, {"file_name": "mine.png"}])))
        assert "copy-changes/images" in " ".join(published.fetch(Path("reader"), lab).warnings)
    assert published.in_copy == [True] * 3
    assert {path.read_bytes() for path in Path("copy-changes/images").iterdir()} == {OLD.data, UNKNOWN.data}
    assert ("mine.png" in table.read_text(), Path("copy-changes/metadata.jsonl").exists()) == (True, False)
    published.erase(0)
    assert f"copy-changes/images/{first.name}" in " ".join(published.fetch(Path("reader"), lab).warnings)
    assert len(list(Path("copy-changes/images").iterdir())) == 2
    table.write_text(subset := table.read_text().splitlines()[0])
    published.fetch(Path("reader"), lab)
    assert Path("copy-changes/metadata.jsonl").read_text() == subset


def test_negative_answer_says_that_submissions_wait(lab, command):
    assert "waiting" not in command(lab, "audit unknown.png")[1]
    lab._call(lab.node.put(SUBMITTER, *picture_batch([UNKNOWN], public=False)))
    sent, never = (command(lab, f"audit {digest.hex()}") for digest in (UNKNOWN.pixel_hash, bytes(32)))
    assert sent == never
    for code, text in (sent, command(lab, "detect unknown.png")):
        assert (code, "waiting for a block" in text) == (1, True)


@pytest.mark.parametrize("picture", [OLD, UNKNOWN], ids=["found", "not found"])
def test_requests_of_a_returning_reader(lab, reader, monkeypatch, picture):
    """Release 0.10.0 takes 3 requests, 5 after new blocks, and 9 after a long absence, for a registered image."""
    paths, send = [], NodeApi._send
    monkeypatch.setattr(NodeApi, "_send", lambda self, *a, **k: paths.append(a[1]) or send(self, *a, **k))
    monkeypatch.setattr(trust_store, "_HEADERS_SKIPPED_MIN", 10)
    reader.audit(lab, OLD)
    for blocks, most in zip((0, 3, 30), (4, 5, 5) if picture is OLD else (3, 4, 4), strict=True):
        if blocks:
            lab.seal(blocks)
            lab.finalize()
        paths.clear()
        reader.audit(lab, picture)
        assert len(paths) <= most, paths
        assert reader.trusted.seen.height == lab.height - 1


class Published:
    def __init__(self, lab, **options):
        self.lab = lab
        self.files = sorted(images(Path("set"), 3, start=10).iterdir())
        with self.author() as node:
            self.id = node.submit(Path("set"), key=SUBMITTER, **options).batch
        lab.seal()
        lab.finalize()

    def author(self):
        return NodeClient(self.lab.url, token=self.lab.token)

    def erase(self, number):
        with self.author() as node:
            node.erase(self.files[number], key=SUBMITTER)
        self.lab.seal()

    def link(self, server, *mirrors):
        return BatchLink(
            node=server.url,
            batch=self.id,
            network=GENESIS.network_id,
            mirrors=tuple(item.url for item in mirrors),
        )

    def fetch(self, data_dir, *hosts):
        with NodeClient(data_dir=data_dir) as node:
            return node.fetch(self.link(*hosts), Path("copy"))

    @property
    def in_copy(self):
        present = {path.read_bytes() for path in Path("copy").rglob("*.png")}
        return [path.read_bytes() in present for path in self.files]


@pytest.fixture(params=[False, True], ids=["numbered", "folder"])
def published(lab, request):
    return Published(lab, publish_folder=request.param)


@pytest.mark.parametrize("data_dir", ["reader", "another"])
def test_older_node_brings_no_image_back(servers, lab, published, data_dir):
    restored = servers.new(lab)
    lab.put(SUBMITTER, withdraw(Target(statement=published.id, record=0)))
    published.erase(1)
    lab.finalize()
    published.fetch(Path("reader"), lab)
    for _ in range(2):
        warnings = " ".join(published.fetch(Path(data_dir), restored).warnings)
        assert published.in_copy == [False, False, True]
        assert ("left out" in warnings, "is behind" in warnings) == (True, data_dir == "reader")


@pytest.mark.parametrize("record", [0, None])
def test_only_a_later_reinstatement_brings_an_image_back(servers, lab, published, record):
    def fetch(server, data_dir="reader"):
        for path in Path("copy").rglob("*.png"):
            path.unlink()
        try:
            published.fetch(Path(data_dir), server)
        except ClientError as error:
            assert (record, error.exit_code) == (None, 7)  # noqa: PT017
        return published.in_copy[0]

    target = Target(statement=published.id, record=record)
    assert fetch(lab)
    lab.put(SUBMITTER, withdraw(target))
    assert not fetch(lab)
    lab.put(ADMIN, reinstate(target))
    assert fetch(lab)
    between = servers.new(lab)
    lab.put(SUBMITTER, withdraw(target))
    assert not fetch(lab)
    assert not fetch(between)
    lab.finalize()
    assert not fetch(lab)
    assert not fetch(between)
    assert not fetch(between, "another")
    assert not fetch(between, "another")


def test_fetch_at_a_lagging_mirror_does_not_keep_a_reinstated_image_out(servers, lab, reader, published):
    target = Target(statement=published.id, record=0)
    lab.put(SUBMITTER, withdraw(target))
    published.fetch(reader.folder, lab)
    lab.put(ADMIN, reinstate(target))
    lab.finalize()
    mirror = servers.new(lab)
    lab.seal()
    reader.audit(lab, OLD)
    for server in (mirror, lab):
        published.fetch(reader.folder, server)
    assert all(published.in_copy)


def test_older_node_does_not_replace_a_newer_proof(servers, lab, published):
    mirror = servers.new(lab)
    lab.put(ADMIN, revoke(Role.SUBMITTER, SUBMITTER, suspect_since=1))
    lab.finalize()
    for name, server in (("one", lab), ("another", mirror)):
        assert published.fetch(Path(name), server).registration is Result.DISPUTED
    assert run(["verify", "copy", "--data-dir", "another"]) == 7


@pytest.mark.parametrize("blocks", [0, 30], ids=["behind", "on a fork"])
def test_other_hosts_of_a_link_are_tried(servers, lab, reader, published, blocks):
    first = servers.new(lab)
    if blocks:
        first.seal(blocks)
    lab.put(SUBMITTER, withdraw(Target(statement=published.id, record=0)))
    lab.finalize()
    reader.audit(lab, OLD)
    assert published.fetch(reader.folder, first, lab).nodes[0] == lab.url
    assert published.in_copy == [False, True, True]
    with NodeClient(data_dir=reader.folder) as node:
        assert node.audit_batch(Path("copy")).result is Result.VERIFIED
        assert node.audit_batch(published.link(first, lab)).result is Result.WITHDRAWN


def test_program_without_a_data_directory_deletes_only_its_own_files(lab, monkeypatch, tmp_path):
    monkeypatch.delenv("FACECHAIN_DATA_DIR", raising=False)
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))
    published = Published(lab, publish_folder=True)
    published.fetch(None, lab)
    Path("copy", published.files[1].name).unlink()
    shutil.copy(published.files[1], "copy")
    published.erase(0)
    published.erase(1)
    published.fetch(None, lab)
    assert published.in_copy == [False, True, True]


def test_program_with_a_read_only_home_submits_and_fetches(lab, monkeypatch, tmp_path):
    monkeypatch.delenv("FACECHAIN_DATA_DIR", raising=False)
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "closed"))
    monkeypatch.setenv("FACECHAIN_API", lab.url)
    usual = DataDir(root=default_data_dir()).create()
    usual.run_file.write_text(json.dumps({"pid": os.getpid(), "api": lab.url.removeprefix("http://")}))
    mkdir = os.mkdir

    def refuse(path, *rest, **options):  # permissions do not hold for root
        if "closed" in str(path):
            raise OSError(errno.EROFS, "Read-only file system", path)
        mkdir(path, *rest, **options)

    monkeypatch.setattr(os, "mkdir", refuse)
    assert Published(lab, publish_folder=True).fetch(None, lab).is_complete
