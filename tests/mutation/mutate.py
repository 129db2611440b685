"""Change modules in every way that mutmut knows, and see whether their tests notice.

    .venv/bin/python tests/mutation/mutate.py consensus/proof_of_work.py
    .venv/bin/python tests/mutation/mutate.py gan/producing/clusters/files.py --sample 40 --seed 1

Works on a copy of the last commit in a temporary folder (`--working-tree`: of the files as they are), so nothing
that is being edited is touched. `trials.py` runs the tests there. Results go to `tests/mutation/results.json`, one
entry a module, each with its commit, and with the size and seed of its sample if it had one.

A survivor is either a hole in the tests, which wants a test, or a change that makes no difference. Say in its `why` in
that file why it needs no test: the next run keeps the reason. A survivor without one is printed and makes the exit
code 1. After you commit more tests, `--survivors` tries only those again. The last line is JSON.

mutmut leaves alone what stands outside functions (the vectors in `tests/vectors` hold those constants) and the text of
f-strings. A program that a test starts runs without the mutant.
"""

import argparse
import hashlib
import importlib.metadata
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Sequence
from operator import itemgetter
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[2]
RESULTS: Final = Path(__file__).with_name("results.json")

UNIT: Final = "tests/unit/consensus"
MARKING: Final = "tests/unit/client/marking"
REVIEW: Final = "tests/unit/media/anonymization/review"
PRIVACY: Final = "tests/unit/gan/training/dp"
MISSING: Final = "tests/unit/gan/test_missing_packages.py::test_its_extra_is_named_and_the_command_is_refused"
PEERS: Final = "tests/unit/node/peers"
SYNC: Final = "tests/unit/node/sync"
DISPATCH: Final = (
    f"{PEERS}/test_header_dispatch.py",
    f"{PEERS}/test_chain_bridge.py",
    f"{PEERS}/test_hub_news.py",
)
EXTRA_TESTS: Final[dict[str, tuple[str, ...]]] = {
    "consensus/chain.py": ("tests/unit/node/chain/test_evicted_headers.py",),
    "consensus/validation.py": (f"{UNIT}/test_second_rules.py",),
    "consensus/proof_of_work.py": (f"{UNIT}/test_retarget.py",),
    "consensus/state_transition.py": (f"{UNIT}/test_validation.py",),
    "consensus/base/sparse_merkle.py": (f"{UNIT}/base/test_sparse_details.py",),
    "consensus/audit/evidence_verification.py": (
        f"{UNIT}/audit/test_proofs_layers.py",
        f"{UNIT}/audit/test_proofs_links.py",
    ),
    "client/marking/queue.py": (
        f"{MARKING}/test_queue.py",
        f"{MARKING}/test_queue_move_after_key_rotation.py",
        f"{MARKING}/test_marking.py",
    ),
    "client/marking/queue_move_after_key_rotation.py": (
        f"{MARKING}/test_queue_move_after_key_rotation.py",
        "tests/functional/marks/test_waiting_images.py::test_a_key_learns_its_predecessors_and_remembers_them",
        "tests/functional/marks/test_waiting_images.py::test_a_key_with_a_role_or_a_predecessor_asks_only_once",
    ),
    "media/anonymization/review/decisions.py": (f"{REVIEW}/test_decisions.py",),
    "media/anonymization/review/apply_decisions.py": (f"{REVIEW}/test_apply_decisions.py",),
    "media/anonymization/review/redraw.py": (
        f"{REVIEW}/test_redraw.py",
        "tests/unit/media/anonymization/test_corrections.py",
    ),
    "gan/training/dp/accounting.py": (f"{PRIVACY}/test_accounting.py",),
    "gan/training/dp/group_privacy.py": (f"{PRIVACY}/test_group_privacy.py",),
    "gan/training/dp/person_guarantee.py": (f"{PRIVACY}/test_person_guarantee.py",),
    "gan/training/dp/clipping.py": (f"{PRIVACY}/test_clipping.py",),
    "gan/training/dp/adjust_config.py": (f"{PRIVACY}/test_adjust_config.py",),
    "gan/training/dp/private_fine_tuning.py": (f"{PRIVACY}/test_private_fine_tuning.py",),
    "gan/training/dp/secret_noise.py": (f"{PRIVACY}/test_secret_noise.py",),
    "gan/training/dp/step.py": (f"{PRIVACY}/test_private_step.py",),
    "gan/producing/clusters": (
        "tests/unit/gan/producing/clusters",
        *(f"{MISSING}[{name}-{name}-{name}]" for name in ("faiss", "umap")),
    ),
    "node/peers/chain_bridge.py": DISPATCH,
    "node/peers/message_dispatch.py": DISPATCH,
    "node/sync/synchronizer.py": DISPATCH,
    "node/sync/statement_relay.py": (
        f"{SYNC}/test_statement_relay.py",
        f"{SYNC}/test_statement_relay_limits.py",
    ),
}
"""Tests of a module beside `tests/unit/consensus/test_MODULE*.py`. A module outside consensus/ meets only these.

A folder stands for those of its modules that have no row.
"""

FUNCTIONS: Final[dict[str, tuple[str, ...]]] = {
    "node/peers/chain_bridge.py": (
        "ChainBridge._on_relayed",
        "ChainBridge.announce_statements",
        "ChainBridge._flush",
        "ChainBridge._announce",
        "ChainBridge._on_update",
    ),
    "node/peers/message_dispatch.py": (
        "MessageDispatcher._on_get_headers",
        "MessageDispatcher.on_announce_block",
        "MessageDispatcher._on_headers",
        "_signatures_are_valid",
    ),
    "node/sync/synchronizer.py": (
        "Synchronizer.on_announce_block",
        "Synchronizer.announce",
        "Synchronizer._has_better",
    ),
}
"""Modules of which only these functions are changed: those that check headers, and announce blocks and statements."""

SLOW: Final = (
    "large_tree",
    "any_bit_of_any_byte",
    "(logarithmic and 10000)",
    "upper_nodes",
    "clusters_without_torch",
    "reach_every_mempool",
    "portraits_are_clustered",
)
"""Which tests, in the words of `pytest -k`, take seconds and find little that faster ones do not."""


def suite_of(module: str) -> tuple[str, ...]:
    """Return the test files that a module's mutants meet."""
    own = (ROOT / UNIT).rglob(f"test_{Path(module).stem}*.py") if module.startswith("consensus/") else ()
    extra = EXTRA_TESTS.get(module) or EXTRA_TESTS.get(str(Path(module).parent), ())
    return (*sorted(str(path.relative_to(ROOT)) for path in own), *extra)


def git(*arguments: str) -> bytes:
    return subprocess.run(["git", *arguments], cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout


def copy_sources(folder: Path, commit: str, *, working_tree: bool) -> None:
    """Copy the project into `folder`, and add the one setting that mutmut requires."""
    if working_tree:
        for name in git("ls-files", "-z", "--cached", "--others", "--exclude-standard").decode().split("\0"):
            if (ROOT / name).is_file() or (ROOT / name).is_symlink():
                (folder / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(ROOT / name, folder / name, follow_symlinks=False)
    else:
        subprocess.run(["tar", "-x"], cwd=folder, check=True, input=git("archive", commit))
    (folder / "setup.cfg").write_text("[mutmut]\nsource_paths = .\n")


def run_trials(folder: Path, suite: Sequence[str], plan: dict[str, Any]) -> dict[str, Any]:
    """Try the mutants of `plan` in the copy, and return the outcome by module. Exit if pytest fails."""
    command = [
        sys.executable,
        "-m",
        "pytest",
        *suite,
        "-k",
        f"not ({' or '.join(SLOW)})",
        "-q",
        "--tb=native",
    ]
    command += ["-p", "no:cacheprovider", "--hypothesis-seed=0", "--assert=plain", "--basetemp=temporary"]
    command += ["-p", "mutation.trials", f"--plan={json.dumps(plan)}", "--outcomes=outcomes.json"]
    variables = {**os.environ, "PYTHONPATH": f"{folder}/.layout:{folder}/tests", "PYTHONHASHSEED": "0"}
    done = subprocess.run(command, cwd=folder, env=variables, check=False, text=True, capture_output=True)
    if done.returncode:
        raise SystemExit(f"pytest: exit code {done.returncode}\n{done.stdout[-6000:]}{done.stderr[-2000:]}")
    outcomes: dict[str, Any] = json.loads((folder / "outcomes.json").read_text())
    return outcomes


def with_reasons(
    survivors: Sequence[dict[str, str]], explained: Sequence[dict[str, str]]
) -> list[dict[str, str]]:
    """Return survivors with the `why` that the same change had in the kept results, or an empty one."""
    reasons: defaultdict[tuple[str, ...], list[str]] = defaultdict(list)
    for mutant in explained:
        reasons[identity(mutant)].append(mutant["why"])
    found = []
    for mutant in survivors:
        known = reasons[identity(mutant)]
        found.append({**mutant, "why": known.pop(0) if known and mutant["status"] == "survived" else ""})
    return found


def identity(mutant: dict[str, str]) -> tuple[str, ...]:
    """Return what tells one change of a module from another."""
    return mutant["function"], mutant["was"], mutant["becomes"]


def unexplained_numbers(module: str, folder: Path) -> list[int]:
    """Return the numbers of a module's kept survivors that have no reason. Exit if they are out of date."""
    entry = kept_results().get(module, {})
    if any(entry.get(name) != value for name, value in numbering(folder / module).items()):
        raise SystemExit(f"{module} or mutmut has changed since the last result. Run without --survivors.")
    return [mutant["number"] for mutant in entry["survivors"] if not mutant["why"]]


def numbering(path: Path) -> dict[str, str]:
    """Return what the numbers of a module's mutants depend on."""
    return {
        "sha256": hashlib.sha256(path.read_bytes()).hexdigest(),
        "mutmut": importlib.metadata.version("mutmut"),
    }


def make_entry(module: str, outcome: dict[str, Any], options: argparse.Namespace) -> dict[str, Any]:
    """Combine the outcome of a module's trials with its kept result."""
    kept = kept_results().get(module, {})
    explained = [mutant for mutant in kept.get("survivors", []) if mutant["why"]]
    survivors = sorted(outcome["survivors"], key=itemgetter("number"))
    if options.survivors:
        counts = {name: kept[name] + outcome[name] for name in ("killed", "timeout")}
        survivors = sorted(explained + with_reasons(survivors, []), key=itemgetter("number"))
        return {**kept, **counts, "survivors": survivors}
    scope: dict[str, Any] = {"functions": FUNCTIONS[module]} if module in FUNCTIONS else {}
    if options.sample is not None and options.sample < outcome["mutants"]:
        scope |= {"sample": options.sample, "seed": options.seed}
    return {**scope, **outcome, "survivors": with_reasons(survivors, explained)}


def examine(options: argparse.Namespace) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield each module with its entry of the results. Modules with the same tests share one run of pytest."""
    commit = git("rev-parse", "HEAD").decode().strip()
    with tempfile.TemporaryDirectory(prefix="facechain-mutate-") as name:
        folder = Path(name)
        copy_sources(folder, commit, working_tree=options.working_tree)
        suites: defaultdict[tuple[str, ...], dict[str, Any]] = defaultdict(dict)
        for module in options.modules:
            numbers = unexplained_numbers(module, folder) if options.survivors else None
            suites[suite_of(module)][module] = {"functions": FUNCTIONS.get(module), "numbers": numbers}
        for suite, modules in suites.items():
            for module, outcome in run_trials(folder, suite, {**vars(options), "modules": modules}).items():
                origin = {"commit": commit, **numbering(folder / module), "python": sys.version.split()[0]}
                yield module, make_entry(module, outcome, options) | origin


def main() -> None:
    """Examine the modules named; exit code 1 when a survivor is not explained."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("modules", nargs="+", metavar="MODULE", help="as in consensus/proof_of_work.py")
    parser.add_argument("--workers", type=int, default=2, help="mutants at a time (default: 2)")
    parser.add_argument(
        "--working-tree", action="store_true", help="mutate the files as they are; keeps no results"
    )
    part = parser.add_mutually_exclusive_group()
    part.add_argument("--sample", type=int, metavar="N", help="try only N mutants of each module")
    part.add_argument("--survivors", action="store_true", help="try only the kept survivors without a reason")
    parser.add_argument("--seed", type=int, default=1, help="chooses the sample (default: 1)")
    options = parser.parse_args()
    summary: dict[str, Any] = {}
    for module in options.modules:
        if not (ROOT / module).is_file() or not suite_of(module):
            parser.error(f"module: expected one with tests, as consensus/proof_of_work.py, got {module}")
    for module, entry in examine(options):
        left = [mutant for mutant in entry["survivors"] if not mutant["why"]]
        for mutant in left:
            change = f"  - {mutant['was']}\n  + {mutant['becomes']}\n"
            sys.stderr.write(f"{module} {mutant['function']} ({mutant['status']})\n{change}")
        summary[module] = {name: value for name, value in entry.items() if isinstance(value, int)}
        summary[module] |= {"explained": len(entry["survivors"]) - len(left), "unexplained": len(left)}
        if not options.working_tree:
            keep(module, entry)
    sys.stdout.write(json.dumps(summary) + "\n")
    sys.exit(any(entry["unexplained"] for entry in summary.values()))


def kept_results() -> dict[str, Any]:
    """Return the entries of the file of results, by module."""
    modules: dict[str, Any] = json.loads(RESULTS.read_text())["modules"] if RESULTS.exists() else {}
    return modules


def keep(module: str, entry: dict[str, Any]) -> None:
    """Put a module's entry into the file of results."""
    modules = dict(sorted({**kept_results(), module: entry}.items()))
    RESULTS.write_text(json.dumps({"modules": modules}, indent=2, ensure_ascii=False) + "\n")


if __name__ == "__main__":
    main()
