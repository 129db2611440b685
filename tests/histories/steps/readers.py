"""Rita and Rob keep their data directories, proofs and folders, and ask current, lagging and forked nodes."""

import json
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

from histories.model import Chain
from histories.promises.files import check_received, fetch_as_newcomer, is_due
from histories.steps.table import step
from histories.world.data_sets import PUBLIC, hashes_of, own_images, path_of

FAILED, WITHDRAWN = 2, 7
PROVEN = ("verified", "withdrawn", "disputed")


@dataclass(frozen=True)
class Proof:
    path: Path
    image: object
    result: str
    chain: Chain


def _is_current(world, at):
    return at in world.genuine and world.voting_side is None


def ask(world, at, reader, line):
    """Run an online check. At a current node, whose operator confirms the chain, follow the advice to accept it."""
    chain, trusted = world.chain(at), world.chain_to(reader.checkpoint)
    answer = world.read(line, at, reader)
    world.check("honest-not-invalid", answer.code != FAILED, line, answer)
    if not chain.extends(trusted):
        if chain.height >= trusted.height:
            world.check("conflict-unverified", answer.code != 0, line, answer)
        elif answer.code == 0:
            world.check("behind-said", "behind" in answer.text and not line.startswith("audit"), line, answer)
        if not _is_current(world, at) or not (advice := re.search(r"accept it: delete (\S+)", answer.text)):
            return answer
        for path in Path(advice[1]).parent.glob(Path(advice[1]).name):
            path.unlink()
        reader.checkpoint, reader.proofs = None, []
        return ask(world, at, reader, line)
    has_evidence = answer.out or answer.code == WITHDRAWN  # `fetch` prints no result for a withdrawn set
    if chain.final_height > trusted.height and has_evidence:
        reader.checkpoint = chain.final
    advice = re.search(r"chain has passed block (\d+)", answer.text)
    if advice and _is_current(world, at) and chain.height <= int(advice[1]):
        while world.chain(at).height <= int(advice[1]):
            world.mine(at)
        return ask(world, at, reader, line)
    return answer


def _expects_newcomers_answer(world, at, reader):
    """A reader whose checkpoint the network has given up gets advice only from a higher one by the same administrators."""
    chain, trusted = world.chain(at), world.chain_to(reader.checkpoint)
    has_advice = (
        chain.final_height >= trusted.height
        and chain.administrators == trusted.administrators == set(world.genesis.administrators)
    )
    return _is_current(world, at) and (chain.extends(trusted) or has_advice)


@step(5)
def audit(world, *, at, reader, data, image):
    named, proof = data.images[image], Path(f"{next(world.numbers)}.fcproof")
    line = f"audit {path_of(named)}"
    answer = ask(world, at, reader, f"{line} --proof {proof}")
    chain = world.chain(at)
    expected = chain.result(named.pixel_hash)
    if answer.result in PROVEN and proof.exists():
        reader.proofs.append(Proof(proof, named, answer.result, chain))
    trusted = world.chain_to(reader.checkpoint)
    is_retired = len(chain.administrators & trusted.administrators) < chain.quorum
    if is_retired and not chain.extends(trusted) and not trusted.of_pixels(named.pixel_hash):
        world.check("conflict-unverified", answer.code != 0, "retired keys", answer)
    fresh = world.read(line, at)
    if expected == "not-found" and not (world.is_sole_producer(at) and chain.height):
        expected = "cannot-tell"  # a node without peers cannot rule out that it has missed blocks
    if expected == "verified" and not world.is_sole_producer(at) and "has no peers" in fresh.text:
        expected = "cannot-tell"  # it may not know of a withdrawal
    is_pruned = at.is_pruned and "pruned" in fresh.text and fresh.code not in {0, FAILED}
    world.check("newcomer-right", fresh.result == expected or is_pruned, f"expected {expected}", fresh)
    if _expects_newcomers_answer(world, at, reader):
        world.check(
            "returning-as-newcomer", answer.result == fresh.result, f"expected {fresh.result}", answer
        )
    return True


def check_unknown(world, at):
    """Audit an image of no set, at a node that has a peer or mines alone."""
    if at.is_pruned or not world.chain(at).height:
        return False
    answer = world.read(f"audit {path_of(own_images(0)[0])}", at)
    world.check("unknown-not-found", (answer.result, answer.code) == ("not-found", 1), answer)
    return True


@step(1)
def audit_unknown(world):
    return world.is_sole_producer(world.lab) and check_unknown(world, world.lab)


def folder_of(reader, batch):
    return Path(f"{reader.folder}-{batch.hex()[:8]}")


def _check_table(world, folder):
    if (table := folder / "metadata.jsonl").exists():
        listed = {folder / json.loads(line)["file_name"] for line in table.read_text().splitlines()}
        world.check("table-lists-folder", listed == set(folder.glob("images/*.png")), *sorted(listed))


def _check_unaltered(world, answer):
    world.check("fetched-not-altered", answer.code != FAILED, answer)


@step(2, spoils=("nothing", "changed", "deleted"))
def check_folder(world, *, at, reader, data, spoils):
    """Let a newcomer audit a reader's folder as it is, and then a copy with one image changed or deleted."""
    chain = world.chain(at)
    if not (batch := data.batch_on(chain)) or not any((folder := folder_of(reader, batch)).glob("*.fcproof")):
        return False
    answer = world.read(f"audit {folder}", at)
    _check_unaltered(world, answer)
    paths = {file: path for path in sorted(folder.rglob("*.png")) for file in hashes_of([path])}
    claims = [claim for claim in chain.sets[batch] if claim.file in paths]
    if any(chain.result(claim.pixels) == "withdrawn" for claim in claims):
        world.check("folder-fault-noticed", answer.code != 0, "a withdrawn image", answer)
    due = [
        paths[claim.file] for claim in claims if is_due(world, at, claim.file) and claim not in chain.dropped
    ]
    if answer.code == 0 and due and spoils != "nothing":
        copy = shutil.copytree(folder, Path(f"spoiled-{next(world.numbers)}"))
        path = copy / due[0].relative_to(folder)
        path.unlink()
        if spoils == "changed":
            path.write_bytes(own_images(0)[0].data)
        answer = world.read(f"audit {copy}", at)
        is_noticed = answer.code == FAILED if spoils == "changed" else answer.code != 0
        world.check("folder-fault-noticed", is_noticed, spoils, answer)
    return True


def _predict_fetch(world, at, reader, data):
    """A fetch must succeed where the set was uploaded, unless something was lost, hidden or taken back in full."""
    chain = world.chain(at)
    if world.lost_statements(at) or not chain.extends(world.chain_to(reader.checkpoint)):
        return None
    if not chain.is_batch_valid(data.batch_on(chain)):
        return False
    if (
        data.number not in at.given
        or at.is_pruned
        or at.hidden.ever
        or len(world.branches) > 1
        or chain.suspect_since
    ):
        return None
    files = [image.file_hash for image in data.images]
    is_complete = all(is_due(world, at, file) or chain.is_removed(file) for file in files)
    return True if is_complete and is_due(world, at, files[-1]) else None


@step(5)
def fetch(world, *, at, reader, data):
    chain = world.chain(at)
    if data.kind not in PUBLIC or not (batch := data.batch_on(chain)):
        return False
    folder, succeeds = folder_of(reader, batch), _predict_fetch(world, at, reader, data)
    before, removed = hashes_of(folder.rglob("*.png")), reader.removed[folder]
    if data.has_attachments and data.kind != "labelled" and (folder / "metadata.jsonl").exists():
        succeeds = None  # it was first fetched without the file list, and stays without the attachments
    line = f"fetch {world.name_of(batch, at)} --out {folder}"
    answer = ask(world, at, reader, line)
    world.expect(answer, succeeds=succeeds)
    if any(folder.glob("*.fcproof")):
        _check_unaltered(world, world.read(f"verify {folder}", at))
    after, chain = hashes_of(folder.rglob("*.png")), world.chain(at)
    check_received(world, at, data, after - before)
    for file, height in list(removed.items()):
        if file in after and chain.reinstated_height(chain.first(file).pixels) > height:
            del removed[file]
        else:
            world.check("removed-stays-out", file not in after, file.hex(), answer)
    for file in filter(
        chain.is_removed, (before - after) & {claim.file for claim in chain.sets[batch]}
    ):  # also if the fetch failed afterwards
        removed.setdefault(file, chain.height)
    if answer.code in {0, 1} and answer.out:
        _check_table(world, folder)
        for file in filter(chain.is_removed, (claim.file for claim in chain.sets[batch])):
            world.check("removed-stays-out", file not in after, f"{file.hex()} was not deleted", answer)
            removed.setdefault(file, chain.height)
    if before and _expects_newcomers_answer(world, at, reader):
        fresh, files = fetch_as_newcomer(world, at, data)
        if "fetch into a new folder" in answer.err:
            suffix = f"-{next(world.numbers)}"
            answer = ask(world, at, reader, line + suffix)
            after = hashes_of(Path(f"{folder}{suffix}").rglob("*.png"))
        lacking = {claim.file for claim in chain.sets[batch]} & files - after
        is_same = answer.code == fresh.code or {answer.code, fresh.code} == {0, 1}
        world.check(
            "returning-as-newcomer", is_same and not lacking, f"expected exit code {fresh.code}", answer
        )
    return answer.code == 0 or after != before


@step(3, age=(1, 2, 3, 9))
def verify_old_proof(world, *, reader, age):
    if not reader.proofs:
        return False
    proof, trusted = reader.proofs[-age:][0], world.chain_to(reader.checkpoint)
    answer = world.read(f"verify {path_of(proof.image)} {proof.path}", world.lab, reader)
    world.check("honest-not-invalid", answer.code != FAILED, answer)
    final, pixels = world.chain_to(proof.chain.final), proof.image.pixel_hash
    if (
        trusted.extends(final)
        and final.claims == proof.chain.claims
        and final.height + 2 >= proof.chain.height
        and final.result(pixels) == proof.result
    ):
        world.check("final-proof-lasts", answer.result == proof.result, f"expected {proof.result}", answer)
    if not proof.chain.extends(trusted) and proof.chain.of_pixels(pixels)[0].height >= trusted.height:
        world.check("conflict-unverified", answer.code != 0, answer)
    return True
