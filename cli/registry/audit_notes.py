"""Prints the notes that come up during an audit, such as that a mirror answered in place of the link's node."""

from facechain.cli.common.output import say_note
from facechain.client.auditing.data_set.audit_options import AuditListener


class NotePrinter(AuditListener):
    """Prints the notes of an auditor."""

    def note(self, text: str) -> None:
        say_note(text)
