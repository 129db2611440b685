"""The commands that recover from a stolen key: `role revoke-stolen`, `role trace` and `reinstate`."""

import re
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.common.key_files_and_passphrases import public_key
from facechain.cli.common.options import LongNameOption, api_option, data_dir_option, examples, json_option
from facechain.cli.common.output import advise, columns, emit, say, warn_of
from facechain.cli.common.path_types import PATH_OR_TEXT
from facechain.cli.common.submit_statement import Signing, statement_options
from facechain.cli.errors import ExitCode, UsageError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.consensus.base.display import counted
from facechain.consensus.base.steps import Command, Plan, Step, StepKind
from facechain.consensus.reinstatement import Target, split_targets

from .decisions import checked, lacking_approvals, report_decisions, submit_all

if TYPE_CHECKING:
    from facechain.client.administering.decisions import Decision
    from facechain.client.administering.revoking import Revocation
    from facechain.client.administering.stolen_key import SuspectStatement, Theft
    from facechain.client.base.responses import RoleHolding
    from facechain.client.submitting.removals.withdrawal_targets import WithdrawalTarget
    from facechain.system.data_dir import DataDir

_IMAGE_OF_BATCH: Final = re.compile(r"([0-9a-fA-F]{64}):([0-9]{1,7})")
_REVOKED: Final = "The key is revoked: neither it nor any successor holds a role."

_suspect_since_option = click.option(
    "--suspect-since",
    type=click.IntRange(min=0),
    required=True,
    metavar="HEIGHT",
    help="First block at which the thief may have had the key.",
)
_note_option = click.option("--note", default="", help="Reason for the change. It is public on the chain.")


@click.command(
    "revoke-stolen",
    epilog=examples("facechain role revoke-stolen 6f1c…9a --suspect-since 1200 --key alice --wait 1"),
)
@click.argument("subject", type=PATH_OR_TEXT)
@_suspect_since_option
@_note_option
@statement_options
def revoke_stolen(*, subject: str, suspect_since: int, note: str, signing: Signing) -> int:
    """Propose to revoke a stolen key and its successors.

    SUBJECT is the stolen key. Its successors are the keys it has been rotated to since the --suspect-since
    height. These keys lose all their roles, everything they registered since that height becomes disputed,
    and their attestations no longer count. If another administrator has already made the same proposal, the
    command approves it.

    A quorum of administrators must run the command, and repeat it until it reports that the key is revoked.
    In the JSON output, `revoked` shows whether the key is revoked, and `final` shows whether a checkpoint
    covers the revocation. The exit code is 8 while approvals or a block are missing, and 2 if the thief
    has already rotated to another key.
    """
    from facechain.client.administering.revoking import revoke_stolen_key
    from facechain.client.administering.role_checks import check_stolen_roles

    theft = _trace(subject, suspect_since, signing.api, signing.data_dir)
    proposals = [checked(item) for item in theft.revocations(note)]
    if not proposals:
        return _report_revoked(signing, theft, [])
    warn_of(signing.ask(lambda client: check_stolen_roles(client, proposals)))
    author, key = signing.author(), theft.keys[0]
    done = signing.ask(
        lambda client: revoke_stolen_key(
            client, author, key, suspect_since, note=note, wait=signing.wait, timeout_seconds=signing.timeout
        )
    )
    held = [{"key": entry.key.hex(), "role": entry.role} for entry in done.theft.roles if entry.held]
    results = [(f"revoke {item.role.label} {item.subject.hex()}", step) for item, step in done.steps]
    if done.is_complete:
        signing.await_final(step.statement for _, step in done.steps)
        return _report_revoked(signing, done.theft, results)
    code = report_decisions(
        signing, results, revoked=False, still_held=held, final=False, checkpoint_needed=None
    )
    _say_what_remains(done)
    if not done.is_outrun:
        signing.await_final(step.statement for _, step in done.steps)
    return code or (ExitCode.FAILED if done.is_outrun else ExitCode.UNVOUCHED)


def _report_revoked(signing: Signing, theft: Theft, results: list[tuple[str, Decision]]) -> int:
    from facechain.client.administering.revoking import height_to_make_final
    from facechain.node.settings.quorum_advice import describe_not_final

    height = signing.ask(lambda client: height_to_make_final(client, theft))
    code = report_decisions(
        signing, results, revoked=True, still_held=[], final=height is None, checkpoint_needed=height
    )
    say(_REVOKED)
    if height is None:
        say("The revocation is final.")
    else:
        warn_of([describe_not_final(height)])
    return code


def _say_what_remains(done: Revocation) -> None:
    from facechain.node.settings.quorum_advice import UPGRADE, revoke_stolen_command

    theft = done.theft
    held = ", ".join(f"{entry.role} of {entry.key.hex()}" for entry in theft.roles if entry.held)
    say(
        f"NOT FINISHED. Still held: {held}."
        if held
        else "NOT FINISHED. Some of the keys are not marked as disputed yet."
    )
    command = revoke_stolen_command(theft.keys[0].hex(), theft.since)
    if done.is_outrun and done.stops_rotations:
        say("The thief's key rotations are being mined before this node sees them.")
        step = Step("switch to an honest miner's node, and run ", command, kind=StepKind.REPEATS)
    elif lacking_approvals(step for _, step in done.steps):
        step = Step("ask the other administrators to run ", command)
    else:
        step = Step("run ", command, " again", kind=StepKind.REPEATS)
    if done.stops_rotations:
        advise(step)
        return
    say("Under protocol version 1, a proposal does not stop a key from being rotated.")
    advise(
        Plan(
            step, Step("if the thief keeps rotating keys, switch to a later protocol version with ", UPGRADE)
        )
    )


@click.command(epilog=examples("facechain role trace 6f1c…9a --suspect-since 1200"))
@click.argument("subject", type=PATH_OR_TEXT)
@_suspect_since_option
@api_option
@data_dir_option
@json_option
def trace(*, subject: str, suspect_since: int, api: str, data_dir: DataDir, as_json: bool) -> None:
    """List a stolen key's successors, roles and statements.

    SUBJECT is the stolen key. The list includes everything that the key and its successors signed since
    --suspect-since. Each withdrawal is shown with its target, in the form that `facechain reinstate` accepts.
    """
    theft = _trace(subject, suspect_since, api, data_dir)
    roles = [(entry.key.hex(), entry.role, _role_status(theft, entry)) for entry in theft.roles]
    roles += [
        (entry.key.hex(), entry.role, "ABOUT TO GET IT through a key rotation") for entry in theft.incoming
    ]
    rows = [
        (
            str(item.height),
            item.author.hex(),
            "erasure" if item.erased else item.kind,
            _summary(theft, item),
        )
        for item in theft.statements
    ]
    content = {
        "suspect_since": theft.since,
        "keys": [key.hex() for key in theft.keys],
        "roles": [
            {
                "key": entry.key.hex(),
                "role": entry.role,
                "held": entry.held,
                "suspect_since": entry.suspect_since,
            }
            for entry in theft.roles
        ],
        "pending_keys": list(dict.fromkeys(entry.key.hex() for entry in theft.incoming)),
        "statements": [item.content for item in theft.statements],
        "batches": [batch.hex() for batch in theft.batches()],
        "erasures": [str(item.erased) for item in theft.statements if item.erased],
        "to_reinstate": [str(target) for target in theft.wrongly_withdrawn()],
    }
    signed = (
        columns(("BLOCK", "KEY", "KIND", "ABOUT"), rows)
        if rows
        else [f"Nothing has been signed since block {theft.since}."]
    )
    emit(content, as_json=as_json, lines=[*columns(("KEY", "ROLE", "STATUS"), roles), "", *signed])
    if theft.batches():
        say("Revoking the key does not remove the files of these batches from the nodes.")
        erase = Command("facechain erase BATCH --key ADMIN --wait 1")
        retract = Command("facechain retract BATCH --reason 'Stolen key' --key ADMIN --wait 1")
        advise(
            Plan(
                "check each batch to see whether the thief registered it",
                Step(
                    "if a batch contains the owner's files, erasing it would delete those too, so withdraw "
                    "it with ",
                    retract,
                ),
                Step("erase the thief's other batches with ", erase),
            )
        )


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--note", "--dry-run", "--key", "--wait"],
        "After a key was stolen": ["--withdrawn-by", "--suspect-since", "--except"],
        "Node": ["--api", "--timeout", "--passphrase-file"],
    },
    epilog=examples(
        "facechain reinstate image.png 9d3e…01 --note 'withdrawn by mistake' --key alice",
        "facechain reinstate --withdrawn-by 6f1c…9a --suspect-since 1200 --key alice --wait 1",
    ),
)
@click.argument("targets", metavar="[TARGET]...", type=PATH_OR_TEXT, nargs=-1)
@click.option(
    "--withdrawn-by",
    metavar="KEY",
    type=PATH_OR_TEXT,
    help="Reinstate everything that was withdrawn only by this stolen key or its successors.",
)
@click.option(
    "--suspect-since",
    type=click.IntRange(min=0),
    metavar="HEIGHT",
    help="With --withdrawn-by: first block at which the thief may have had the key.",
)
@click.option(
    "--except",
    "excepted",
    cls=LongNameOption,
    multiple=True,
    metavar="TARGET",
    help="Do not reinstate this target. Repeatable.",
)
@_note_option
@click.option("--dry-run", is_flag=True, help="List the targets without proposing anything.")
@statement_options
def reinstate(
    *,
    targets: tuple[str, ...],
    withdrawn_by: str | None,
    suspect_since: int | None,
    excepted: tuple[str, ...],
    note: str,
    dry_run: bool,
    signing: Signing,
) -> int:
    """Propose to undo withdrawals of images, batches or stages.

    TARGET is an image file, its hash, a batch's link, the id of a batch or stage, or BATCH:N for record N of
    a batch, counting from 0. A quorum of administrators must agree, by running the same command or `facechain
    role approve`. A target that is withdrawn again in the meantime stays withdrawn, and an erased file stays
    erased. Requires protocol version 3.
    """
    from facechain.client.administering.reinstating import (
        check_can_reinstate,
        choose_targets,
        draft_reinstatements,
    )
    from facechain.node.settings.quorum_advice import Concern, revoke_stolen_command

    if (withdrawn_by is None) != (suspect_since is None) or not (targets or withdrawn_by):
        raise UsageError("specify a TARGET, or --withdrawn-by together with --suspect-since")
    named, left_out = ([_read_target(text, signing) for text in texts] for texts in (targets, excepted))
    found = []
    if not dry_run:
        signing.ask(check_can_reinstate)
    if withdrawn_by is not None and suspect_since is not None:
        theft = _trace(withdrawn_by, suspect_since, signing.api, signing.data_dir)
        found = theft.wrongly_withdrawn()
        if theft.revocations():
            command = revoke_stolen_command(theft.keys[0].hex(), theft.since)
            warn_of(
                [Concern("some of this key's roles have not been revoked as stolen", Step("run ", command))]
            )
    chosen = signing.ask(lambda client: choose_targets(client, named, found=found, excepted=left_out))
    if dry_run:
        emit({"targets": list(map(str, chosen))}, as_json=signing.as_json, lines=map(str, chosen))
        return ExitCode.OK
    proposals = signing.ask(lambda client: draft_reinstatements(client, chosen, note))
    return submit_all(
        signing,
        [
            (describe_reinstatement(len(split_targets(item.targets or b""))), checked(item))
            for item in proposals
        ],
    )


def describe_reinstatement(count: int) -> str:
    """Return what a proposal with `count` targets asks for."""
    return f"reinstate {counted(count, 'target')}"


def _trace(subject: str, since: int, api: str, data_dir: DataDir) -> Theft:
    from facechain.client.administering.stolen_key import trace_theft
    from facechain.client.base.api_tokens import ask_node

    key = public_key(data_dir, subject)
    return ask_node(api, data_dir, lambda client: trace_theft(client, key, since))


def _read_target(text: str, signing: Signing) -> Target | WithdrawalTarget:
    found = _IMAGE_OF_BATCH.fullmatch(text)
    return (
        signing.read_target(text)
        if found is None
        else Target(statement=bytes.fromhex(found[1]), record=int(found[2]))
    )


def _role_status(theft: Theft, entry: RoleHolding) -> str:
    if theft.is_revoked(entry):
        return f"revoked, disputed from {entry.suspect_since}"
    return "STILL HELD" if entry.held else f"ended, but NOT DISPUTED from {theft.since}"


def _summary(theft: Theft, item: SuspectStatement) -> str:
    payload = item.payload.content
    if item.erased is not None:
        return f"the files of {item.erased} (this cannot be undone)"
    if item.target is not None:
        status = "withdrawn" if item.withdrawn_by else "reinstated"
        if theft.is_rightly_withdrawn(item):
            status = "also withdrawn by another key or before the theft"
        return f"{item.target} ({status}), reason: {payload['reason']}"
    details = [
        f"{name.replace('_', ' ')} {value}"
        for name, value in payload.items()
        if isinstance(value, str | int) and value != ""
    ]
    is_referred_to = item.kind in {"image-batch", "stage", "role-proposal"}
    return ", ".join([item.id.hex(), *details] if is_referred_to else details)
