"""The advice for each kind of damage, which errors, logs, `doctor` and the alerts share.

It is written for the operator of the only copy. Each advice begins with the step that loses least, and none deletes
what cannot be made again. `docs/recovery.md` has the same steps at length.
"""

from pathlib import Path
from typing import Final, Self

from facechain.consensus.base.steps import Command, Plan, Step
from facechain.system.command_lines import join_words


class Notice(str):  # noqa: SLOT000 - a subclass of str cannot have slots with values
    """A warning with its next steps. As a string it has both, which is how `--json` lists it."""

    found: str
    advice: str

    def __new__(cls, found: str, advice: str) -> Self:
        notice = super().__new__(cls, f"{found}; {advice}")
        notice.found, notice.advice = found, advice
        return notice


def command_in(data_dir: Path | None, *words: str) -> Command:
    """Return the facechain command with these `words`. It names the data directory if that is known."""
    options = [] if data_dir is None else ["--data-dir", str(data_dir.absolute())]
    return Command(join_words(["facechain", *words, *options]))


def add_peer_command(data_dir: Path | None) -> Command:
    """Return the command that connects a running node to another."""
    return command_in(data_dir, "peers", "add", "HOST:PORT")


DOCTOR: Final = Command("facechain doctor")
ADD_PEER: Final = add_peer_command(None)
FROM_A_PEER: Final = Step(
    "if another node has the full chain, rename the store/ folder and start this node with --peers HOST:PORT"
)
UNUSABLE_STORE: Final = Plan(
    "stop the node",
    FROM_A_PEER,
    Step(
        "otherwise run ",
        Command("facechain db restore BACKUP --replace"),
        ", which keeps the current store as a fallback",
    ),
)
"""For a store that cannot be rebuilt from its own blocks."""
DAMAGED_STORE: Final = Step(
    "stop the node and run ",
    Command("facechain db reindex"),
    ", which rebuilds the store or tells you what to do next",
)
FULL_STORE: Final = Step(
    "first make sure that another node has the full chain, then run ",
    Command("facechain db prune --keep N --compact"),
)
PRUNED_SETS: Final = Plan(
    "send readers to a node that was never pruned",
    "to serve those data sets from this node again, stop the node",
    FROM_A_PEER,
)
COPIED_NODE: Final = Plan(
    "stop the copied node and remove `mine` and `witness_key` from its settings, because a key must never mine or "
    "vote in two places",
    "then remove its node-key.pem and start it again",
)
PUT_BACK: Final = Step("upload a copy again with ", Command("facechain submit --batch COPY --upload-only"))
"""For files that were uploaded once. It must not be advised for others, because it would publish them."""
PUT_LIST_BACK: Final = Step(
    "upload the file list again with ",
    Command("facechain submit --batch COPY --upload-only --no-objects"),
    ", which publishes nothing else",
)
PUT_SHARED_BACK: Final = Step(
    "upload a copy of the other batch that has the same files; do not upload this batch, because that would also "
    "publish images that may have been withheld on purpose"
)
"""For a batch without a file list whose files were never uploaded. The node had only those of another batch."""


def abandon_command(data_dir: Path | None) -> Command:
    """Return the one command that abandons lost blocks and releases the votes for them."""
    return command_in(data_dir, "db", "restore", "--abandon-final-blocks")


def restore_store(backup: Path | None, data_dir: Path | None) -> Step:
    """Return the step that brings lost blocks back from a backup. `backup` is one that is known to have some."""
    command = command_in(data_dir, "db", "restore", str(backup or "BACKUP"), "--replace")
    if backup is None:
        return Step("if a backup has them, stop the node and run ", command)
    return Step("if no peer supplies the blocks, stop the node and run ", command)


def lost_blocks(
    data_dir: Path | None, *, backup: Path | None = None, is_empty: bool = False, is_replaced: bool = False
) -> Plan:
    """Return the plan for a store that lacks final blocks. Without `data_dir`, it names no path.

    `is_empty` says that the store has no blocks at all. `is_replaced` says that it has other blocks in their place,
    as on a mirror that was rebuilt after its server abandoned those blocks. There is then nothing left to wait for.
    """
    give_up = Step("stop the node and run ", abandon_command(data_dir))
    if is_replaced:
        return Plan(Step("once the administrators confirm that they have abandoned those blocks, ", give_up))
    return Plan(
        "if the store's disk is just not mounted, stop the node and mount it" if is_empty else None,
        _from_a_node("the blocks", data_dir),
        restore_store(backup, data_dir),
        Step("if no node or backup has them, abandon them: ", give_up),
    )


def lost_vote(data_dir: Path | None, *, has_node: bool = True) -> Plan:
    """Return the plan for a key that is bound by its vote for a lost block.

    `has_node` is false for a witness's own directory, where the command asks the running node.
    """
    first = "stop the node and run " if has_node else "keep the node running, and run "
    return Plan(
        _from_a_node("that block", data_dir if has_node else None),
        Step("if no node has that block, release the key from its vote: ", first, abandon_command(data_dir)),
    )


def absent_peers(data_dir: Path | None) -> Plan:
    """Return the plan for a miner that waits for its peers, because its store was restored or lost."""
    return Plan(
        Step("start those peers, or add one with ", add_peer_command(data_dir)),
        Step("if no other node has newer blocks, stop this one and run ", abandon_command(data_dir)),
    )


def _from_a_node(what: str, data_dir: Path | None) -> Step:
    return Step(
        f"if another node has {what}, connect this node to it while both are running: ",
        add_peer_command(data_dir),
    )


def restore_uploads(backup: str = "BACKUP", data_dir: Path | None = None) -> Step:
    """Return the step that takes lost files from a backup, and leaves the chain as it is."""
    command = command_in(data_dir, "db", "restore", backup, "--uploads-only")
    return Step("stop the node, run ", command, ", and start it again")


def lost_files(data_dir: Path | None = None, *, put_back: Step = PUT_BACK) -> Plan:
    """Return the advice for uploaded images, lists and attachments that are lost or damaged."""
    return Plan(
        "while the node is running, it requests the files from its peers",
        Step("if no peer has the files, ", restore_uploads(data_dir=data_dir)),
        Step("if no backup has them, ", put_back),
    )


LOST_FILES: Final = lost_files(put_back=Step(DOCTOR, " explains how to upload a copy again"))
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
            copy_from_backup(path, path.name),
            "if you have no backup, rename the file; the node will then get a new identity",
        )
    return copy_from_backup(path, f"keys/{path.name}")


def damaged_vote(path: str, line: int) -> Step:
    """Return the advice for one line of a vote file. A backup's copy would lack all later votes."""
    command = Command(join_words(["sed", "-i.damaged", f"{line}d", path]))
    return Step(
        "remove only that line, with ", command, "; the witness will recover its missing votes from the node"
    )
