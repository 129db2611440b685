"""All commands give one answer for an image, and one for a batch, in any form and whatever was withdrawn.

Two keys register overlapping batches. The expected answers come from `History`, which restates the rule with sets.
"""

import random
import re
import urllib.request
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import pytest

from facechain.consensus.payloads import Retract
from facechain.consensus.reinstatement import Target
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.client import (
    Finding,
    NodeClient,
    Result,
    verify_batch_proof,
    verify_data_set,
    verify_proof,
)
from facechain.node.client.auditing.registration_evidence import CLAIMS_MAX
from facechain.node.client.fetching.fetch import BatchWithdrawn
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


def page(node, path):
    with urllib.request.urlopen(node.url + path) as answer:
        return answer.read().decode()


def withdrawn_lines(audit, *arguments, **options):
    """Return a batch's audit, and the positions of the images whose lines say "withdrawn"."""
    lines = []
    found = audit(*arguments, on_image=lines.append, regenerate=False, **options)
    return found, {index for index, line in enumerate(lines) if line.audit.result is Result.WITHDRAWN}


def check_pixels(history, client, index):
    number = history.first_with(index)
    file, record = history.batches[number].files[index], history.batches[number].records[index]
    is_withdrawn = history.is_record_withdrawn(number, index)
    audit = client.audit(file, regenerate=False)
    network = history.node.genesis.network_id.hex()
    heading = re.search("<h1>.*?</h1>", page(history.node, f"/image/{record.pixel_hash.hex()}"), re.DOTALL)[0]
    answers = {
        "audit": audit.result is Result.WITHDRAWN,
        "verify": verify_proof(file, client.proof(audit).content, network=network).result is Result.WITHDRAWN,
        "detect": client.detect(file, regenerate=False).found.finding is Finding.WITHDRAWN,
        "page": "withdrawn" in heading,
    }
    assert answers == dict.fromkeys(answers, is_withdrawn), index


def check_batch(history, client, number):
    batch, expected = history.batches[number], history.withdrawn_in(number)
    (batch_id,), network = batch.parts, history.node.genesis.network_id.hex()
    of_folder, in_folder = withdrawn_lines(client.audit_batch, batch.folder)
    of_id, in_id = withdrawn_lines(client.audit_batch, batch_id)
    proof = client.proof(of_folder).content
    offline, in_proof = withdrawn_lines(verify_batch_proof, batch.folder, proof, network=network)
    flagged = re.findall(r'image/(\w+)" class="against"', page(history.node, f"/statement/{batch_id.hex()}"))
    answers = {
        "folder": in_folder,
        "id": in_id,
        "verify": in_proof,
        "page": {index for index, record in enumerate(batch.records) if record.pixel_hash.hex() in flagged},
        "compliance": set(map(int, client.compliance(batch_id, sample=1).withdrawn)),
    }
    assert answers == dict.fromkeys(answers, expected), number
    assert {found.exit_code for found in (of_folder, of_id, offline)} == {7 if expected else 0}


def check_form(history, client, number, form):
    """The author's own folder, with its withdrawn images, in another form. Loose images are judged by their pixels."""
    batch, network = history.batches[number], history.node.genesis.network_id.hex()
    proofs = [
        client.proof(client.audit_batch(item.parts[0], regenerate=False)).content for item in history.batches
    ]
    (batch.folder / "batch.fcproof").write_bytes(proofs[number])
    path = FORMS[form](batch.folder, Path(f"form{number}"))
    expected = history.withdrawn_in(number)
    if form in LOOSE_FORMS:
        expected = {
            index for index in expected if history.is_record_withdrawn(history.first_with(index), index)
        }
    for audit in (client.audit_data_set, partial(verify_data_set, proofs=proofs, network=network)):
        lines = []
        assert audit(path, regenerate=False, on_image=lines.append).exit_code == (7 if expected else 0), form
        withdrawn = {line.audit.digest for line in lines if line.audit.result is Result.WITHDRAWN}
        assert withdrawn == {batch.records[index].pixel_hash for index in expected}, form


def check_fetch(history, client, number, folder):
    batch, withdrawn = history.batches[number], history.withdrawn_in(number)
    if history.is_whole_withdrawn(number):
        with pytest.raises(BatchWithdrawn):
            client.fetch(batch.parts[0], folder)
        return
    fetched = client.fetch(batch.parts[0], folder)
    left = set(range(len(batch.files))) - withdrawn - history.erased_in(number)
    assert set(map(int, fetched.withdrawn)) == withdrawn
    assert {int(file.stem) for file in (folder / "images").iterdir()} == left
    assert fetched.exit_code == (0 if left else 7 if len(withdrawn) == len(batch.files) else 1)
    found = client.audit_batch(folder, regenerate=False)
    network = history.node.genesis.network_id.hex()
    offline = verify_batch_proof(folder, client.proof(found).content, network=network, regenerate=False)
    assert (found.exit_code, offline.exit_code) == (0, 0)
    if FALSE in left:
        assert client.audit_batch(folder).result is client.audit(batch.files[FALSE]).result is Result.FAILED


@pytest.mark.parametrize("seed", range(5))
def test_commands_agree_after_random_withdrawals(history, client, seed):
    rng = random.Random(seed)
    for count in rng.sample(SIZES, len(SIZES)):
        history.add(count, rng.choice((SUBMITTER, PRODUCER)) if history.batches else PRODUCER)
    files = [file.read_bytes() for file in history.batches[history.first_with(FALSE)].files]
    client.ask(lambda api: api.put_objects(files))
    for number, batch in enumerate(history.batches):
        assert client.fetch(batch.parts[0], Path(f"early{number}")).is_complete
    for _ in range(6):
        history.act(rng)
    checkpoint(history.node)
    for index in range(max(SIZES)):
        check_pixels(history, client, index)
    for number in range(len(SIZES)):
        check_batch(history, client, number)
        check_form(history, client, number, list(FORMS)[(seed * len(SIZES) + number) % len(FORMS)])
        for name in ("early", "late"):
            check_fetch(history, client, number, Path(f"{name}{number}"))


def test_withdrawal_in_a_batch_beyond_the_registrations_that_an_audit_reads(history, client):
    for _ in range(CLAIMS_MAX + 1):
        history.add(2, SUBMITTER)
    (last,), folder = history.batches[-1].parts, Path("faces")
    client.fetch(last, folder)
    put(history.node, Retract(target=last, record=1, reason="blurred"))
    assert client.fetch(last, folder).withdrawn == ("00000001",)
    assert client.audit_batch(folder).is_proven
