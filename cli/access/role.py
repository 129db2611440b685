"""`facechain role` proposes, approves, lists and proves roles. Administrators change roles by voting on the chain."""

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.hexadecimal import read_hash
from facechain.cli.common.key_files_and_passphrases import public_key
from facechain.cli.common.options import (
    LongNameOption,
    api_option,
    data_dir_option,
    examples,
    file_option,
    json_option,
    network_option,
)
from facechain.cli.common.output import columns, emit, say_note, warn_of
from facechain.cli.common.path_types import PATH_OR_TEXT
from facechain.cli.common.questions import can_ask, confirm, yes_option
from facechain.cli.common.submit_statement import Signing, statement_options
from facechain.cli.common.trusted_network import trusted_network
from facechain.cli.errors import ExitCode, RefusedError, UsageError, changed_command
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.client.auditing.trust.trust_store import TrustStore
from facechain.client.submitting.confusable_key_names import (
    check_proposed_name,
    note_with_key_name,
    role_for_name,
)
from facechain.consensus.base.steps import Command, Plan, Step
from facechain.consensus.enums_and_permissions import Kind, Role, RoleAction
from facechain.system.files.synced import sync_output

from .decisions import checked, submit_all
from .stolen_key import describe_reinstatement, revoke_stolen, trace

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import Proposal, Proposals, RoleHolding, Roles
    from facechain.consensus.payloads import RoleProposal
    from facechain.node.settings.quorum_advice import Concern
    from facechain.system.data_dir import DataDir

ROLE_NAMES = ("admin", "producer", "submitter", "viewer")
GRANT, REVOKE = "grant", "revoke"
MAX_QUORUM = 255


@click.group()
def role() -> None:
    """Grant and revoke roles.

    An admin votes on roles. A submitter registers images. The producer role also lets a key mine blocks.
    A viewer can be given encrypted images.

    A change takes effect once a quorum of administrators has approved it. Proposing a change counts as
    approving it.
    """


role.add_command(revoke_stolen)
role.add_command(trace)


@role.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--grant", "--revoke", "--key", "--wait", "--yes"],
        "Details of the change": ["--name", "--note", "--suspect-since", "--encryption-key"],
        "Node": ["--api", "--timeout", "--passphrase-file"],
    },
    epilog=examples(
        "facechain role propose --grant producer 6f1c…9a --name 'Example Lab' --key alice",
        "facechain role propose --revoke submitter 6f1c…9a --suspect-since 1200 --key alice --wait 1",
        "facechain role propose --grant viewer 6f1c…9a --encryption-key 03ab…71 --key alice",
    ),
)
@click.argument("role_name", metavar="ROLE", type=click.Choice(ROLE_NAMES))
@click.argument("subject", type=PATH_OR_TEXT)
@click.option("--grant", is_flag=True, help="Grant the role to SUBJECT.")
@click.option("--revoke", is_flag=True, help="Revoke the role from SUBJECT.")
@click.option(
    "--suspect-since",
    type=click.IntRange(min=0),
    metavar="HEIGHT",
    help="With --revoke: mark the key as compromised. Its statements from this height onwards become "
    "disputed.",
)
@click.option("--encryption-key", metavar="HEX", help="With --grant viewer: the viewer's X25519 key.")
@click.option("--note", default="", help="Reason for the change. It is public on the chain.")
@click.option(
    "--name",
    metavar="TEXT",
    help="With --grant producer or submitter: the name that audits and pages show for the key. If the key "
    "already has the producer role, the name is attached to a new grant of the submitter role.",
)
@yes_option
@statement_options
def propose(
    *,
    role_name: str,
    subject: str,
    grant: bool,
    revoke: bool,
    suspect_since: int | None,
    encryption_key: str | None,
    note: str,
    name: str | None,
    yes: bool,
    signing: Signing,
) -> None:
    """Propose to grant ROLE to SUBJECT, or to revoke it.

    SUBJECT is a public key, or the name of a key on this machine. A grant that leaves the quorum at half of the
    administrators or fewer requires confirmation or --yes.
    """
    from facechain.client.administering.role_checks import check_proposal
    from facechain.client.base.api_tokens import ask_node
    from facechain.consensus.payloads import RoleProposal

    if grant == revoke:
        raise UsageError(f"specify either --grant or --revoke{', not both' if grant else ''}")
    if grant and role_name == "viewer" and encryption_key is None:
        raise UsageError(
            "--grant viewer needs the viewer's public key",
            advice=Step(
                "pass --encryption-key HEX, which the viewer gets from ", Command("facechain view key")
            ),
        )
    subject_key = public_key(signing.data_dir, subject)
    if name is not None:
        if revoke:
            raise UsageError("--name can be used only with --grant, not with --revoke")
        asked, role_name = role_name, signing.ask(partial(role_for_name, role=role_name, subject=subject_key))
        add_name = partial(note_with_key_name, name=name, note=note, role=role_name, subject=subject_key)
        note = ask_node(signing.api, signing.data_dir, add_name)
        if role_name != asked:
            say_note(
                f"the key already has the {asked} role, so the name is attached to a grant of the {role_name} role"
            )
    payload = RoleProposal(
        action=RoleAction[(GRANT if grant else REVOKE).upper()],
        role=Role[role_name.upper()],
        subject=subject_key,
        suspect_since=suspect_since,
        encryption_key=None if encryption_key is None else read_hash("--encryption-key", encryption_key),
        note=note,
    )
    _propose(signing, checked(payload), partial(check_proposal, payload=payload), yes=yes)


def _propose(
    signing: Signing,
    payload: RoleProposal,
    check: Callable[[NodeApi], Awaitable[list[Concern]]],
    *,
    yes: bool,
) -> None:
    """Sign a proposal after the warnings from `check`. One that leaves no majority needs a yes."""
    from facechain.client.administering.role_checks import lost_majority

    author, warnings = signing.open_key(), signing.ask(check)
    danger = None if yes else signing.ask(partial(lost_majority, payload=payload))
    if danger is None or can_ask():
        warn_of(warnings if danger is None or danger in warnings else [*warnings, danger])
    if danger is not None and not confirm("Propose this change anyway?"):
        again = Step("to make this change anyway, ", changed_command({"--yes": None}))
        steps = (danger.advice, again) if payload.quorum else (again, danger.advice)
        raise RefusedError(f"nothing was signed, because {danger.text}", advice=Plan(*steps))
    signing.submit("proposal", Kind.ROLE_PROPOSAL, payload, author=author)


@role.command(epilog=examples("facechain role quorum 3 --key alice --wait 1"))
@click.argument("number", type=click.IntRange(min=1, max=MAX_QUORUM))
@click.option("--note", default="", help="Reason for the change. It is public on the chain.")
@yes_option
@statement_options
def quorum(*, number: int, note: str, yes: bool, signing: Signing) -> None:
    """Propose changing the quorum to NUMBER administrators.

    NUMBER must be more than half of all administrators, and should be low enough that you can afford to lose
    a key. The current quorum has to approve the change. Requires protocol version 2.
    """
    from facechain.client.administering.role_checks import check_quorum
    from facechain.consensus.payloads import RoleProposal
    from facechain.consensus.statement import ABSENT

    payload = RoleProposal(
        action=RoleAction.QUORUM,
        role=Role.ADMIN,
        subject=ABSENT,
        encryption_key=None,
        suspect_since=None,
        note=note,
        quorum=number,
    )
    _propose(signing, checked(payload), partial(check_quorum, proposed=[payload]), yes=yes)


@role.command(epilog=examples("facechain role approve 9d3e…01 --key bob --wait 1"))
@click.argument("proposal_id")
@click.argument("more", nargs=-1)
@click.option(
    "--force", is_flag=True, help="Approve even if the proposer's key is revoked or reported as stolen."
)
@statement_options
def approve(*, proposal_id: str, signing: Signing, more: tuple[str, ...] = (), force: bool = False) -> int:
    """Approve one or more proposals; `facechain role list` shows the ids."""
    from facechain.client.administering import role_checks
    from facechain.client.base.api_tokens import ask_node
    from facechain.consensus.payloads import RoleApproval

    proposals = [read_hash("PROPOSAL_ID", text) for text in dict.fromkeys((proposal_id, *more))]
    for proposal in proposals:
        warn_of(signing.ask(partial(role_checks.check_proposer, proposal=proposal, force=force)))
        ask_node(signing.api, signing.data_dir, partial(check_proposed_name, proposal=proposal))
        warn_of(signing.ask(partial(role_checks.check_approval, proposal=proposal)))
    warn_of(signing.ask(partial(role_checks.check_quorum, approved=proposals)))
    if more:
        return submit_all(
            signing, [(f"approve {item.hex()}", RoleApproval(proposal=item)) for item in proposals]
        )
    signing.submit("approval", Kind.ROLE_APPROVAL, RoleApproval(proposal=proposals[0]))
    return ExitCode.OK


@role.command("list", epilog=examples("facechain role list", "facechain role list --at 1200 --json"))
@click.option(
    "--at",
    type=click.IntRange(min=0),
    metavar="HEIGHT",
    help="Show the roles at this height.  [default: the next block]",
)
@api_option
@data_dir_option
@json_option
def list_roles(*, at: int | None, api: str, data_dir: DataDir, as_json: bool) -> None:
    """List the quorum, role holders and pending proposals."""
    from facechain.client.base.api_tokens import ask_node

    async def ask(client: NodeApi) -> tuple[Roles, Proposals]:
        return await client.roles(at), await client.proposals()

    roles, proposals = ask_node(api, data_dir, ask)
    waiting = [item for item in proposals.entries if item.is_open]
    held = [entry for entry in roles.entries if entry.held]
    administrators = sum(entry.role == "admin" for entry in held)
    # The node reports only the present quorum.
    needed = f"{proposals.quorum} of {administrators}" if at is None else f"{proposals.quorum} (current)"
    lines = [f"height {roles.height}", f"quorum {needed}"]
    lines += columns(("ROLE", "KEY", "NAME", "HEIGHTS", ""), [_role_row(entry) for entry in held])
    if waiting:
        lines += [
            "",
            *columns(
                ("PROPOSAL", "PROPOSER", "ASKS FOR", "APPROVALS"), _proposal_rows(waiting, proposals.quorum)
            ),
        ]
    emit({**roles.content, "proposals": proposals.content["proposals"]}, as_json=as_json, lines=lines)


@role.command(
    epilog=examples(
        "facechain role prove 6f1c…9a producer --out key.fcrole",
        "facechain role prove alice producer --height 1200 --out key.fcrole --network genesis.json",
    )
)
@click.argument("key", type=PATH_OR_TEXT)
@click.argument("role_name", metavar="ROLE", type=click.Choice(ROLE_NAMES))
@click.option(
    "--height",
    type=click.IntRange(min=0),
    metavar="HEIGHT",
    help="Height to check.  [default: the newest block]",
)
@file_option(
    "--out",
    cls=LongNameOption,
    required=True,
    metavar="FILE",
    help="File to write the proof to. `facechain verify` can check it offline.",
)
@network_option("--network")
@api_option
@data_dir_option
@json_option
def prove(
    *,
    key: str,
    role_name: str,
    height: int | None,
    out: Path,
    network: str | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
) -> None:
    """Save a proof of when KEY held ROLE, if ever.

    The proof is then checked against the headers in the data directory, as `facechain verify` would check it.
    """
    from facechain.cli.output_formatting.role_proof import judge
    from facechain.client.auditing.trust.role_proof import fetch_with_headers

    trusted = trusted_network(network, data_dir)
    store = None if trusted is None else TrustStore(data_dir.audits, trusted)
    subject = public_key(data_dir, key)
    file, headers = fetch_with_headers(role_name, subject, store, api=api, data_dir=data_dir)
    tip = file.proof.anchor.height
    if height is not None and height > tip + 1:
        raise UsageError(
            f"--height {height} is too high: the newest block is {tip}, so the limit is {tip + 1}"
        )
    answer = judge(file, height=height, trusted=trusted, headers=headers, must_vouch=True)
    out.write_bytes(file.encode())
    sync_output(out)
    emit({**answer.json(), "file": str(out)}, as_json=as_json, lines=[*answer.lines(), f"wrote {out}"])


def _role_row(entry: RoleHolding) -> tuple[str, str, str, str, str]:
    spans = ", ".join(
        f"{start} onwards" if until is None else f"{start} to {until - 1}" for start, until in entry.intervals
    )
    disputed = "" if entry.suspect_since is None else f"disputed from {entry.suspect_since}"
    return entry.role, entry.key.hex(), entry.name or "", spans, disputed


def _proposal_rows(proposals: list[Proposal], quorum: int) -> list[tuple[str, str, str, str]]:
    return [
        (
            item.id.hex(),
            "unknown" if item.proposer is None else item.proposer.hex(),
            _proposed_change(item) + (f" ({item.note})" if item.note else ""),
            _approval_status(item, quorum),
        )
        for item in proposals
    ]


def _approval_status(item: Proposal, quorum: int) -> str:
    if item.is_disputed:
        return "DO NOT APPROVE: the proposer's key has been revoked as stolen"
    if item.reported_stolen_in:
        return "DO NOT APPROVE: the proposer's key has been reported as stolen"
    return f"{item.counted} of {quorum}"


def _proposed_change(item: Proposal) -> str:
    if item.quorum is not None:
        return f"a quorum of {item.quorum}"
    if item.target_count is not None:
        return describe_reinstatement(item.target_count)
    suspect = "" if item.suspect_since is None else f", disputed from {item.suspect_since}"
    return f"{item.action} {item.role} {item.subject.hex()}{suspect}"
