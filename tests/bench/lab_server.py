"""What the benchmarks of a lab's own data set share: its files, its single server, and the cost of a command."""

import os
import subprocess
import time

import numpy as np
import psutil
from PIL import Image

from facechain.cli.testnet.process import clean_environment, facechain_command
from support.node_processes import NodeProcess

FILES_PER_PERSON = 50


def write_faces(folder, count, side):
    """Write different JPEG files in a folder for each person, and a table. At 112 pixels, a file has about 4 kB."""
    if (folder / "people.csv").exists():
        return folder
    random, rows = np.random.default_rng(count), ["file,person"]
    for number in range(count):
        person, index = divmod(number, FILES_PER_PERSON)
        if not index:
            (folder / f"{person:05}").mkdir(parents=True, exist_ok=True)
        colours = Image.fromarray(random.integers(256, size=(14, 14, 3), dtype=np.uint8))
        colours.resize((side, side), Image.Resampling.BILINEAR).save(
            folder / f"{person:05}/{index}.jpg", quality=90
        )
        rows.append(f"{person:05}/{index}.jpg,{person}")
    (folder / "people.csv").write_text("\n".join(rows) + "\n")
    return folder


def single_server(lab):
    """Return the node of a single server with the shipped settings. Its network is created if it does not exist."""
    if not (lab / "genesis.json").exists():
        init = ("network", "init", "--name", "Example Lab", "--single-server", "--no-passphrase")
        timed(facechain_command(*init, "--data-dir", str(lab)))
    return NodeProcess(lab, lab / "genesis.json")


def processor_seconds(pid):
    """Return the processor time of a running process, with that of its running and ended children."""
    parent = psutil.Process(pid)
    return sum(sum(process.cpu_times()[:4]) for process in (parent, *parent.children(recursive=True)))


def environment_for(node):
    """Return the environment of a user who has set no limit on threads."""
    usual = {name: value for name, value in clean_environment().items() if not name.endswith("_NUM_THREADS")}
    return usual | ({"FACECHAIN_API": node.api} if node else {})


def timed(command, node=None, *, variables=None, cwd=None):
    """Run a command that must succeed. Return its output, and its times. Processor time includes the node's."""
    begun, before = time.perf_counter(), processor_seconds(node.pid) if node else 0
    environment = environment_for(node) | (variables or {})
    with subprocess.Popen(command, env=environment, cwd=cwd, stdout=subprocess.PIPE) as process:
        printed = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    assert process.returncode == 0, (command, printed[-2_000:])
    served = processor_seconds(node.pid) - before if node else 0
    return printed, {
        "seconds": round(time.perf_counter() - begun, 2),
        "cpu_seconds": round(usage.ru_utime + usage.ru_stime + served, 2),
        **({"node_cpu_seconds": round(served, 2)} if node else {}),
    }
