"""Prints the notes that come up during an audit, such as that a mirror answered in place of the link's node."""

from facechain.cli.common.output import say
from facechain.client.auditing.data_set.audit_options import AuditListener


def say_note(text: str) -> None:
    """Print a note on stderr."""
    say(f"note: {text}")


class NotePrinter(AuditListener):
    """Prints the notes of an auditor."""

    def note(self, text: str) -> None:
        say_note(text)
