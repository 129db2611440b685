"""A machine's clock is wrong for a while, people go on working, and then the clock is corrected."""

from contextlib import contextmanager, nullcontext

from facechain.node.service import clock_ms
from histories.promises.alarms import findings
from histories.steps.administrators import vote
from histories.steps.authors import AUTHORS, publish, resume
from histories.steps.readers import ask, audit
from histories.steps.repairs import can_rejoin, follow, rejoin
from histories.steps.table import step
from histories.world.commands import advised
from histories.world.data_sets import path_of

UNIT_SECONDS = {"m": 60, "h": 3_600, "d": 86_400, "y": 365 * 86_400}
ERRORS = ("+10m", "+8h", "+40d", "+3y", "-10m", "-8h", "-40d", "-50y")
STATES = ("running", "stopped")


def _seconds(error):
    return int(error[:-1]) * UNIT_SECONDS[error[-1]]


@contextmanager
def _wrong_clock(world, folder, error):
    """Keep the clock of a machine without a node wrong."""
    world.clocks.ahead_seconds[folder.name] = _seconds(error)
    yield
    world.clocks.ahead_seconds[folder.name] = 0


def _set_clock(world, at, seconds, state):
    world.log(f"    the clock of {at.name} is now off by {seconds} s")
    with at.stopped() if state == "stopped" else nullcontext():
        world.clocks.ahead_seconds[at.folder.name] = seconds
    if state == "running":
        world.check("clock-distrusted", at.get("/healthz") is None, at.name)
    at.let_a_minute_pass()


def _future_blocks(world, at):
    """Return the blocks that the server has from the future. The harness's own clock is always right."""
    latest_ms = clock_ms() + world.genesis.params.future_limit_ms
    return [block for block in world.chain(at).blocks if block.header.time_ms > latest_ms]


def _follow_doctors_plan(world, at):
    kept = world.chain(at).height - len(_future_blocks(world, at))
    at.is_in_repair = True
    with at.stopped():
        rows = world.run(f"doctor --data-dir {at.folder} --json", at).json
        lines = advised(" ".join(row["cure"] or "" for row in rows if row["name"] == "clock"), "db ")
        world.check("advice-works", lines and lines[0].startswith("db backup"), rows)
        for line in lines:
            answer = follow(world, at, f"{line} --yes" if "--abandon-final-blocks" in line else line)
            world.check("advice-works", answer.code == 0, line, answer)
    world.check("repair-loses-nothing", world.chain(at).height == kept, f"expected height {kept}")
    world.check("advice-works", not at.status()["lost_final_blocks"], answer)
    rejoin(world, at)
    for server in world.genuine:
        resume(world, at=server, repeats=False)


@contextmanager
def _wrong_server_clock(world, at, error, state, corrected):
    """Keep a server's clock wrong. Then correct it, repair what `doctor` names, and check that all is well."""
    _set_clock(world, at, _seconds(error), state)
    if _seconds(error) < 0 and world.chain(at).height:
        situation = at.call(at.node.mining_situation(world.public_key("miner", at)))
        world.check("clock-distrusted", situation.is_clock_wrong, f"{at.name} would mine")
    yield
    _set_clock(world, at, 0, corrected)
    for server in world.servers.values():
        world.check("clock-distrusted", server is at or not _future_blocks(world, server), server.name)
        server.let_a_minute_pass()
    if _future_blocks(world, at):
        _follow_doctors_plan(world, at)
    elif world.voting_side is None:
        world.heal()
    for server in world.servers.values():
        status = server.status()
        is_well = server.get("/healthz") and (status["lost_final_blocks"] or not status["syncing"])
        world.check("clock-recovers", is_well, server.name, status["clock"])
    findings(world, at)


@step(1.5, error=ERRORS, state=STATES, corrected=STATES, meanwhile=("nothing", "mine", "vote"))
def step_clock(world, *, at, error, state, corrected, meanwhile):
    """Let a server's clock be wrong. If it is behind, only another server can mine meanwhile."""
    with _wrong_server_clock(world, at, error, state, corrected):
        if meanwhile == "nothing" or not can_rejoin(world, at):
            pass
        elif _seconds(error) > 0:
            world.mine(at)
            if meanwhile == "vote":
                vote(world, at=at)
        elif others := [server for server in world.genuine if world.producer_for(server) not in {at, None}]:
            world.mine(others[0])
    return True


@step(1, error=ERRORS, state=STATES, author=AUTHORS, voted=(0, 1))
def publish_with_wrong_clock(world, *, at, new, author, kind, error, state, voted):
    if not can_rejoin(world, at):
        return False
    is_ahead = _seconds(error) > 0
    with _wrong_server_clock(world, at, error, state, state):
        is_published = publish(world, at=at, new=new, author=author, kind=kind, mined=is_ahead)
        if is_ahead and voted:
            vote(world, at=at)
    return is_published


@step(0.5, error=ERRORS)
def vote_with_wrong_clock(world, *, at, error):
    if not world.witness:
        return False
    with _wrong_clock(world, world.witness.folder, error):
        has_voted = vote(world, at=at)
    findings(world, world.lab, world.witness)
    return has_voted


@step(1.5, error=ERRORS)
def audit_with_wrong_clock(world, *, at, reader, data, image, error):
    line = f"audit {path_of(data.images[image])}"
    with _wrong_clock(world, reader.folder, error):
        answer = ask(world, at, reader, line)
    right = ask(world, at, reader, line)
    is_explained = _seconds(error) < 0 and "this machine's clock" in answer.text
    world.check(
        "clock-named", answer.result == right.result or is_explained, f"expected {right.result}", answer
    )
    return audit(world, at=at, reader=reader, data=data, image=image)
