"""Every build has a version of its own, and a later untagged one sorts higher."""

import os
import re
import runpy
import shutil
import subprocess
from pathlib import Path

import pytest
from packaging.version import Version

from facechain.node.wire.limits import MAX_USER_AGENT_BYTES
from facechain.version import RELEASED

ROOT = Path(__file__).parents[2]
FILE = Path(".layout/facechain/version.py")
NOON = 1_790_000_000
"""2026-09-21 14:13:20"""


def version(checkout: Path) -> Version:
    """Ask as the build does."""
    return Version(runpy.run_path(str(checkout / FILE))["find_version"]())


def git(folder: Path, *arguments: str, at: int = NOON) -> str:
    who = {
        f"GIT_{role}_{what}": "a@example.org"
        for role in ("AUTHOR", "COMMITTER")
        for what in ("NAME", "EMAIL")
    }
    done = subprocess.run(
        ["git", *arguments],
        cwd=folder,
        env={**os.environ, **who, "GIT_COMMITTER_DATE": f"{at} +0200", "GIT_CONFIG_GLOBAL": os.devnull},
        capture_output=True,
        text=True,
        check=True,
    )
    return done.stdout.strip()


def commit(checkout: Path, *, at: int = NOON) -> str:
    """Make an empty commit and return how versions name it."""
    git(checkout, "commit", "--quiet", "--allow-empty", "--message", "one step", at=at)
    return f"g{git(checkout, 'rev-parse', 'HEAD')[:8]}"


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A repository with the file that tells the version, and nothing else."""
    root = tmp_path / "checkout"
    (root / FILE).parent.mkdir(parents=True)
    shutil.copy(ROOT / FILE, root / FILE)
    shutil.copy(ROOT / ".gitattributes", root)
    git(tmp_path, "init", "--quiet", str(root))
    git(root, "add", ".")
    return root


def test_a_commit_is_named_by_its_time_and_hash(checkout: Path) -> None:
    name = commit(checkout)
    assert str(version(checkout)) == f"{RELEASED}.post20260921141320+{name}"


@pytest.mark.slow
def test_later_commits_sort_higher_also_within_a_second(checkout: Path) -> None:
    versions = [Version(RELEASED)]
    for at in (NOON, NOON, NOON, NOON + 1, NOON + 1, NOON + 86_400):
        commit(checkout, at=at)
        versions.append(version(checkout))
    assert versions == sorted(set(versions))


@pytest.mark.slow
def test_a_shallow_clone_and_an_archive_have_the_version_of_the_commit(
    checkout: Path, tmp_path: Path
) -> None:
    commit(checkout, at=NOON - 1)
    commit(checkout)
    git(tmp_path, "clone", "--quiet", "--depth=1", checkout.as_uri(), "shallow")
    git(checkout, "archive", "--output", str(tmp_path / "source.tar"), "HEAD")
    shutil.unpack_archive(tmp_path / "source.tar", tmp_path / "archive")
    assert version(tmp_path / "shallow") == version(tmp_path / "archive") == version(checkout)


def test_changed_files_are_told_and_sort_higher(checkout: Path) -> None:
    name = commit(checkout)
    clean = version(checkout)
    (checkout / "cli").mkdir()
    (checkout / "cli" / "new.py").touch()
    os.utime(checkout / "cli" / "new.py", (NOON + 10**8, NOON + 10**8))
    changed = version(checkout)
    assert str(changed) == f"{RELEASED}.post20291122000000+{name}.modified"
    assert changed > clean


def test_files_without_git_say_that_their_commit_is_unknown(checkout: Path) -> None:
    shutil.rmtree(checkout / ".git")
    os.utime(checkout / FILE, (NOON, NOON))
    assert str(version(checkout)) == f"{RELEASED}.post20260921141320+unknown.commit"


def test_a_container_build_names_its_commit_without_git(
    checkout: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    name = commit(checkout)
    for step in (("status",), ("pack-refs", "--all"), ("checkout", "--quiet", "--detach")):
        git(checkout, *step)
        with monkeypatch.context() as without_git:
            without_git.setenv("PATH", "")
            assert version(checkout).local == f"{name}.unchecked"
    monkeypatch.setenv("PATH", "")
    monkeypatch.setenv("FACECHAIN_BUILD_VERSION", "9.0.0")
    assert str(version(checkout)) == "9.0.0"


def test_a_repository_around_a_copy_of_the_source_is_not_its_own(checkout: Path, tmp_path: Path) -> None:
    commit(checkout)
    shutil.copytree(checkout / ".layout", checkout / "vendor" / ".layout")
    assert version(checkout / "vendor").local == "unknown.commit"


@pytest.mark.slow
def test_a_tagged_commit_is_a_release(checkout: Path) -> None:
    commit(checkout)
    assert str(version(checkout)).startswith(f"{RELEASED}.post")
    git(checkout, "tag", f"v{RELEASED}")
    assert str(version(checkout)) == RELEASED


@pytest.mark.slow
def test_a_tag_with_a_higher_number_sorts_above_the_untagged_build(checkout: Path) -> None:
    commit(checkout)
    before = version(checkout)
    git(checkout, "tag", "v9.0.0")
    assert str(version(checkout)) == "9.0.0"
    assert version(checkout) > before


@pytest.mark.slow
def test_peers_can_be_told_the_longest_version(checkout: Path) -> None:
    for _ in range(12):
        commit(checkout)
    assert len(f"facechain/{version(checkout)}") + len(".modified") <= MAX_USER_AGENT_BYTES


def test_the_changelog_describes_the_release_from_which_builds_count() -> None:
    changelog = (ROOT / "CHANGELOG.md").read_text("utf-8")
    assert re.findall(r"^## (\d\S+) \(", changelog, re.MULTILINE) == [RELEASED]
