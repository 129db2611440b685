"""With an empty home, five commands lead to a second node that verifies an image, and the first errors lead to them."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from facechain.consensus.base.hashing import sha256
from support.folder_trees import image, write_tree
from support.namespaces import ONLY_LOOPBACK
from support.warm_start import warm_host

pytestmark = [pytest.mark.netns, pytest.mark.timeout(300)]

CLIENT_PAGE = Path(__file__).parents[3] / "docs/client.md"
HASH = sha256(image(1)).hex()
LATER_COMMANDS = {
    "start": "facechain node start",
    "join": "facechain node start --peers localhost --data-dir second",
    "submit": "facechain submit --batch faces --wait 1",
    "audit": f"facechain audit {HASH} --data-dir second",
}
SESSION = """
trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT
note() {{ name=$1; shift; code=0; "$@" > $name.txt 2>&1 || code=$?; echo $code > $name.code; }}
started() {{ until [ -e "$1/node.json" ]; do kill -0 $!; sleep 0.1; done; }}
note first-start {start}
note first-join {join}
note first-submit {submit}
note first-audit {audit}

facechain network init --name "Our lab" --single-server --no-passphrase
{start} &
started .local/share/facechain
{join} &
started second
note submit {submit}
for attempt in $(seq 100); do note audit {audit}; [ $(cat audit.code) = 0 ] && break; sleep 0.2; done

note short facechain audit {short} --data-dir second
note status facechain node status --data-dir second --json
note named facechain node status --data-dir second --api 127.0.0.1:7441 --json
cp more/3.png faces
note python python example.py
facechain node stop --data-dir second
note stopped-status facechain node status --data-dir second
note stopped-audit {audit}
note link facechain fetch "$(grep -o -m1 'http[^ ]*/statement/[^ ]*' submit.txt)" --out fetched --data-dir second
"""


@pytest.fixture(scope="module")
def result(tmp_path_factory):
    """Run the session on the default ports, and return a function that gives a command's exit code and output."""
    home = tmp_path_factory.mktemp("home")
    write_tree(home / "faces", {"1.png": image(1), "2.png": image(2)})
    write_tree(home / "more", {"3.png": image(3)})
    example = re.search("## Scripts.*?```python\n(.*?)```", CLIENT_PAGE.read_text(), re.DOTALL)[1]
    key = 'read_key(next(Path.home().rglob("publisher.pem")))'
    (home / "example.py").write_text(re.sub(r"read_key\(.*", key, example))
    own_processes = ("unshare", "--pid", "--kill-child", "--mount-proc")
    done = subprocess.run(
        [
            *ONLY_LOOPBACK,
            *own_processes,
            *warm_host(),
            "bash",
            "-ec",
            SESSION.format(**LATER_COMMANDS, short=HASH[:12]),
        ],
        cwd=home,
        env={"HOME": str(home), "PATH": f"{Path(sys.executable).parent}:/usr/sbin:/usr/bin:/sbin:/bin"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=280,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return lambda name: (int((home / f"{name}.code").read_text()), (home / f"{name}.txt").read_text())


@pytest.mark.parametrize("name", LATER_COMMANDS)
def test_the_first_error_of_a_later_command_names_the_first_two(result, name):
    code, printed = result(f"first-{name}")
    assert code != 0
    assert re.findall("`(.+?)`", printed)[:2] == [
        'facechain network init --name "Our lab" --single-server',
        "facechain node start",
    ]


def test_the_second_node_verifies_the_image(result):
    assert result("submit")[0] == 0
    code, printed = result("audit")
    assert (code, "VERIFIED" in printed) == (0, True), printed


def test_a_short_hash_is_not_called_unregistered(result):
    assert "not registered" not in result("short")[1].lower()


def test_a_command_asks_the_node_of_its_data_directory_unless_another_is_named(result):
    assert [json.loads(result(name)[1])["mining"] for name in ("status", "named")] == [False, True]


@pytest.mark.parametrize("name", ["stopped-status", "stopped-audit"])
def test_no_other_node_answers_for_a_stopped_one(result, name):
    code, printed = result(name)
    assert code != 0
    assert "`facechain node start --data-dir second`" in printed


def test_a_link_is_fetched_from_its_node_while_the_readers_own_is_stopped(result):
    code, printed = result("link")
    assert code == 0, printed


def test_the_first_python_example_works(result):
    code, printed = result("python")
    assert (code, "verified" in printed, "registered by" in printed) == (0, True, True), printed
