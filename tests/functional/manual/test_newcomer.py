"""A newcomer who reads only errors gets from nothing to a published data set, by running the advice as it is printed."""

import re

from support.manual import Step, Terminal, terminal

PRODUCE = "facechain produce --generator portraits --count 2"


def attempt(user: Terminal, command: str) -> str:
    return user.follow(Step(f"{command} || true\n"))


def persist(user: Terminal, command: str) -> tuple[str, int]:
    """Run a command and follow each next step. Return the output that is no error, and the number of refusals."""
    for refusals in range(4):
        printed = attempt(user, command)
        if "error: " not in printed:
            return printed, refusals
        cause, step = printed.splitlines()[-2:]
        assert (cause[:7], step[:6]) == ("error: ", "next: "), printed
        advised = re.findall("`(.+?)`", step)[0]
        if advised.split()[:2] == command.split()[:2]:
            command = advised
            continue
        done = user.follow(Step(f"{advised}\n"))
        if "the `export` line" in step:
            user.follow(Step(re.findall(r"(?m)^  (export .*\n)", done)[0]))
    raise AssertionError(f"the advice leads nowhere:\n{user.printed}")


def test_the_printed_advice_leads_to_a_published_data_set(tmp_path, silent) -> None:
    new_terminal = Step(f"unset FACECHAIN_DATA_DIR; export FACECHAIN_API={silent}\n")
    with terminal(tmp_path, is_warm=True) as user:
        user.follow(new_terminal)
        printed, refusals = persist(user, f"{PRODUCE} --wait 1")
        assert (printed.split()[0], refusals) == ("PUBLISHED:", 2)

        for key in ("alice", "admin"):  # one does not exist, and the other may not publish
            printed, refusals = persist(user, f"facechain submit --batch faces --key {key}")
            assert ("PUBLISHED: 2 images" in printed, refusals) == (True, 1)

        user.follow(new_terminal)
        printed, refusals = persist(user, "facechain list")
        assert (printed.count(" 2 images "), refusals) == (1, 1)

        user.follow(Step("facechain testnet kill node-1\n"))
        assert persist(user, "facechain list")[1] == 1

        user.follow(Step("unset FACECHAIN_DATA_DIR\n"))
        assert persist(user, "facechain key new bob")[1] == 1
        assert "the token is missing" in attempt(user, "facechain submit --batch faces")
        printed, refusals = persist(user, "facechain submit --batch faces")
        assert (printed.split()[0], refusals) == ("PUBLISHED:", 1)

        link = re.findall(r"http\S+", printed)[0]
        printed, refusals = persist(user, f"facechain retract '{link}' --reason trial")
        assert (printed.split()[0], refusals) == ("SUBMITTED:", 1)
