"""The advice for each kind of damage, which errors, logs, `doctor` and the alerts share.

It is written for the operator of the only copy. Each advice begins with the step that loses least, and none deletes
what cannot be made again. `docs/recovery.md` has the same steps at length.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from facechain.consensus.base.steps import Command, Plan, Step
from facechain.media.system.command_lines import join_words


def command_in(data_dir: Path | None, *words: str) -> Command:
    """Return the facechain command with these `words`. It names the data directory if that is known."""
    options = [] if data_dir is None else ["--data-dir", str(data_dir.absolute())]
    return Command(join_words(["facechain", *words, *options]))


DOCTOR: Final = Command("facechain doctor")
ADD_PEER: Final = Command("facechain peers add HOST:PORT")
FROM_A_PEER: Final = Step(
    "if another node has the whole chain, rename the folder store/ and start this node with --peers HOST:PORT"
)
UNUSABLE_STORE: Final = Plan(
    "stop the node",
    FROM_A_PEER,
    Step(
        "otherwise run ", Command("facechain db restore BACKUP --replace"), ", which keeps the present store"
    ),
)
"""For a store that cannot be rebuilt from its own blocks."""
DAMAGED_STORE: Final = Step(
    "stop the node and run ",
    Command("facechain db reindex"),
    ", which rebuilds the store or names the next step",
)
FULL_STORE: Final = Step(
    "check that another node has the whole chain, and only then run ",
    Command("facechain db prune --keep N --compact"),
)
PRUNED_SETS: Final = Plan(
    "send readers to a node that was never pruned", "to hand them out here again, stop the node", FROM_A_PEER
)
LOST_FINAL_BLOCKS: Final = (
    "if another node has them, run `facechain peers add HOST:PORT`; if a backup has them, stop the node and run "
    "`facechain db restore BACKUP --replace`; if neither has, give them up: add --abandon-final-blocks to that "
    "command, or without any backup, start the node once with FACECHAIN_NODE_MINING_CATCH_UP=false"
)
LOST_VOTES: Final = (
    "if another node has that block, add it as a peer; if none has, stop the node, and release the key with "
    "`facechain db backup --out NEW_FOLDER` and `facechain db restore NEW_FOLDER --abandon-final-blocks`, "
    "which keep the chain as it is"
)
COPIED_NODE: Final = Plan(
    "stop the copy, and remove `mine` and `witness_key` from its settings, because no key may mine or vote in two places",
    "then remove its node-key.pem, and start it again",
)
PUT_BACK: Final = Step("put a copy back with ", Command("facechain submit --batch COPY --upload-only"))
"""For files that were uploaded once. It must not be advised for others, because it would publish them."""
PUT_LIST_BACK: Final = Step(
    "put the file list back with ",
    Command("facechain submit --batch COPY --upload-only --no-objects"),
    ", which publishes nothing else",
)


def restore_uploads(backup: str = "BACKUP", data_dir: Path | None = None) -> Step:
    """Return the step that takes lost files from a backup, and leaves the chain as it is."""
    command = command_in(data_dir, "db", "restore", backup, "--uploads-only")
    return Step("stop the node, run ", command, ", and start it again")


def restore_store(backup: str, data_dir: Path) -> Step:
    """Return the step for a backup that is known to have blocks which the store has lost."""
    command = command_in(data_dir, "db", "restore", backup, "--replace")
    return Step("stop the node and run ", command, ", unless a peer brings the blocks")


def lost_files(data_dir: Path | None = None, *, put_back: Step = PUT_BACK) -> Plan:
    """Return the advice for uploaded images, lists and attachments that are lost or damaged."""
    return Plan(
        "a running node asks its peers",
        Step("if none has the files, ", restore_uploads(data_dir=data_dir)),
        Step("if no backup has them, ", put_back),
    )


LOST_FILES: Final = lost_files(put_back=Step(DOCTOR, " says how to put a copy back"))
"""For logs and alerts, which do not know whether the set's files are meant to be public."""


def copy_from_backup(path: Path, saved_as: str) -> Step:
    """Return the advice for one damaged or lost file, whose path within a backup is `saved_as`."""
    return Step(
        "copy that one file from a backup: ", Command(join_words(["cp", f"BACKUP/{saved_as}", str(path)]))
    )


def damaged_key(path: Path) -> Step:
    """Return the advice for a key file. Only the node's own key can be made anew."""
    if path.name == "node-key.pem":
        return Plan(
            copy_from_backup(path, path.name), "without one, rename it, and the node gets a new identity"
        )
    return copy_from_backup(path, f"keys/{path.name}")


def damaged_vote(path: str, line: int) -> Step:
    """Return the advice for one line of a vote file. A backup's copy would lack all later votes."""
    command = Command(join_words(["sed", "-i.damaged", f"{line}d", path]))
    return Step(
        "remove only that line, with ", command, "; the witness learns its missing votes from the node"
    )
