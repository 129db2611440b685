"""Rita and Rob keep their data directories, proofs and folders, and ask current, lagging and forked nodes."""

import re
from dataclasses import dataclass
from pathlib import Path

from histories.model import Chain
from histories.promises.files import check_received, fetch_as_newcomer
from histories.steps.table import step
from histories.world.data_sets import PUBLIC, hashes_of, path_of

FAILED = 2
PROVEN = ("verified", "withdrawn", "disputed")


@dataclass(frozen=True)
class Proof:
    path: Path
    image: object
    result: str
    chain: Chain


def _is_current(world, at):
    return at in world.genuine and world.voting_side is None


def _ask(world, at, reader, line):
    """Run an online check. At a current node, whose operator confirms the chain, follow the advice to accept it."""
    chain, trusted = world.chain(at), world.chain_to(reader.checkpoint)
    answer = world.read(line, at, reader)
    world.check("honest-not-invalid", answer.code != FAILED, line, answer)
    if not chain.extends(trusted):
        if chain.height >= trusted.height:
            world.check("conflict-unverified", answer.code != 0, line, answer)
        elif answer.code == 0:
            world.check("behind-said", "behind" in answer.text, line, answer)
        if not _is_current(world, at) or not (advice := re.search(r"accept it: delete (\S+)", answer.text)):
            return answer
        for path in Path(advice[1]).parent.glob(Path(advice[1]).name):
            path.unlink()
        reader.checkpoint, reader.proofs = None, []
        return _ask(world, at, reader, line)
    has_evidence = answer.out or answer.code == 7  # `fetch` prints no result for a withdrawn set
    if chain.final_height > trusted.height and has_evidence:
        reader.checkpoint = chain.final
    advice = re.search(r"chain has passed block (\d+)", answer.text)
    if advice and _is_current(world, at) and chain.height <= int(advice[1]):
        while world.chain(at).height <= int(advice[1]):
            world.mine(at)
        return _ask(world, at, reader, line)
    return answer


def _expects_newcomers_answer(world, at, reader):
    """A reader whose checkpoint the network has given up gets advice only from a higher one by the same administrators."""
    chain, trusted = world.chain(at), world.chain_to(reader.checkpoint)
    has_advice = (
        chain.final_height >= trusted.height
        and chain.administrators == trusted.administrators == set(world.genesis.administrators)
    )
    return _is_current(world, at) and (chain.extends(trusted) or has_advice)


@step(10)
def audit(world, *, at, reader, data, image):
    named, proof = data.images[image], Path(f"{next(world.numbers)}.fcproof")
    line = f"audit {path_of(named)}"
    answer = _ask(world, at, reader, f"{line} --proof {proof}")
    chain = world.chain(at)
    expected = chain.result(named.pixel_hash)
    if answer.result in PROVEN and proof.exists():
        reader.proofs.append(Proof(proof, named, answer.result, chain))
    trusted = world.chain_to(reader.checkpoint)
    is_retired = len(chain.administrators & trusted.administrators) < chain.quorum
    if is_retired and not chain.extends(trusted) and not trusted.of_pixels(named.pixel_hash):
        world.check("conflict-unverified", answer.code != 0, "retired keys", answer)
    fresh = world.read(line, at)
    if expected == "not-found":  # a node without peers cannot rule out that it has missed blocks
        expected = "cannot-tell"
    is_pruned = at.is_pruned and "pruned" in fresh.text and fresh.code not in {0, FAILED}
    world.check("newcomer-right", fresh.result == expected or is_pruned, f"expected {expected}", fresh)
    if _expects_newcomers_answer(world, at, reader):
        world.check(
            "returning-as-newcomer", answer.result == fresh.result, f"expected {fresh.result}", answer
        )
    return True


@step(8)
def fetch(world, *, at, reader, data):
    chain = world.chain(at)
    if data.kind not in PUBLIC or not (batch := data.batch_on(chain)):
        return False
    folder = Path(f"{reader.folder}-{batch.hex()[:8]}")
    before, removed = hashes_of(folder.rglob("*.png")), reader.removed[folder]
    line = f"fetch {world.name_of(batch, at)} --out {folder}"
    answer = _ask(world, at, reader, line)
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
        for file in filter(chain.is_removed, (claim.file for claim in chain.sets[batch])):
            world.check("removed-stays-out", file not in after, f"{file.hex()} was not deleted", answer)
            removed.setdefault(file, chain.height)
    if before and _expects_newcomers_answer(world, at, reader):
        fresh, files = fetch_as_newcomer(world, at, data)
        if "fetch into a new folder" in answer.err:
            suffix = f"-{next(world.numbers)}"
            answer = _ask(world, at, reader, line + suffix)
            after = hashes_of(Path(f"{folder}{suffix}").rglob("*.png"))
        lacking = {claim.file for claim in chain.sets[batch]} & files - after
        is_same = answer.code == fresh.code or {answer.code, fresh.code} == {0, 1}
        world.check(
            "returning-as-newcomer", is_same and not lacking, f"expected exit code {fresh.code}", answer
        )
    return answer.code == 0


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
