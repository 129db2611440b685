"""A `facechain` program that skips the imports, which take most of the time of a short command.

A server imports the package once and forks for each command. A second server also imports torch, for the producer's
commands. Each command has a process of its own, with its caller's arguments, variables, working directory and standard
streams. The program only stands in for that process: it passes SIGINT, SIGTERM and SIGHUP on, ends as the command ends,
and takes the command along if it is killed.

All commands share the server's hash seed, limits and namespaces, and skip most of the interpreter's shutdown. Tests of
those, of imports, or of the program's own process id must start `facechain` in the usual way.
"""

import atexit
import gc
import marshal
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from importlib import import_module
from pathlib import Path
from select import select
from typing import NoReturn

PROGRAM_VARIABLE = "WARM_FACECHAIN"
"""Names the program, so that the workers of xdist use the servers of their controller."""
TORCH_COMMANDS = ("attest", "cluster", "evaluate", "expression", "generate", "produce", "report", "train")
NODE_MODULES = (
    "facechain.node.run",
    "facechain.node.client.base.transport",
    "facechain.node.maintenance.verify",
)
TORCH_MODULES = (
    "facechain.gan.training.train_generator",
    "torch._dynamo",
    "matplotlib.figure",
    "sklearn.cluster",
)
"""Slow imports of the producer's commands. torch imports `_dynamo` for the first optimiser."""
REQUEST_BYTES_MAX = 2**18

CLIENT = """#!{python} -IS
import marshal, os, signal, socket, sys
server = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
needs_torch = "".join(sys.argv[1:2]) in {torch_commands!r} or "--regenerate" in sys.argv
server.connect({folder!r} + ("/torch" if needs_torch else "/plain"))
socket.send_fds(server, [marshal.dumps((sys.argv[1:], dict(os.environ), os.getcwd(), os.umask(0)))], [0, 1, 2])
passed_on = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
for number in passed_on:
    signal.signal(number, lambda number, _: server.send(bytes([number])))
code = int(server.recv(8))
if code < 0:
    if -code in passed_on:
        signal.signal(-code, signal.SIG_DFL)
    os.kill(os.getpid(), -code)
os._exit(code)
"""


def warm_facechain() -> Path:
    """Return the program, which has `python` beside it. The first call starts servers that end with this process."""
    if PROGRAM_VARIABLE not in os.environ:
        folder = tempfile.TemporaryDirectory(prefix="facechain-warm-")
        atexit.register(folder.cleanup)
        scripts = {
            "facechain": CLIENT.format(
                python=sys.executable, folder=folder.name, torch_commands=TORCH_COMMANDS
            ),
            "python": f'#!/bin/sh\nexec "{sys.executable}" "$@"\n',
        }
        for name, text in scripts.items():
            Path(folder.name, name).write_text(text)
            Path(folder.name, name).chmod(0o700)
        _start_server(f"{folder.name}/plain")
        _start_server(f"{folder.name}/torch", *TORCH_MODULES)
        os.environ[PROGRAM_VARIABLE] = f"{folder.name}/facechain"
    return Path(os.environ[PROGRAM_VARIABLE])


def _start_server(address: str, *modules: str) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(address)
        listener.listen()
        command = [sys.executable, "-P", __file__, str(listener.fileno()), *modules]
        server = subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[listener.fileno()])
    atexit.register(server.communicate)


def _import_in_advance(modules: list[str]) -> None:
    from facechain.cli.main import COMMANDS, load
    from facechain.media import marks
    from facechain.node import client

    for entry in COMMANDS.values():
        load(entry)
    for package in (client, marks):
        for name in package.__all__:
            getattr(package, name)
    for name in (*NODE_MODULES, *modules):
        import_module(name)
    gc.freeze()


def _serve(listener: socket.socket, modules: list[str]) -> None:
    """Fork for each request, until standard input is closed. The imports wait for the first request."""

    def has_request() -> bool:
        return sys.stdin not in select([sys.stdin, listener], [], [])[0]

    if has_request():
        _import_in_advance(modules)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # leaves no zombies
    while has_request():
        with listener.accept()[0] as caller:
            if os.fork() == 0:
                listener.close()
                signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                _supervise(caller)


def _supervise(caller: socket.socket) -> NoReturn:
    """Run the caller's command in a child, send it the signals that the caller names, and report how it ended."""
    try:
        request, streams, _, _ = socket.recv_fds(caller, REQUEST_BYTES_MAX, 3)
        if (child := os.fork()) == 0:
            caller.close()
            _run(request, streams)
        ended = os.pidfd_open(child)
        while ended not in select([ended, caller], [], [])[0]:
            os.kill(child, ord(caller.recv(1) or bytes([signal.SIGKILL])))
        caller.send(b"%d" % os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
    finally:
        os._exit(0)


def _run(request: bytes, streams: list[int]) -> NoReturn:
    from facechain.cli.main import run

    code = 1
    try:
        arguments, variables, folder, mask = marshal.loads(request)
        for number, stream in enumerate(streams):
            os.dup2(stream, number)
            os.close(stream)
        sys.stdin, sys.stdout = (open(number, mode, closefd=False) for number, mode in enumerate("rw"))  # noqa: SIM115
        os.environ.clear()
        os.environ.update(variables)
        tempfile.tempdir = None
        os.chdir(folder)
        os.umask(mask)
        code = run(arguments)
        threading._shutdown()
        atexit._run_exitfuncs()
        sys.stdout.flush()
    except BaseException:  # noqa: BLE001 - this process must not return to the server's loop
        sys.excepthook(*sys.exc_info())
        code = 1
    os._exit(code)


if __name__ == "__main__":
    _serve(socket.socket(fileno=int(sys.argv[1])), sys.argv[2:])
