"""Draws the steps of a seed one at a time, each from the state that the earlier ones have left.

As in swarm testing, a seed leaves out many kinds of steps and sets, so that the remaining ones meet often.
Between those steps, it follows two of the plots in `plots.py`.
"""

import inspect
import random
from collections import Counter
from dataclasses import dataclass

from histories.history import format_step
from histories.plots import PLOTS
from histories.steps import administrators, authors, clocks, operators, readers, removals, repairs  # noqa: F401 - they fill the table
from histories.steps.table import STEPS
from histories.targets import suitability
from histories.world.network import NETWORKS

LENGTH = 32
PLOT_STARTS = (range(8), range(12, 22))
"""For each plot of a seed, after how many steps it may begin."""
CANDIDATES = 16
"""How many targets are drawn for a step, of which one is chosen by its suitability."""
ALWAYS = ("publish_version", "vote", "audit", "fetch", "heal", "mirror_files")
USUAL_KINDS = ("plain", "model", "model", "folder")
UPLOADED_KINDS = ("plain", "parts", "folder-in-parts", "attaching", "attaching")
KEPT_BACK_KINDS = ("unpublished", "private") * 2 + ("encrypted", "encrypted-in-parts", "gated", "shards")
SEQUEL_SHARE = 0.5
AFTER_WITHDRAWAL = ("reinstate", "fetch", "audit", "publish_version", "restore", "recover_from_theft")
AFTER_ERASURE = ("publish_version", "fetch", "read_status", "rotate_key", "restore", "check_folder")
AFTER_HIDING = ("back_up", "restore", "restart", "show", "mirror_files", "publish_version")
AFTER_LOSS = ("resume", "fetch", "audit", "vote")
SEQUELS = {
    "publish": ("fetch", "publish_version", "grant_view", "mirror_files", "withdraw_model", "roll_back"),
    "produce": ("fetch", "erase_image", "erase_attachments", "damage_files"),
    "publish_version": ("erase_set", "erase_image", "withdraw_images", "withdraw_set", "hide_set", "fetch"),
    "fetch": ("withdraw_images", "erase_image", "fetch", "check_folder"),
    "rotate_key": ("publish_version",),
    "recover_from_theft": ("publish_version", "audit"),
    "reinstate": ("fetch", "audit", "withdraw_images"),
    "replace_key": ("audit", "verify_old_proof", "start_from_snapshot"),
    "vote": ("audit", "prune", "roll_back", "restore"),
    "move_witness": ("vote_with_wrong_clock", "step_clock"),
    "split": ("publish_version", "withdraw_images", "erase_image"),
    "back_up": ("lose_disk", "publish_version", "vote"),
    **dict.fromkeys(("withdraw_images", "withdraw_set", "withdraw_model"), AFTER_WITHDRAWAL),
    **dict.fromkeys(("erase_image", "erase_set", "erase_attachments"), AFTER_ERASURE),
    **dict.fromkeys(("hide", "hide_set"), AFTER_HIDING),
    **dict.fromkeys(
        ("restore", "lose_disk", "damage_store", "step_clock", "publish_with_wrong_clock"), AFTER_LOSS
    ),
}
"""For a step, those that build on its effect or put it to the test."""


@dataclass(frozen=True)
class Seed:
    number: int

    @property
    def network(self):
        return NETWORKS[self.number % len(NETWORKS)]

    def weights(self):
        """Return how often this seed takes each step of its subset."""
        chance = random.Random(f"steps {self.number}")
        factors = {name: chance.choice((1, 2) if name in ALWAYS else (0, 1, 3)) for name in sorted(STEPS)}
        return {name: STEPS[name].weight * factor for name, factor in factors.items() if factor}

    def lines(self, world):
        return _Drawing(world, random.Random(self.number), self.weights()).lines()


class _Drawing:
    def __init__(self, world, chance, weights):
        self.world, self.chance, self.weights = world, chance, weights
        self.kinds = [chance.choice(kinds) for kinds in (USUAL_KINDS, UPLOADED_KINDS, KEPT_BACK_KINDS)]
        self.taken, self.touched, self.last_set = [], Counter(), 1

    def lines(self):
        chance = self.chance
        yield from self._draw("produce" if chance.random() < 0.12 else "publish", at="lab")
        for name, share in (("vote", 0.5), ("move_witness", 0.3), ("back_up", 0.8), ("fetch", 0.8)):
            if chance.random() < share:
                yield from self._draw(name, at="lab")
        for name in ("mirror_files", "split", "start_old_copy"):
            if name in self.weights and chance.random() < 0.4:
                yield from self._draw(name)
        for plot, starts in zip(chance.sample(PLOTS, len(PLOT_STARTS)), PLOT_STARTS, strict=True):
            yield from self._steps_until(chance.choice(starts))
            for name, fixed in plot(chance, len(self.touched) + 1):
                yield from self._draw(name, **fixed)
        yield from self._steps_until(LENGTH)
        yield from self._last_steps()

    def _steps_until(self, length):
        chance = self.chance
        while len(self.taken) < length:
            sequels = [name for name in SEQUELS.get(self.taken[-1][0], ()) if name in self.weights]
            if sequels and chance.random() < SEQUEL_SHARE:
                yield from self._draw(chance.choice(sequels), data=self.last_set)
            else:
                yield from self._draw(chance.choices(list(self.weights), self.weights.values())[0])

    def _last_steps(self):
        """Put the state to the test: a server moves to a new disk, and a reader returns to every server."""
        if any(server.hidden.names for server in self.world.genuine) or self.chance.random() < 0.3:
            yield from self._draw("back_up")
            yield from self._draw("lose_disk", at=self.taken[-1][1].get("at", "lab"))
        yield from self._draw("fetch", at="lab", reader="rita")
        for name in list(self.world.servers)[1:]:
            yield from self._draw("fetch", at=name, reader="rita", data=self.last_set)

    def _draw(self, name, **fixed):
        """Yield one line for the step, or none if it has no target."""
        choices = self._choices(name) | {key: [value] for key, value in fixed.items()}
        keys = inspect.getfullargspec(STEPS[name]).kwonlyargs
        candidates = [{key: self.chance.choice(choices[key]) for key in keys} for _ in range(CANDIDATES)]
        weights = [
            0 if (name, values) in self.taken[-1:] else suitability(self.world, name, values)
            for values in candidates
        ]
        if not any(weights):
            return
        (values,) = self.chance.choices(candidates, weights)
        self.taken.append((name, values))
        if number := values.get("new", values.get("data")):
            self.last_set = number
            self.touched[number] += 1
        yield format_step(name, values)

    def _choices(self, name):
        choices = {
            "at": ["lab", *self.world.servers],
            "new": [len(self.touched) + 1],
            "data": [number for number, count in self.touched.items() for _ in range(min(count, 4))],
            "image": (0, 0, 0, 1, 2),
            "reader": ("rita", "rita", "rita", "rob"),
            "kind": self.kinds,
        }
        return choices | STEPS[name].choices
