"""Proof files in which a node fakes a reinstatement, or hides the withdrawal that followed one.

Each lie is put together from true parts of the same chain.
"""

from collections.abc import Iterator
from dataclasses import replace

from facechain.consensus.audit.counting_statements import stage_ids
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.reinstatement import ImageWithdrawals, WithdrawalHeights
from facechain.consensus.state import StageEntry, prove_history
from support.chain import ADMIN, SUBMITTER
from support.reinstated import History
from support.statements import reinstate, withdraw


def lies(name: str) -> Iterator[tuple[str, History, Evidence]]:
    """Yield lies about the target `name`, which is in truth withdrawn in each of them."""
    history = History(version=2)
    target, proofs = history.targets[name], []
    history.upgrade()
    for key, payload in (
        (SUBMITTER, withdraw(target)),
        (ADMIN, reinstate(target)),
        (SUBMITTER, withdraw(target)),
    ):
        history.mine(key, payload)
        history.checkpoint()
        proofs.append(history.evidence(linked=True))
    first, reinstated, again = proofs
    for when, true in (("withdrawn", first), ("withdrawn again", again)):
        hidden = _without(true, lambda item: item.kind is Kind.RETRACT)
        made = {
            "no withdrawal": hidden,
            "the format of version 2": replace(hidden, entries=None),
            "no stage entries": replace(hidden, entries=replace(true.entries, stages=())),
            "invented heights": _with_invented_heights(true),
            "the entries of another block": replace(
                hidden,
                entries=reinstated.entries,
                counts=reinstated.counts,
                batch_entry=reinstated.batch_entry,
            ),
            "no stage": _without(hidden, lambda item: item.id == target.statement),
        }
        yield from ((f"{name} {when}: {what}", history, lie) for what, lie in made.items())
    yield (
        f"{name}: the undone withdrawal for the later one",
        history,
        with_statement_of(first, hidden, history, Kind.RETRACT),
    )


def _without(evidence, is_left_out):
    fewer = replace(
        evidence, statements=tuple(item for item in evidence.statements if not is_left_out(item.statement))
    )
    entries = dict(zip(stage_ids(evidence), evidence.entries.stages, strict=True))
    return replace(fewer, entries=replace(evidence.entries, stages=tuple(map(entries.get, stage_ids(fewer)))))


def _with_invented_heights(evidence):
    heights = WithdrawalHeights(latest=1, reinstated=evidence.anchor.height + 1)

    def cleared(proof):
        entry = StageEntry.decode(proof.value)
        value = replace(entry, retracted_height=0, heights=heights).encode()
        return replace(proof, value=value) if entry.retracted_height else proof

    image = evidence.counts.withdrawn
    image = replace(image, value=image.value and ImageWithdrawals(count=0, heights=heights).encode())
    return replace(
        evidence,
        batch_entry=cleared(evidence.batch_entry),
        counts=replace(evidence.counts, withdrawn=image),
        entries=replace(evidence.entries, stages=tuple(map(cleared, evidence.entries.stages))),
    )


def with_statement_of(older: Evidence, newer: Evidence, history: History, kind: Kind) -> Evidence:
    """Add the statement of `kind` from an older proof to a newer one, with a true path for its block."""
    proof = next(item for item in older.statements if item.statement.kind is kind)
    block = older.blocks[proof.block]
    path = prove_history(history.builder.states[newer.anchor.hash], block.sealed.height)
    return replace(
        newer,
        blocks=(*newer.blocks, replace(block, path=path)),
        statements=(*newer.statements, replace(proof, block=len(newer.blocks))),
    )
