"""All commands give one answer for an image, and one for a batch, in any form and whatever was withdrawn.

Two keys register overlapping batches. The expected answers come from `History`, which restates the rule with sets.
"""

import json
import random
import re
import shutil
import urllib.request
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import (
    NodeClient,
)
from facechain.client.auditing.image.registration_evidence import CLAIMS_MAX
from facechain.consensus.payloads import Retract
from facechain.consensus.reinstatement import Target
from facechain.consensus.withhold_or_erase_requests import Erasure
from support.chain import ADMIN, PRODUCER, SUBMITTER
from support.forms import FORMS, LOOSE_FORMS
from support.portrait_batches import checkpoint, photograph, put, register
from support.statements import reinstate, withdraw
from support.submitting import serve

SIZES = (2, 4, 3)
FALSE = 3
"""The index of a photograph, which only the largest batch has."""


@dataclass
class History:
    node: object
    batches: list = field(default_factory=list)
    keys: list = field(default_factory=list)
    withdrawn: set = field(default_factory=set)
    erased: set = field(default_factory=set)

    def add(self, count, key):
        folder = Path(f"batch{len(self.batches)}")
        self.batches.append(register(self.node, folder, count, key=key, instead={FALSE: photograph()}))
        self.keys.append(key)

    def act(self, rng):
        number = rng.randrange(len(self.batches))
        batch, key = self.batches[number], self.keys[number]
        index = rng.randrange(len(batch.files))
        move = rng.choice(["image"] * 5 + ["batch", "model", "clustering", "erase", "erase", "reinstate"])
        if move == "erase":
            put(self.node, Erasure(batch=batch.parts[0], record=index).payload(), key=key)
            self.erased.add((number, index))
        elif move == "reinstate" and self.withdrawn:
            target = rng.choice(sorted(self.withdrawn, key=str))
            put(self.node, reinstate(target), key=ADMIN)
            self.withdrawn.remove(target)
        else:
            statement = {"model": batch.model, "clustering": batch.clustering}.get(move, batch.parts[0])
            target = Target(statement=statement, record=index if move == "image" else None)
            if target not in self.withdrawn:
                put(self.node, withdraw(target), key=key)
                self.withdrawn.add(target)

    def first_with(self, index):
        return next(number for number, batch in enumerate(self.batches) if index < len(batch.files))

    def is_whole_withdrawn(self, number):
        batch = self.batches[number]
        return bool(self.withdrawn & {Target(statement=batch.parts[0]), Target(statement=batch.model)})

    def is_record_withdrawn(self, number, index):
        image = Target(statement=self.batches[number].parts[0], record=index)
        return image in self.withdrawn or self.is_whole_withdrawn(number)

    def withdrawn_in(self, number):
        return {
            index
            for index in range(len(self.batches[number].files))
            if self.is_record_withdrawn(number, index)
            or self.is_record_withdrawn(self.first_with(index), index)
        }

    def erased_in(self, number):
        return {
            index
            for other, index in self.erased
            if index < len(self.batches[number].files)
            and (other == number or self.keys[other] is self.keys[self.first_with(index)])
        }


@pytest.fixture
def history(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    node = serve(monkeypatch, tmp_path / "objects", version=3)
    yield History(node)
    node.__exit__(None, None, None)


@pytest.fixture
def client(history, data_dir):
    with NodeClient(network=history.node.genesis.network_id.hex()) as opened:
        yield opened


@pytest.fixture
def command(history, data_dir, capsys):
    """A function that runs a command with --json, and returns its exit code and the objects that it printed."""

    def run_command(*arguments):
        trust = () if arguments[0] == "list" else ("--trust-network", history.node.genesis.network_id.hex())
        code = run([*map(str, arguments), *trust, "--json"])
        text, found = capsys.readouterr().out, []
        while text := text.lstrip():
            item, end = json.JSONDecoder().raw_decode(text)
            text, found = text[end:], [*found, item]
        return code, found

    return run_command


def page(node, path):
    with urllib.request.urlopen(node.url + path) as answer:
        return answer.read().decode()


def withdrawn_lines(command, *arguments):
    """Return an audit's exit code, and the pixel hashes of the images whose lines say "withdrawn"."""
    code, lines = command(*arguments, "--no-regenerate")
    return code, {line["claims"][0]["story"]["pixel_hash"] for line in lines if line["result"] == "withdrawn"}


def check_pixels(history, command, index):
    number = history.first_with(index)
    file, record = history.batches[number].files[index], history.batches[number].records[index]
    heading = re.search("<h1>.*?</h1>", page(history.node, f"/image/{record.pixel_hash.hex()}"), re.DOTALL)[0]
    answers = {
        "audit": command("audit", file, "--no-regenerate", "--proof", "image.fcproof")[0],
        "verify": command("verify", file, "image.fcproof")[0],
        "detect": command("detect", file, "--no-regenerate")[0],
        "page": 7 if "withdrawn" in heading else 0,
    }
    assert answers == dict.fromkeys(answers, 7 if history.is_record_withdrawn(number, index) else 0), index


def check_batch(history, client, command, number):
    """Compare the answers about a batch, and save its proof file."""
    batch, withdrawn, proof = history.batches[number], history.withdrawn_in(number), f"{number}.fcproof"
    (batch_id,), expected = batch.parts, {batch.records[index].pixel_hash.hex() for index in withdrawn}
    answers = {
        "folder": withdrawn_lines(command, "audit", batch.folder, "--proof", proof),
        "id": withdrawn_lines(command, "audit", batch_id.hex()),
        "verify": withdrawn_lines(command, "verify", batch.folder, proof),
    }
    assert answers == dict.fromkeys(answers, (7 if expected else 0, expected)), number
    flagged = re.findall(
        r'image/(\w+)[^"]*" class="against"', page(history.node, f"/statement/{batch_id.hex()}")
    )
    assert set(flagged) == expected
    assert set(map(int, client.compliance(batch_id, sample=1).withdrawn)) == withdrawn
    assert client.audit_batch(batch.folder, regenerate=False).exit_code == (7 if expected else 0)


def check_list(history, command):
    entries = {entry["id"]: entry for entry in command("list")[1][0]["data_sets"]}
    for number, batch in enumerate(history.batches):
        entry, withdrawn = entries[batch.parts[0].hex()], history.withdrawn_in(number)
        erased = history.erased_in(number)
        assert entry["removed_images"] == len(withdrawn | erased), number
        assert (entry["result"] == "withdrawn") is (len(withdrawn) == len(batch.files)), number


def check_form(history, command, number, form):
    """The author's own folder, with its withdrawn images, in another form. Loose images are judged by their pixels."""
    batch, proofs = history.batches[number], [f"{other}.fcproof" for other in range(len(history.batches))]
    shutil.copy(proofs[number], batch.folder / "batch.fcproof")
    path = FORMS[form](batch.folder, Path(f"form{number}"))
    withdrawn = history.withdrawn_in(number)
    if form in LOOSE_FORMS:
        withdrawn = {
            index for index in withdrawn if history.is_record_withdrawn(history.first_with(index), index)
        }
    expected = (7 if withdrawn else 0, {batch.records[index].pixel_hash.hex() for index in withdrawn})
    assert withdrawn_lines(command, "audit", path) == expected, form
    assert withdrawn_lines(command, "verify", path, *proofs) == expected, form


def check_fetch(history, command, number, folder):
    batch, withdrawn = history.batches[number], history.withdrawn_in(number)
    code, printed = command("fetch", batch.parts[0].hex(), "--out", folder)
    if history.is_whole_withdrawn(number):
        assert code == 7
        assert not folder.exists() or command("verify", folder, "--no-regenerate")[0] == 7
        return
    left = set(range(len(batch.files))) - withdrawn - history.erased_in(number)
    assert set(map(int, printed[0]["withdrawn"])) == withdrawn
    assert {int(file.stem) for file in (folder / "images").iterdir()} == left
    assert code == (0 if left else 7 if len(withdrawn) == len(batch.files) else 1)
    assert [command(name, folder, "--no-regenerate")[0] for name in ("audit", "verify")] == [0, 0]
    if FALSE in left:
        assert [command("audit", path)[0] for path in (folder, batch.files[FALSE])] == [2, 2]


@pytest.mark.parametrize("seed", range(5))
def test_commands_agree_after_random_withdrawals(history, client, command, seed):
    rng = random.Random(seed)
    for count in rng.sample(SIZES, len(SIZES)):
        history.add(count, rng.choice((SUBMITTER, PRODUCER)) if history.batches else PRODUCER)
    files = [file.read_bytes() for file in history.batches[history.first_with(FALSE)].files]
    client.ask(lambda api: api.put_objects(files))
    for number, batch in enumerate(history.batches):
        assert client.fetch(batch.parts[0], Path(f"early{number}")).is_complete
    check_list(history, command)
    for _ in range(6):
        history.act(rng)
    checkpoint(history.node)
    check_list(history, command)
    for index in range(max(SIZES)):
        check_pixels(history, command, index)
    for number in range(len(SIZES)):
        check_batch(history, client, command, number)
    for number in range(len(SIZES)):
        check_form(history, command, number, list(FORMS)[(seed * len(SIZES) + number) % len(FORMS)])
        for name in ("early", "late"):
            check_fetch(history, command, number, Path(f"{name}{number}"))


def test_withdrawal_in_a_batch_beyond_the_registrations_that_an_audit_reads(history, client):
    for _ in range(CLAIMS_MAX + 1):
        history.add(2, SUBMITTER)
    (last,), folder = history.batches[-1].parts, Path("faces")
    client.fetch(last, folder)
    put(history.node, Retract(target=last, record=1, reason="blurred"))
    assert client.fetch(last, folder).withdrawn == ("00000001",)
    assert client.audit_batch(folder).is_proven


def test_list_marks_a_batch_whose_images_are_all_withdrawn_in_an_earlier_one(history, command):
    history.add(3, PRODUCER)
    history.add(2, SUBMITTER)
    put(history.node, Retract(target=history.batches[0].parts[0], record=None, reason="wrong"), key=PRODUCER)
    entries = command("list")[1][0]["data_sets"]
    assert [(entry["result"], entry["removed_images"]) for entry in entries] == [
        ("withdrawn", 2),
        ("withdrawn", 3),
    ]
