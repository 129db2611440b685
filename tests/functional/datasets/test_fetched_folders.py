"""A fetched folder passes its audit, a second fetch keeps what its user added, and its proof restores it."""

import asyncio
import json
import shlex
import shutil
from itertools import permutations
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import (
    AsyncNodeClient,
    CheckFailedError,
    NodeClient,
    RefusedError,
    Result,
    read_link,
    restore_batch,
    verify_batch_proof,
)
from facechain.consensus.payloads import Retract
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.dataset.table import read_metadata, write_metadata
from facechain.media.formats.chunks import png_chunk
from support.api_thread import ApiThread
from support.chain import PRODUCER, SUBMITTER
from support.commands import output
from support.pictures import make_picture
from support.portrait_batches import checkpoint, photograph, portrait, put, register
from support.relay import refusal, relay

BATCH, FACES = Path("batch"), Path("faces")


@pytest.fixture
def client(image_node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with NodeClient() as opened:
        yield opened


def test_fetched_part_is_audited_as_that_part(image_node, client):
    batch = register(image_node, BATCH, 2, parts=2)
    checkpoint(image_node)
    assert client.fetch(batch.parts[1], FACES).is_complete
    found = client.audit_batch(FACES)
    assert (found.is_proven, found.registered, found.is_misnamed) == (True, 1, False)
    network = image_node.genesis.network_id.hex()
    assert verify_batch_proof(FACES, client.proof(found).content, network=network).is_proven
    (FACES / "batch.json").write_text("{}")  # a produced folder must hold all parts
    assert client.audit_batch(FACES).exit_code == 1


def test_withdrawal_deletes_only_the_registered_image(image_node, client):
    batch = register(image_node, BATCH, 3)
    client.fetch(batch.group, FACES)
    own = {"00000000.jpg": photograph("JPEG"), "00000001.png": photograph()}
    for name, data in own.items():
        (FACES / "images" / name).write_bytes(data)
    for record in (0, 1):
        put(image_node, Retract(target=batch.parts[0], record=record, reason="blurred"))
    warning = client.fetch(batch.group, FACES).warnings[-1]
    assert "not deleted" in warning
    assert warning.endswith(": 00000000.jpg, 00000001.png")
    left = {path.name: path.read_bytes() for path in (FACES / "images").iterdir() if path.stem != "00000002"}
    assert left == own


@pytest.mark.parametrize("options", [[], ["--publish-folder"]])
def test_file_that_stays_after_another_batchs_erasure_keeps_its_row(image_node, client, capsys, options):
    for folder in (Path("sample"), Path("set")):
        folder.mkdir()
    for number in range(3):
        Path(f"set/{number}.png").write_bytes(make_picture(number).data)
    plain = make_picture(0).data
    Path("sample/0.png").write_bytes(plain[:-12] + png_chunk(b"tEXt", b"Comment\0sample") + plain[-12:])
    sample, later = (
        output(capsys, "submit", "--batch", name, "--key", "sam", "--wait", "1", *options)["link"]
        for name in ("sample", "set")
    )
    checkpoint(image_node)
    client.fetch(read_link(later), FACES)
    before = sorted(FACES.rglob("*.png")), list(read_metadata(FACES))
    assert run(["erase", sample, "--wait", "1", "--force", "--key", "sam"]) == 0
    checkpoint(image_node)
    assert len(client.fetch(read_link(later), FACES).erased) == 1
    assert (sorted(FACES.rglob("*.png")), list(read_metadata(FACES))) == before
    assert [run([command, str(FACES)]) for command in ("verify", "audit")] == [0, 0]


def test_withdrawal_of_a_strangers_registration_deletes_nothing(image_node, client):
    (batch,) = register(image_node, BATCH, 2).parts
    (copy,) = register(image_node, Path("copy"), 2, key=PRODUCER).parts
    put(image_node, Retract(target=copy, record=1, reason="not mine"), key=PRODUCER)
    client.fetch(batch, FACES)

    async def fetch_from_a_liar():
        async with (
            relay(
                image_node.url, lambda _, body: body.replace(b'"withdrawn": []', b'"withdrawn": [1]')
            ) as url,
            AsyncNodeClient(url) as liar,
        ):
            await liar.fetch(batch, FACES)

    with pytest.raises(CheckFailedError, match="not prove"):
        asyncio.run(fetch_from_a_liar())
    assert (FACES / "images/00000001.png").exists()


def test_second_fetch_keeps_added_rows_and_notes_and_names_replaced_files(image_node, client):
    batch, card = register(image_node, BATCH, 1), FACES / "README.md"
    client.fetch(batch.group, FACES)
    write_metadata(FACES, rows := [*read_metadata(FACES), {"file_name": "images/ours.png", "sex": "male"}])
    card.write_bytes(card.read_bytes() + b"\n## Our notes\n")
    (FACES / "images/00000000.png").write_bytes(portrait(1))
    replaced, saved = client.fetch(batch.group, FACES).warnings
    assert replaced.endswith("the registered ones: 00000000.png")
    assert saved.endswith("-changes/images/00000000.png")
    assert list(read_metadata(FACES)) == rows
    assert card.read_bytes().endswith(b"-->\n\n## Our notes\n")


@pytest.mark.parametrize("edit", [{"note": "checked by us"}, {"terms": "ours"}, {}])
def test_second_fetch_saves_an_edited_registration_file(image_node, client, edit):
    batch, file = register(image_node, BATCH, 1), FACES / "registration.json"
    client.fetch(batch.group, FACES)
    registered = file.read_bytes()
    content = json.loads(registered) | {"link": "https://example.org/earlier"} | edit
    file.write_text(own := json.dumps(content, sort_keys=True, separators=(",", ":")) + "\n")
    warnings = client.fetch(batch.group, FACES).warnings
    assert file.read_bytes() == registered
    assert len(warnings) == len(edit)
    assert [path.read_text() for path in Path(f"{FACES}-changes").glob("*")] == [own] * len(edit)


def test_stopped_fetch_says_where_it_saved_the_readers_version(image_node, client, caplog):
    def stop(_step, done, _total):
        if done == 2:
            raise InterruptedError

    batch, card = register(image_node, BATCH, 3), FACES / "README.md"
    client.fetch(batch.group, FACES, count=1)
    (FACES / "images/00000000.png").write_bytes(portrait(1))
    card.write_text(card.read_text().replace("\n# ", "\n# Our copy of ", 1))
    with pytest.raises(InterruptedError):
        client.fetch(batch.group, FACES, on_progress=stop)
    assert "-changes/images/00000000.png" in caplog.text
    assert "README-earlier-1.md" in caplog.text


@pytest.mark.parametrize(
    "labelled, is_saved", [((), False), ((1,), False), ((0, 1), False), ((0, 1, 2), True)]
)
def test_readers_labels_of_an_image_that_is_not_restored_are_saved(image_node, client, labelled, is_saved):
    (batch,) = register(image_node, BATCH, 3).parts
    client.fetch(batch, FACES)
    rows = [row | {"mine": 1} if at in labelled else row for at, row in enumerate(read_metadata(FACES))]
    write_metadata(FACES, rows)
    put(image_node, Retract(target=batch, record=1, reason="wrong"))
    (FACES / "images/00000002.png").unlink()
    client.fetch(batch, FACES, count=1)
    assert list(read_metadata(FACES)) == rows[:1]
    assert list(read_metadata(Path(f"{FACES}-changes"))) == ([rows[0], rows[2]] if is_saved else [])


@pytest.mark.parametrize(
    "name,edit",
    [
        ("croissant.json", lambda _: '{"name": "Ours"}'),
        ("croissant.json", lambda text: text.replace('"synthetic"', '"synthetic",\n  "Ours"')),
        ("README.md", lambda _: "# Ours\n"),
        ("README.md", lambda text: text.replace("tags:", "pretty_name: Ours\ntags:")),
        ("README.md", lambda text: text.replace("| `yaw` |", "| `blur` | my own measurements |\n| `yaw` |")),
    ],
)
def test_second_fetch_destroys_no_text_of_the_user(image_node, client, name, edit):
    batch, file = register(image_node, BATCH, 1), FACES / name
    client.fetch(batch.group, FACES)
    file.write_text(own := edit(file.read_text()))
    (warning,) = client.fetch(batch.group, FACES).warnings
    assert name in warning
    client.fetch(batch.group, FACES)
    assert list(contents(FACES).values()).count(own.encode()) == 1


def test_second_fetch_renews_its_own_texts_after_a_column_was_removed(image_node, client):
    batch = register(image_node, BATCH, 4)
    client.fetch(batch.group, FACES, count=1)
    write_metadata(FACES, [row | {"mine": 1} for row in read_metadata(FACES)])
    assert client.fetch(batch.group, FACES).warnings == ()
    write_metadata(
        FACES, [{name: row[name] for name in row if name != "mine"} for row in read_metadata(FACES)]
    )
    assert client.fetch(batch.group, FACES).warnings == ()
    assert client.audit_batch(FACES).is_exact


def test_marked_files_are_not_exact_and_the_suggested_commands_leave_the_marks_out(
    image_node, client, capsys
):
    marked = portrait(0)[:33] + png_chunk(b"caBX", b"a manifest") + portrait(0)[33:]
    batch = register(image_node, BATCH, 1, instead={0: marked})
    client.ask(lambda api: api.put_objects([marked]))
    client.fetch(batch.group, FACES)
    assert run(["audit", "faces", "--exact"]) == 2
    for command in capsys.readouterr().out.split("`")[-2].split(";"):
        assert run(shlex.split(command)[1:]) == 0
    assert run(["audit", "faces-exact", "--exact"]) == 0


def test_withdrawal_on_a_chain_without_a_trust_anchor_deletes_and_excuses_nothing(image_node, client):
    batch = register(image_node, BATCH, 2)
    client.fetch(batch.group, FACES)
    digest = batch.records[1].pixel_hash
    with ApiThread(image_node.genesis) as invented, NodeClient(invented.url) as other:
        put(
            invented,
            Retract(target=register(invented, Path("copy"), 2).parts[0], record=1, reason="invented"),
        )
        invented.seal(30)
        proof = other.ask(lambda api: api.evidence(digest, 0))

    def lie(path, body):
        if path == "/v1/evidence":
            return refusal(404, "no-such-path")
        return (
            proof
            if path == f"/v1/evidence/{digest.hex()}"
            else body.replace(b'"withdrawn": []', b'"withdrawn": [1]')
        )

    async def ask(question):
        async with relay(image_node.url, lie) as url, AsyncNodeClient(url) as liar:
            return await question(liar)

    assert (
        asyncio.run(ask(lambda liar: liar.audit(digest.hex(), regenerate=False))).result is Result.UNVOUCHED
    )
    with pytest.raises(CheckFailedError, match="not prove"):
        asyncio.run(ask(lambda liar: liar.fetch(batch.group, FACES)))
    (FACES / "images/00000001.png").unlink()
    assert asyncio.run(ask(lambda liar: liar.audit_batch(FACES))).result is Result.NOT_FOUND


def test_folder_with_only_junk_files_is_accepted(image_node, client):
    (FACES / "lost+found").mkdir(parents=True)
    (FACES / ".DS_Store").write_bytes(b"\0\0\0\1Bud1")
    (FACES / ".env").write_text("mine")
    batch = register(image_node, BATCH, 1)
    with pytest.raises(RefusedError, match=r"contains \.env"):
        client.fetch(batch.group, FACES)
    (FACES / ".env").unlink()
    assert client.fetch(batch.group, FACES).is_complete


def test_first_images_are_whole_people_and_pass_as_a_subset(image_node, client, capsys):
    batch = register(image_node, BATCH, 6)
    assert run(["fetch", batch.group.hex(), "--out", "faces", "--count", "3"]) == 0
    out = capsys.readouterr().out
    assert "FETCHED: 4 of 6" in out
    assert "audit faces --regenerate --subset" in out
    assert "No checkpoint covers this batch yet" in out
    assert [
        run([command, "faces", *flag]) for command in ("audit", "verify") for flag in ([], ["--subset"])
    ] == [1, 0, 1, 0]
    assert run(["audit", "faces", "--subset", "--exact"]) == 0
    assert client.fetch(batch.group, FACES, count=1).images == len(list(read_metadata(FACES))) == 4
    assert client.fetch(batch.group, FACES).kept == 4
    assert client.audit_batch(FACES).is_complete
    assert client.audit_batch(FACES).is_exact


def test_stranger_restores_a_batch_from_its_proof_without_a_node(
    image_node, client, capsys, monkeypatch, silent
):
    batch = register(image_node, BATCH, 4, parts=2)
    checkpoint(image_node)
    client.fetch(batch.group, Path("before"))
    put(image_node, Retract(target=batch.parts[1], record=1, reason="blurred"))
    checkpoint(image_node)
    assert not client.fetch(batch.group, FACES).awaits_checkpoint
    monkeypatch.setenv("FACECHAIN_API", silent)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", "stranger")
    network = image_node.genesis.network_id.hex()
    restore = ["fetch", "--from", "faces/batch.fcproof", "--out", "restored"]
    assert (run(restore), Path("restored").exists()) == (8, False)

    def stop(_step, done, _total):
        if done == 2:
            raise InterruptedError

    with pytest.raises(InterruptedError):
        restore_batch(FACES / "batch.fcproof", Path("restored"), network=network, on_progress=stop)
    capsys.readouterr()
    assert run([*restore, "--trust-network", network, "--verbose"]) == 0
    out = capsys.readouterr().out
    assert "2 from an earlier run" in out
    assert "No node was contacted" in out
    assert contents(Path("restored")) == contents(FACES)
    assert run(["verify", "restored", "--regenerate", "--trust-network", network]) == 0
    out = capsys.readouterr().out
    assert ("Proven:" in out, "Not known to be complete: 3 of the 4" in out, "\nComplete" in out) == (
        True,
        True,
        False,
    )
    assert restore_batch(Path("before/batch.fcproof"), Path("restored"), network=network).withdrawn == (
        "00000003",
    )
    assert (
        "you should delete them: 00000003.png"
        in restore_batch(FACES / "batch.fcproof", Path("before"), network=network).warnings[-1]
    )


def test_older_proof_brings_no_erased_image_back(image_node, client):
    batch = register(image_node, BATCH, 2)
    checkpoint(image_node)
    client.fetch(batch.group, FACES)
    older = Path("older.fcproof")
    older.write_bytes((FACES / "batch.fcproof").read_bytes())
    client.erase(FACES / "images/00000001.png", key=SUBMITTER, wait=1)
    checkpoint(image_node)
    client.fetch(batch.group, FACES)
    restore_batch(older, FACES, network=image_node.genesis.network_id.hex())
    assert [path.name for path in (FACES / "images").iterdir()] == ["00000000.png"]


def contents(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    "claims,why", [({"model": b"x" * 32}, "not the built-in"), ({"public": False}, "private")]
)
def test_only_public_portraits_are_restored(image_node, client, claims, why):
    batch = register(image_node, BATCH, 1, **claims)
    checkpoint(image_node)
    proof = client.proof(client.audit_batch(batch.group, regenerate=False)).content
    with pytest.raises(RefusedError, match=why):
        restore_batch(proof, FACES, network=image_node.genesis.network_id.hex())
    assert not FACES.exists()


@pytest.mark.parametrize("record", [1, None])
def test_older_proof_hides_no_withdrawal(image_node, client, record):
    batch = register(image_node, BATCH, 2)
    client.fetch(batch.group, FACES)
    shutil.copy(FACES / "batch.fcproof", "old.fcproof")
    put(image_node, Retract(target=batch.parts[0], record=record, reason="blurred"))
    assert run(["audit", "faces", "--proof", "new.fcproof", "--no-regenerate"]) == 7
    for subject in ("faces", "faces/images"):
        for proofs in permutations(("old.fcproof", "new.fcproof")):
            assert run(["verify", subject, *proofs, "--no-regenerate"]) == 7
    shutil.copy("new.fcproof", FACES)
    for proofs in ((), ("old.fcproof",)):
        assert run(["verify", "faces", *proofs, "--no-regenerate"]) == 7


def test_older_proof_restores_neither_an_erased_image_nor_a_withdrawn_batch(image_node, client):
    batch = register(image_node, BATCH, 2)
    client.fetch(batch.group, FACES)
    shutil.copy(FACES / "batch.fcproof", "old.fcproof")
    restore = ["fetch", "--from", "old.fcproof", "--out", "faces"]
    put(image_node, Erasure(batch=batch.parts[0], record=1).payload())
    client.fetch(batch.group, FACES)
    assert (run(restore), (FACES / "images/00000001.png").exists()) == (0, False)
    put(image_node, Retract(target=batch.model, record=None, reason="it leaked"))
    with pytest.raises(RefusedError, match="proof file in faces now records"):
        client.fetch(batch.group, FACES)
    assert (run(["verify", "faces"]), run(restore)) == (7, 7)


@pytest.mark.parametrize("is_refused, requests", [(False, 1), (True, 4)])
def test_proofs_of_withdrawals_come_in_one_request_if_the_node_allows(
    image_node, client, is_refused, requests
):
    (batch,), asked = register(image_node, BATCH, 4).parts, []
    client.fetch(batch, FACES)
    for record in (1, 2, 3):
        put(image_node, Retract(target=batch, record=record, reason="blurred"))

    def count(path, body):
        asked.append(path)
        return refusal(404, "no-such-path") if is_refused and path == "/v1/evidence" else body

    async def count_requests():
        asked.clear()
        async with relay(image_node.url, count) as url, AsyncNodeClient(url) as reader:
            await reader.fetch(batch, FACES)
        return sum(path.startswith("/v1/evidence") for path in asked)

    deleting, unchanged = asyncio.run(count_requests()), asyncio.run(count_requests())
    assert deleting - unchanged == requests
    assert [path.name for path in (FACES / "images").iterdir()] == ["00000000.png"]
