"""Advises a node that cannot prove old checkpoints, for `db snapshot import` and `facechain doctor`.

An auditor knows only the administrators of the genesis. After they have changed, every proof file needs the
checkpoint that introduced the new ones. A node proves that checkpoint with undo data, which a snapshot lacks.
"""

from collections.abc import Collection
from pathlib import Path

from facechain.consensus.base.steps import Command, Plan, Step, StepKind
from facechain.consensus.params import Genesis
from facechain.system.command_lines import join_words


def has_other_administrators(genesis: Genesis, administrators: Collection[bytes], quorum: int) -> bool:
    """Return whether the administrators or their quorum differ from those of the genesis."""
    return (set(administrators), quorum) != (set(genesis.administrators), genesis.params.quorum)


def old_checkpoints_advice(data_dir: Path | None, *, is_pruned: bool, is_running: bool) -> Step:
    """Return how auditors get proofs with the old checkpoints. `data_dir` is None for another machine's node."""
    if is_pruned:
        return Step(
            "a pruned store cannot be rebuilt, so send auditors to another node that has never been pruned",
            kind=StepKind.CHANGES_NODE,
        )
    option = [] if data_dir is None else ["--data-dir", str(data_dir)]
    reindex = Step("rebuild its store with ", Command(join_words(["facechain", "db", "reindex", *option])))
    if not is_running:
        return Step("before you start the node, ", reindex)
    stop = Step("stop the node with ", Command(join_words(["facechain", "node", "stop", *option])))
    return Plan(stop, reindex, "start the node again")
