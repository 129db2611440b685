"""Says how a key gets a role that it lacks, for the errors of clients, the node's log and `facechain doctor`."""

from facechain.consensus.base.steps import Command, Plan, Step, StepKind


def grant_advice(role: str, key: bytes) -> str:
    """Return the command that grants `role` to `key`. `admin` is the name that a single server gives its own key."""
    command = f"facechain role propose {role} {key.hex()} --grant --key admin --wait 1"
    if role == "viewer":
        command += " --encryption-key HEX"
    sentence = f"to grant the {role} role, an administrator must run this with their own --key: "
    return Step(sentence, Command(command), kind=StepKind.GRANTS_ROLE)


def cautious_grant_advice(role: str, key: bytes) -> str:
    """Return `grant_advice` for a caller that does not know whether the key has lost the role for a reason."""
    return Step("if the key was rotated or stolen, use a different key; otherwise, ", grant_advice(role, key))


def mining_role_advice(key: bytes) -> Plan:
    """Return the steps for a node whose mining key does not have the producer role."""
    return Plan(
        "if the key was rotated or stolen, change mining_key and restart the node",
        Step("otherwise, ", grant_advice("producer", key)),
    )
