"""The pytest plugin that skips a marked test if this machine lacks a program or a right that the marker stands for.

A missing program and a missing right have different reasons, because continuous integration accepts only the second.
"""

import shutil
import subprocess
from functools import cache
from typing import NamedTuple

import pytest


class Needs(NamedTuple):
    programs: tuple[str, ...]
    """Alternatives are separated by spaces."""
    installation: str
    right: str = ""
    probe: str = "true"
    """A shell command that succeeds with that right."""


NEEDS = {
    "browser": Needs(("chromium chromium-browser google-chrome",), "apt-get install chromium"),
    "hsm": Needs(("softhsm2-util", "pkcs11-tool"), "apt-get install softhsm2 opensc"),
    "s3": Needs(("weed",), "micromamba install -c conda-forge seaweedfs"),
    "strace": Needs(
        ("strace",), "apt-get install strace", "trace system calls", "strace -qq -o /dev/null true"
    ),
    "netns": Needs(
        ("unshare", "ip", "iptables"),
        "apt-get install iproute2 iptables",
        "make network namespaces",
        "unshare --net --mount sh -c 'ip link add fc-a type veth peer name fc-b && iptables -n -L'",
    ),
    "power": Needs(
        ("unshare", "ip", "mke2fs"),
        "apt-get install e2fsprogs iproute2",
        "mount a loop device",
        "unshare --net --mount --pid --fork --mount-proc sh -c 'ip link set lo up && mount -t tmpfs probe /tmp && "
        "mke2fs -q -t ext4 /tmp/disk 8M && mkdir /tmp/top && mount -o loop /tmp/disk /tmp/top'",
    ),
}


@cache
def why_not(marker: str) -> str | None:
    """Return why the tests with this marker cannot run here, or None if they can."""
    needs = NEEDS[marker]
    for names in map(str.split, needs.programs):
        if not any(map(shutil.which, names)):
            return f"{names[0]} is not installed ({needs.installation})"
    if needs.right and subprocess.run(["sh", "-c", needs.probe], capture_output=True, check=False).returncode:
        return f"no right to {needs.right}"
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    for marker in NEEDS:
        if item.get_closest_marker(marker) and (reason := why_not(marker)):
            pytest.skip(reason)
