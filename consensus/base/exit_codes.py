"""The exit codes of all commands. Results and errors in every package map to them."""

from enum import IntEnum


class ExitCode(IntEnum):
    """What a shell is told."""

    OK = 0
    """Done; for an audit: verified."""
    NOT_FOUND = 1
    """What was asked for is not there."""
    FAILED = 2
    """A check failed; for an audit: altered."""
    USAGE = 3
    """The command line, a file it names or a configuration is not as expected."""
    UNREACHABLE = 4
    """No node answers."""
    REFUSED = 5
    """Understood, but not to be done: no right to, no room for it, a part not installed."""
    OUTDATED = 6
    """The network's chain came to a protocol version that this release does not know."""
    WITHDRAWN = 7
    """For an audit: registered, but the image or what it was made with was withdrawn, or the key is disputed."""
    UNVOUCHED = 8
    """For an audit: nothing is settled. Nothing of one's own vouches for the chain, or the node that was asked may not
    know all registrations."""
    INTERNAL = 70
    """A fault of facechain itself."""
    INTERRUPTED = 130
    """Ended by Ctrl-C."""
    BROKEN_PIPE = 141
    """Whoever read the output went away."""
