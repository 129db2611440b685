"""Change every field of true proof files, make up chains, let a node lie: nothing of it may be verified.

    PYTHONPATH=tests .venv/bin/python tests/tampering/check_evidence.py

The product and the stand-alone verifier (`docs/examples/verify_proof.py`) judge the same files and must agree, on the layer
that fails as well. The last line of output is JSON; the exit code is 0 when every tampering was caught by its own layer, no
forgery was verified, no lie was believed, and both verifiers agreed.
"""

import asyncio
import importlib.util
import json
import sys
import tempfile
import time
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from types import ModuleType

from facechain.client.auditing.image.audit import audit_hash
from facechain.client.auditing.trust.trust_store import TrustStore
from facechain.client.base.errors import ClientError
from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import Result, TrustAnchors, judge
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.payloads import Checkpoint
from support.api_thread import ApiThread
from support.chain import ADMIN, SUBMITTER, make_genesis
from support.pictures import make_picture, picture_batch
from support.reinstated import TARGETS
from support.submitting import PAST_MS
from tampering import absent, batches, forgeries, honest, reinstatements, returning
from tampering.fields import Tampering, tamperings

EXAMPLE = Path(__file__).parents[2] / "docs" / "examples" / "verify_proof.py"
ABSENCE_EXAMPLE = EXAMPLE.with_name("verify_absence.py")


def stand_alone(example: Path = EXAMPLE) -> ModuleType:
    """Load an example, which is no part of the package."""
    spec = importlib.util.spec_from_file_location(example.stem, example)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[example.stem] = module
    spec.loader.exec_module(module)
    return module


@dataclass(slots=True)
class Score:
    """What came of all attempts; the numbers are those of the JSON line."""

    tamperings: int = 0
    caught: int = 0
    wrong_layer: int = 0
    forgeries: int = 0
    forged_verified: int = 0
    lies: int = 0
    lies_believed: int = 0
    forks: int = 0
    forks_believed: int = 0
    disagreements: int = 0
    problems: list[str] = field(default_factory=list)

    @property
    def is_sound(self) -> bool:
        """Tell whether nothing went wrong."""
        wrong = (
            self.wrong_layer,
            self.forged_verified,
            self.lies_believed,
            self.forks_believed,
            self.disagreements,
        )
        return self.tamperings == self.caught and not any(wrong)

    def note(self, count: str, what: str) -> None:
        """Count a failure and say which."""
        setattr(self, count, getattr(self, count) + 1)
        self.problems.append(f"{count}: {what}")


def judged(proof: bytes, subject: Subject, own: TrustAnchors) -> tuple[str, str | None]:
    """Return the product's result and the layer that fails; `form` for bytes that are no proof file."""
    try:
        found = judge([Evidence.decode(proof)], subject, own)
    except DecodeError:
        return Result.FAILED.value, "form"
    failure = found.claims[0].verdict.failure
    return found.result.value, None if failure is None else failure.name


class Check:
    """Judges with both verifiers and keeps the score."""

    def __init__(self) -> None:
        self.score = Score()
        self.other = stand_alone()
        self.other_of_absence = stand_alone(ABSENCE_EXAMPLE)

    def both(self, what: str, proof: bytes, subject: Subject, own: TrustAnchors) -> tuple[str, str | None]:
        """Judge a file; the stand-alone verifier knows the network's id and nothing else."""
        found = judged(proof, subject, own)
        if own == TrustAnchors(network_id=own.network_id) and own.network_id is not None:
            hashes = {"file_hash": subject.file_hash, "pixel_hash": subject.pixel_hash}
            other = self.other.judge(proof, own.network_id, **hashes)
            # What is malformed inside is refused by the layer that comes to it.
            agree = other[0] == found[0] if found[1] == "form" else other == found
            if not agree:
                self.score.note("disagreements", f"{what}: {found} and {other}")
        return found

    def tamper(self, files: Iterable[honest.Honest], every: int = 1) -> None:
        """Judge true files, and each `every`-th tampering with them."""
        for file in files:
            own = TrustAnchors(network_id=file.network)
            truth = self.both(file.name, file.proof, honest.SUBJECT, own)
            assert truth == (file.result.value, None), f"{file.name}: {truth}"
            for item in list(tamperings(file.proof))[::every]:
                self._tamper(f"{file.name}, {item.what}", item, own)

    def _tamper(self, what: str, item: Tampering, own: TrustAnchors) -> None:
        result, layer = self.both(what, item.proof, honest.SUBJECT, own)
        if layer == "form":
            return  # no longer a proof file, so there is nothing to be fooled by
        self.score.tamperings += 1
        if result == Result.FAILED:
            self.score.caught += 1
            if layer != item.layer:
                self.score.note("wrong_layer", f"{what}: expected {item.layer}, got {layer}")
        else:
            self.score.problems.append(f"not caught: {what}: {result}")

    def tamper_absence(self, every: int = 1) -> None:
        """Judge true proofs of absence, and each `every`-th tampering with them."""
        for proof, result in zip(absent.honest(), (Result.NOT_FOUND, Result.UNVOUCHED), strict=True):
            assert self._both_of_absence("a proof of absence", proof) == (result.value, None)
            for item in list(absent.tamperings(proof))[::every]:
                what = f"absence, {item.what}"
                found, layer = self._both_of_absence(what, item.proof)
                if layer == "form":
                    continue
                self.score.tamperings += 1
                if found == Result.NOT_FOUND or (found == Result.UNVOUCHED and result == Result.UNVOUCHED):
                    self.score.problems.append(f"not caught: {what}: {found}")
                    continue
                self.score.caught += 1
                if layer not in {item.layer, None}:
                    self.score.note("wrong_layer", f"{what}: expected {item.layer}, got {layer}")

    def _both_of_absence(self, what: str, proof: bytes) -> tuple[str, str | None]:
        found = absent.judged(proof)
        other = self.other_of_absence.judge(proof, absent.GENESIS.network_id, absent.PIXELS)
        if other[0] != found[0] or (found[1] != "form" and other[1] != found[1]):
            self.score.note("disagreements", f"{what}: {found} and {other}")
        return found

    def forge(self, true: honest.Honest) -> None:
        """Judge the files of chains that strangers made up."""
        for item in forgeries.forgeries(Evidence.decode(true.proof)):
            self.score.forgeries += 1
            result, _ = self.both(item.what, item.evidence.encode(), forgeries.SUBJECT, item.own)
            if result not in {Result.FAILED, Result.UNVOUCHED}:
                self.score.note("forged_verified", item.what)

    def lie_about_reinstatements(self) -> None:
        """Judge files that fake a reinstatement, or hide a later withdrawal."""
        for what, history, lie in (item for name in TARGETS for item in reinstatements.lies(name)):
            self.score.lies += 1
            own = TrustAnchors(network_id=history.genesis.network_id)
            if self.both(what, lie.encode(), honest.SUBJECT, own)[0] not in {Result.FAILED, Result.WITHDRAWN}:
                self.score.note("lies_believed", what)

    def lie(self, every: int = 1) -> None:
        """Audit through a node that hands out true evidence but for one field."""
        picture = make_picture(1)
        with (
            ApiThread(make_genesis(heartbeat_ms=0, time_ms=PAST_MS)) as node,
            tempfile.TemporaryDirectory() as folder,
        ):
            payload, header = picture_batch([picture])
            node._call(node.node.put(SUBMITTER, payload, header))
            node.seal()
            node._call(node.node.put(ADMIN, Checkpoint(height=1, block_hash=node.block_hash(1))))
            node.seal()
            trust_store = TrustStore(Path(folder), node.genesis.network_id)
            truth = asyncio.run(_audit(node, picture.pixel_hash, trust_store, None))
            assert truth == Result.VERIFIED, truth
            for item in list(tamperings(asyncio.run(_evidence(node, picture.pixel_hash))))[::every]:
                self.score.lies += 1
                if asyncio.run(_audit(node, picture.pixel_hash, trust_store, item.proof)) == Result.VERIFIED:
                    self.score.note("lies_believed", item.what)

    def lie_about_batches(self) -> None:
        """Audit portraits whose author, folder, node or proof file lies."""
        for what, is_fooled in batches.attempts():
            self.score.lies += 1
            if is_fooled:
                self.score.note("lies_believed", what)

    def show_forks(self) -> None:
        """Show forks and retired keys to a reader who has seen the true checkpoint."""
        for what, is_fooled in returning.attempts():
            self.score.forks += 1
            if is_fooled:
                self.score.note("forks_believed", what)


class Liar(NodeApi):
    """Hands out one proof file, whatever it is asked for."""

    lie: bytes | None = None

    async def _download(self, path: str, query: dict[str, str] | None = None) -> bytes:
        if self.lie is not None and path.startswith("/v1/evidence/"):
            return self.lie
        return await super()._download(path, query)


async def _evidence(node: ApiThread, digest: bytes) -> bytes:
    async with NodeApi(node.url, token=node.token) as client:
        return await client.linked_evidence(digest, 0)


async def _audit(node: ApiThread, digest: bytes, trust_store: TrustStore, lie: bytes | None) -> str:
    async with Liar(node.url, token=node.token) as client:
        client.lie = lie
        try:
            found = await audit_hash(client, digest, trusted=trust_store.network_id, trust_store=trust_store)
        except ClientError as error:
            return error.diagnostics()
    return found.result.value


def run(files: Sequence[honest.Honest], *, every: int = 1) -> Score:
    """Do all checks, with each `every`-th tampering."""
    check = Check()
    check.tamper(files, every)
    check.tamper_absence(every)
    check.forge(files[0])
    check.lie(every)
    check.lie_about_reinstatements()
    check.lie_about_batches()
    check.show_forks()
    return check.score


def main() -> int:
    """Run everything and print the outcome."""
    started = time.monotonic()
    score = run(honest.honest_files())
    for problem in score.problems:
        sys.stderr.write(f"{problem}\n")
    counted = {name: value for name, value in asdict(score).items() if name != "problems"}
    sys.stdout.write(json.dumps({**counted, "seconds": round(time.monotonic() - started, 1)}) + "\n")
    return 0 if score.is_sound else 1


if __name__ == "__main__":
    sys.exit(main())
