"""One power cut: runs a scenario up to a seeded moment, cuts, and checks what is left."""

from dataclasses import dataclass
from random import Random
from typing import Final

from fault.power_processes import Command
from fault.power_scenarios import Scenario
from fault.power_site import MANY, ON_NODE, START, Site

WEIGHTS: Final = {"command": 6, "node": 3, "success": 1}
"""How often a cut comes at a file operation of the command, at one of the node, or after the command's success."""


@dataclass(slots=True, kw_only=True)
class Outcome:
    moment: str = "after its success"
    had_succeeded: bool = False
    failure: str | None = None
    reason: str = ""


class Cutter:
    def __init__(self, site: Site) -> None:
        self._site = site
        self._operations: dict[Scenario, dict[str, int]] = {}

    def cut(self, scenario: Scenario, draw: Random) -> Outcome:
        """Cut the power once.

        1. Run the command until it has succeeded, or until a process has frozen at the drawn moment.
        2. Cut. If the command had succeeded, all files must be as they were, apart from those of a running node.
        3. What was final must be so still. The node must serve the earlier batches, and those with a printed receipt.
        4. If the command had not succeeded, it must do so now.
        5. The result must be whole, and each batch registered once.
        """
        site, committed = self._site, [draw.random() < 0.5 for _ in self._site.disks]
        site.reset()
        if scenario.on_fuse:
            site.mount_share()
        command, outcome = self._run_until_cut(scenario, draw)  # 1
        is_node_running = scenario.has_node or scenario.line.startswith(START)
        folders = ("author", "images", "work", *(() if is_node_running else ("node",)))
        answers, before = command.answers(), site.files(*folders)
        site.cut_power(committed)  # 2
        if scenario.on_fuse:
            site.mount_share()
        failure = "lost"
        try:
            if outcome.had_succeeded:
                changed = sorted({name for name, _ in before.items() ^ site.files(*folders).items()})
                assert not changed, f"the cut changed {len(changed)} files, such as {changed[:4]}"
            if scenario.has_node:  # 3
                self._check_final(scenario, answers if outcome.had_succeeded else [])
                site.start_node()
                self._check_acknowledged(scenario, answers)
            if not outcome.had_succeeded:  # 4
                failure = "unfinished"
                self._repeat(scenario, has_answered=bool(answers))
            scenario.check(site)  # 5
            if scenario.has_node:
                self._check_node(scenario)
        except Exception as error:  # noqa: BLE001 - each reader of a damaged file has its own error
            outcome.failure, outcome.reason = failure, f"{type(error).__name__}: {error}"
        return outcome

    def _run_until_cut(self, scenario: Scenario, draw: Random) -> tuple[Command, Outcome]:
        site, counts = self._site, self._operations.get(scenario, {})
        (who,) = draw.choices(list(WEIGHTS), WEIGHTS.values())
        if who == "node" and not (scenario.registers or scenario.erases):
            who = "command"
        freeze_at = {who: 1 + int(draw.random() * counts[who])} if who in counts else {}
        processes = {}
        if scenario.has_node:
            processes["node"] = site.start_node()
            processes["node"].count_again(freeze_at.get("node", 0))
        command = processes["command"] = site.start(
            scenario.line.format(peer=site.peer, link=site.link, folder_link=site.folder_link),
            freeze_at.get("command", 0),
        )
        has_succeeded = site.wait(command)
        site.freeze_all()
        assert not command.exit_code, command.failure()
        if has_succeeded:
            self._operations.setdefault(scenario, {name: item.operations for name, item in processes.items()})
            return command, Outcome(had_succeeded=True)
        return command, Outcome(moment=f"before operation {freeze_at[who]} of the {who}'s {counts[who]}")

    def _check_final(self, scenario: Scenario, answers: list[dict]) -> None:
        final = self._site.final_height()
        for answer in answers if "--wait final" in scenario.line else ():
            height = answer.get("receipt", answer)["parts"][-1]["height"]
            assert height <= final, f"block {height} was final, but the checkpoint is {final}"

    def _check_acknowledged(self, scenario: Scenario, answers: list[dict]) -> None:
        expected = dict(self._site.earlier_batches)
        if scenario.erases:
            del expected[self._site.first_batch]
        for answer, batch in zip(answers, scenario.registers, strict=False):
            expected[answer.get("receipt", answer)["batches"][0]] = batch
        found = self._site.batches()
        assert expected.items() <= found.items(), f"expected {[*expected.values()]}, got {[*found.values()]}"

    def _repeat(self, scenario: Scenario, *, has_answered: bool) -> None:
        command = self._site.start(
            scenario.line.format(
                peer=self._site.peer, link=self._site.link, folder_link=self._site.folder_link
            )
        )
        if not self._site.wait(command):
            # `produce` prints its result before it removes the folder of its run.
            refusal = "out already exists" if has_answered and not scenario.refusal else scenario.refusal
            assert refusal, command.failure()
            assert refusal in command.failure(), command.failure()

    def _check_node(self, scenario: Scenario) -> None:
        site = self._site
        earlier = site.earlier_batches | ({site.first_batch: (MANY, 0, False)} if scenario.erases else {})
        expected, found = sorted([*earlier.values(), *scenario.registers]), sorted(site.batches().values())
        assert found == expected, f"expected the batches {expected}, got {found}"
        site.kill_all()
        site.run(f"db verify {ON_NODE}")
