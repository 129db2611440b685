"""Checks that the display name proposed for a key cannot be confused with the name of another key.

A key gets its name in an administrator's proposal to grant it a role. The module `consensus.audit.key_names`
defines how the name is written there.
"""

from typing import TYPE_CHECKING

from facechain.client.base.errors import CheckFailedError, UsageError
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.enums_and_permissions import Role

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import Proposals, Roles


async def note_with_key_name(client: NodeApi, name: str, note: str, *, role: str, subject: bytes) -> str:
    """Return the text `note` with a key's display name added, for use in a proposal to grant that key a role.

    `subject` is the key, and `name` is its display name.

    Raises:
        UsageError: the name is invalid or resembles another key's, or the key already has the role.
    """
    from facechain.consensus.audit.key_names import NAMED_ROLES, with_name

    if Role[role.upper()] not in NAMED_ROLES:
        raise UsageError(f"--name applies only to the producer and submitter roles, not to {role}")
    try:
        found = with_name(name, note)
    except DecodeError as error:
        raise UsageError(f"--name must be {error.expected}, not {error.got}") from error
    roles, proposals = await client.roles(None), await client.proposals()
    if any((entry.role, entry.key, entry.held) == (role, subject, True) for entry in roles.entries):
        raise UsageError(
            f"--name applies only to a new role, and this key already has the {role} role",
            advice="revoke its submitter role, and then grant that role again with --name",
        )
    if (other := _confusable_name(name, subject, roles, proposals)) is not None:
        raise UsageError(f"the name {name!r} could be confused with {other!r}", advice="choose another name")
    return found


async def role_for_name(client: NodeApi, role: str, subject: bytes) -> str:
    """Return the role to grant so that the key `subject` has `role` and gets a name.

    Only the grant of a new role gives a name. A key that is a producer already, such as a founder's, therefore gets
    the role submitter, which adds no right.
    """
    roles = await client.roles(None)
    is_producer = any(
        (entry.role, entry.key, entry.held) == ("producer", subject, True) for entry in roles.entries
    )
    return "submitter" if role == "producer" and is_producer else role


async def check_proposed_name(client: NodeApi, proposal: bytes) -> None:
    """Check the display name that a proposal to grant a role would give to a key. `proposal` is the proposal's id.

    Raises CheckFailedError if the name looks like that of another key.
    """
    roles, proposals = await client.roles(None), await client.proposals()
    asked = next((item for item in proposals.entries if item.id == proposal), None)
    if asked is None or asked.name is None:
        return
    if (other := _confusable_name(asked.name, asked.subject, roles, None)) is not None:
        raise CheckFailedError(
            f"the proposed name {asked.name!r} could be confused with {other!r}",
            advice="approve a proposal with a different name",
        )


def _confusable_name(name: str, subject: bytes, roles: Roles, proposals: Proposals | None) -> str | None:
    """Find another key's display name that looks like `name`, and return it; None if there is none.

    `subject` is the key that is to be named, so its own name is ignored. The names in `roles` are searched,
    and also those in `proposals` if that is given.
    """
    from facechain.consensus.audit.key_names import confusable_name

    known = [(entry.key, entry.name) for entry in roles.entries]
    known += [] if proposals is None else [(item.subject, item.name) for item in proposals.entries]
    return confusable_name(name, (other for key, other in known if other is not None and key != subject))
