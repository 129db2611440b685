"""Asks a node whether a key's proposed display name could be confused with the name of another key.

The `role` commands use these synchronous wrappers around `client.submitting.confusable_key_names`.
"""

from typing import TYPE_CHECKING

from facechain.client.submitting.confusable_key_names import check_proposed_name, note_with_key_name

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir


def note_with_name(name: str, note: str, *, role: str, subject: bytes, api: str, data_dir: DataDir) -> str:
    """Return the free-text note for a role proposal, extended with a display name for the key `subject`.

    The node is asked whether the name could be confused with that of another key.
    """
    from facechain.client.base.api_tokens import ask_node

    return ask_node(
        api, data_dir, lambda client: note_with_key_name(client, name, note, role=role, subject=subject)
    )


def check_approval(proposal: bytes, *, api: str, data_dir: DataDir) -> None:
    """Raise CheckFailedError if the role proposal gives a key a name that resembles another key's name."""
    from facechain.client.base.api_tokens import ask_node

    ask_node(api, data_dir, lambda client: check_proposed_name(client, proposal))
