"""Change one module in every way that mutmut knows, and see whether its tests notice.

    .venv/bin/python tests/mutation/mutate.py consensus/proof_of_work.py

Works on a copy of the last commit in a temporary folder (`--working-tree`: of the files as they are), so nothing
that is being edited is touched. Each mutant meets only the tests that reach its function, the first failure ends
it. Results go to `tests/mutation/results.json`, one entry a module, each with the commit that it belongs to.

A survivor is either a hole in the tests, which wants a test, or a change that makes no difference. Say in its `why` in
that file why no test can notice it: the next run keeps the reason. A survivor without one is printed and makes the exit
code 1. The last line is JSON.

mutmut leaves alone what stands outside functions (the vectors in `tests/vectors` hold those constants), properties and
f-strings.
"""

from __future__ import annotations

import argparse
import importlib.metadata
import json
import shutil
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[2]
RESULTS: Final = Path(__file__).with_name("results.json")
PACKAGES: Final = ("cli", "consensus", "gan", "media", "node")
DETECTED: Final = frozenset({"killed", "timeout"})

UNIT: Final = "tests/unit/consensus"
MARKING: Final = "tests/unit/node/client/marking"
REVIEW: Final = "tests/unit/media/anonymization/review"
PRIVACY: Final = "tests/unit/gan/training/dp"
EXTRA_TESTS: Final[dict[str, tuple[str, ...]]] = {
    "consensus/proof_of_work.py": (f"{UNIT}/test_retarget.py",),
    "consensus/state_transition.py": (f"{UNIT}/test_validation.py",),
    "consensus/base/sparse_merkle.py": (f"{UNIT}/base/test_sparse_details.py",),
    "consensus/audit/evidence_verification.py": (
        f"{UNIT}/audit/test_proofs_layers.py",
        f"{UNIT}/audit/test_proofs_links.py",
    ),
    "node/client/marking/queue.py": (
        f"{MARKING}/test_queue.py",
        f"{MARKING}/test_queue_move_after_key_rotation.py",
        f"{MARKING}/test_marking.py",
    ),
    "node/client/marking/queue_move_after_key_rotation.py": (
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
}
"""Tests of a module beside `tests/unit/consensus/test_MODULE*.py`. A module outside consensus/ meets only these."""

SLOW: Final = ("large_tree", "any_bit_of_any_byte", "(logarithmic and 10000)", "upper_nodes")
"""Which tests, in the words of `pytest -k`, take seconds and find nothing that faster ones do not."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Mutant:
    """A change that no test noticed. Lines are stripped; lines of a longer change are joined by a space."""

    function: str
    was: str
    becomes: str
    status: str


def suite_of(module: str) -> list[str]:
    """Return the test files that a module's mutants meet."""
    own = sorted(path.relative_to(ROOT) for path in (ROOT / UNIT).rglob(f"test_{Path(module).stem}*.py"))
    return [*map(str, own), *EXTRA_TESTS.get(module, ())]


def copy_sources(folder: Path, commit: str, *, working_tree: bool) -> None:
    """Lay the project out in `folder` as mutmut wants it: one real package in `src`."""
    if working_tree:
        command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        names = subprocess.run(command, cwd=ROOT, check=True, capture_output=True).stdout.split(b"\0")
        for name in filter(None, map(bytes.decode, names)):
            if (ROOT / name).is_file() and not (ROOT / name).is_symlink():
                (folder / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(ROOT / name, folder / name)
    else:
        archive = subprocess.run(["git", "archive", commit], cwd=ROOT, check=True, capture_output=True).stdout
        subprocess.run(["tar", "-x"], cwd=folder, check=True, input=archive)
    package = folder / "src" / "facechain"
    package.mkdir(parents=True)
    for name in PACKAGES:
        (folder / name).rename(package / name)
    for path in list((folder / ".layout" / "facechain").iterdir()):
        if path.name not in PACKAGES:
            path.rename(package / path.name)


def configure(folder: Path, module: str) -> None:
    """Tell mutmut what to change and which tests to run: mutmut reads setup.cfg."""
    settings = {
        "source_paths": ["src"],
        "only_mutate": [f"src/facechain/{module}"],
        "pytest_add_cli_args_test_selection": suite_of(module),
        "pytest_add_cli_args": [
            "-p",
            "no:cacheprovider",
            "--hypothesis-seed=0",
            "-k",
            f"not ({' or '.join(SLOW)})",
        ],
        # Seconds of the clock: fifteen times (2 + the tests' own), so that a busy machine is no infinite loop.
        "timeout_multiplier": ["15"],
        "timeout_constant": ["2"],
    }
    lines = [
        f"{name} =\n" + "".join(f"    {value}\n" for value in values) for name, values in settings.items()
    ]
    (folder / "setup.cfg").write_text("[mutmut]\n" + "".join(lines))


def mutmut(folder: Path, *arguments: str) -> str:
    """Run mutmut in the copy; SystemExit with the end of what it said when it fails."""
    command = [str(Path(sys.executable).with_name("mutmut")), *arguments]
    done = subprocess.run(command, cwd=folder, check=False, text=True, capture_output=True)
    if done.returncode:
        raise SystemExit(
            f"mutmut {arguments[0]}: exit code {done.returncode}\n{done.stdout[-6000:]}{done.stderr[-2000:]}"
        )
    return done.stdout


def read_mutants(folder: Path) -> tuple[Counter[str], list[Mutant]]:
    """Return how many mutants met which end, and those that no test noticed."""
    rows = [line.strip().rpartition(": ") for line in mutmut(folder, "results", "--all", "true").splitlines()]
    ends = Counter(status for _, _, status in rows)
    survivors = [read_mutant(folder, name, status) for name, _, status in rows if status not in DETECTED]
    return ends, sorted(survivors, key=lambda mutant: (mutant.function, mutant.was, mutant.becomes))


def read_mutant(folder: Path, name: str, status: str) -> Mutant:
    """Return what mutmut changed in one mutant."""
    changed: dict[str, list[str]] = {"-": [], "+": []}
    for line in mutmut(folder, "show", name).splitlines():
        if line[:1] in changed and line[:3] not in ("---", "+++"):
            changed[line[0]].append(line[1:].strip())
    mangled = name.rpartition(".")[2].partition("__mutmut_")[0]
    return Mutant(
        function=mangled.removeprefix("x").strip("ǁ").replace("ǁ", ".") if "ǁ" in mangled else mangled[2:],
        was=" ".join(changed["-"]),
        becomes=" ".join(changed["+"]),
        status=status,
    )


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


def examine(module: str, *, workers: int, working_tree: bool) -> dict[str, Any]:
    """Mutate one module and return its entry of the results."""
    explained = kept_results().get(module, {}).get("survivors", [])
    head = subprocess.run(["git", "rev-parse", "HEAD"], cwd=ROOT, check=True, capture_output=True, text=True)
    commit = head.stdout.strip()
    with tempfile.TemporaryDirectory(prefix="facechain-mutate-") as name:
        folder = Path(name)
        copy_sources(folder, commit, working_tree=working_tree)
        configure(folder, module)
        mutmut(folder, "run", "--max-children", str(workers))
        ends, survivors = read_mutants(folder)
    return {
        "commit": commit + (" with changes" if working_tree else ""),
        "mutants": ends.total(),
        "killed": ends["killed"],
        "timeout": ends["timeout"],
        "survivors": with_reasons([asdict(mutant) for mutant in survivors], explained),
    }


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
    options = parser.parse_args()
    summary: dict[str, Any] = {}
    for module in options.modules:
        if not (ROOT / module).is_file() or not suite_of(module):
            parser.error(f"module: expected one with tests, as consensus/proof_of_work.py, got {module}")
        entry = examine(module, workers=options.workers, working_tree=options.working_tree)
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
    tool = {"mutmut": importlib.metadata.version("mutmut"), "python": sys.version.split()[0]}
    modules = dict(sorted({**kept_results(), module: {**entry, **tool}}.items()))
    RESULTS.write_text(json.dumps({"modules": modules}, indent=2, ensure_ascii=False) + "\n")


if __name__ == "__main__":
    main()
