"""A history as text, with its network on the first line and one step on each further line, and how a seed draws one."""

import inspect
import random
from dataclasses import dataclass

from histories.steps import administrators, authors, operators, readers, repairs  # noqa: F401 - they fill the table
from histories.steps.table import STEPS
from histories.world.data_sets import UPLOADED
from histories.world.network import NETWORKS

LENGTH = 36
ALWAYS = ("vote", "audit", "fetch")
NEED_A_PEER = ("split", "heal", "mirror_files")


@dataclass(frozen=True)
class History:
    network: str
    steps: tuple[str, ...]

    def __str__(self):
        return "\n".join((f"network {self.network}", *self.steps))

    @classmethod
    def parse(cls, text):
        first, *steps = (
            line.strip() for line in text.splitlines() if line.strip() and not line.startswith("#")
        )
        return cls(first.removeprefix("network "), tuple(steps))


def parse_step(line):
    name, *words = line.split()
    pairs = (word.split("=") for word in words)
    return name, {key: int(value) if value.isdigit() else value for key, value in pairs}


def draw(seed):
    """Draw a history. Each seed leaves out some kinds of steps and favours others, so that rare ones meet."""
    chance, network = random.Random(seed), NETWORKS[seed % len(NETWORKS)]
    weights = {
        name: STEPS[name].weight * chance.choice((1, 2) if name in ALWAYS else (0, 1, 1, 3))
        for name in sorted(STEPS)
        if network != "single" or name not in NEED_A_PEER
    }
    servers = ["lab", "lab"] if network == "single" else ["lab", "lab", "second"]
    sets, steps = [], []

    def add(name, **fixed):
        if name == "start_old_copy" and "back_up at=lab" not in steps:
            add("back_up", at="lab")
        choices = {
            "at": servers,
            "new": [len(sets) + 1],
            "data": [1, *sets, *sets[-1:]],
            "image": (0, 0, 0, 1, 2),
        }
        choices |= {"reader": ("rita", "rita", "rita", "rob"), **STEPS[name].choices}
        values = {
            key: chance.choice(choices[key]) for key in inspect.getfullargspec(STEPS[name]).kwonlyargs
        } | fixed
        steps.append(" ".join((name, *(f"{key}={value}" for key, value in values.items()))))
        if "new" in values:
            sets.append(values["new"])
        if name == "start_old_copy":
            servers.append("copy")
            weights[name] = 0

    add("produce" if chance.random() < 0.05 else "publish", at="lab")
    for name, share in (("vote", 0.5), ("back_up", 0.8)):
        if chance.random() < share:
            add(name, at="lab")
    for name in ("mirror_files", "split", "start_old_copy"):
        if name in weights and chance.random() < 0.4:
            add(name)
    while len(steps) < LENGTH:
        add(chance.choices(list(weights), list(weights.values()))[0])
    return History(network, (*steps, *_last_visits(steps, servers)))


def _last_visits(steps, servers):
    """Let a viewer open an encrypted set, and a reader fetch the oldest uploaded set from every server in turn."""
    sets = [values for _, values in map(parse_step, steps) if "kind" in values]
    for values in [values for values in sets if values["kind"] == "encrypted"][:1]:
        yield f"grant_view at={values['at']} data={values['new']}"
    for values in [values for values in sets if values["kind"] in UPLOADED][:1]:
        yield from (f"fetch at={name} reader=rita data={values['new']}" for name in dict.fromkeys(servers))
