"""Provides the advice that points a new user to a test network or a single server.

Errors and commands show it to users who have no genesis file, key or node yet.
"""

from typing import Final

from facechain.consensus.base.steps import Command, Step, StepKind

TRIAL_NETWORK: Final = "testnet"
TRIAL_KEY: Final = "producer"
"""The key that signs batches on a test network, unless the user names another."""
QUICK_WAY: Final = Step(
    "to try facechain on a test network, run ",
    Command("facechain testnet up --mine --keep"),
    " and then run the `export` line that it prints",
    kind=StepKind.CHANGES_NODE,
)


def own_server(options: str = "") -> Step:
    """Return the step that sets up a single server. `options` are appended to both of its commands."""
    return Step(
        "to run your own server, use ",
        Command(f'facechain network init --name "Our lab" --single-server{options}'),
        " and then ",
        Command(f"facechain node start{options}"),
    )
