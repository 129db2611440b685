"""A `facechain` program that skips the imports, which take most of the time of a short command.

A server imports the package once and forks for each command. The command still has a process of its own, with its
caller's arguments, variables, working directory and standard streams. It is not the caller's child, though. Tests of
signals, resource limits or imports must start `facechain` in the usual way.
"""

import atexit
import fcntl
import gc
import marshal
import os
import socket
import subprocess
import sys
import tempfile
import traceback
from contextlib import suppress
from functools import cache
from pathlib import Path
from select import select
from typing import NoReturn

TORCH_COMMANDS = {"attest", "cluster", "generate", "report", "train"}
REQUEST_BYTES_MAX = 2**18

CLIENT = """#!{python} -IS
import marshal, os, socket, sys
if sys.argv[1:3] == ["node", "start"] and "--print-config" not in sys.argv:  # its caller will signal it
    os.execv(sys.executable, [sys.executable, "-P", "-m", "facechain.cli", *sys.argv[1:]])
server = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
server.connect({address!r})
socket.send_fds(server, [marshal.dumps((sys.argv[1:], dict(os.environ), os.getcwd(), os.umask(0)))], [0, 1, 2])
code = server.recv(1)
server.recv(1)  # wait until the command's process has ended and released its locks
sys.exit(code[0] if code else "the command's process died")
"""


@cache
def warm_facechain() -> Path:
    """Start the server, which lives as long as this process, and return the program. `python` lies beside it."""
    folder = tempfile.TemporaryDirectory(prefix="facechain-warm-")
    program, address = Path(folder.name, "facechain"), f"{folder.name}/socket"
    program.write_text(CLIENT.format(python=sys.executable, address=address))
    program.with_name("python").write_text(f'#!/bin/sh\nexec "{sys.executable}" "$@"\n')
    for name in ("facechain", "python"):
        program.with_name(name).chmod(0o700)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(address)
        listener.listen()
        command = [sys.executable, "-P", __file__, str(listener.fileno())]
        server = subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[listener.fileno()])
    atexit.register(folder.cleanup)
    atexit.register(server.communicate)
    return program


def _import_in_advance() -> None:
    import facechain.node.service  # noqa: F401
    from facechain.cli.main import COMMANDS, load
    from facechain.media import marks
    from facechain.node import client

    for entry in COMMANDS.values():
        load(entry)
    for package in (client, marks):
        for name in package.__all__:
            getattr(package, name)


def _serve(listener: socket.socket) -> None:
    """Fork for each request, until standard input is closed."""
    _import_in_advance()
    while sys.stdin not in select([sys.stdin, listener], [], [])[0]:
        with listener.accept()[0] as caller:
            data, streams, _, _ = socket.recv_fds(caller, REQUEST_BYTES_MAX, 3)
            arguments, variables, folder, mask = marshal.loads(data)
            if TORCH_COMMANDS.intersection(arguments[:1]):
                import torch  # noqa: F401
            gc.freeze()
            if os.fork() == 0:
                listener.close()
                for number, stream in enumerate(streams):
                    os.dup2(stream, number)
                    os.close(stream)
                os.environ.clear()
                os.environ.update(variables)
                os.chdir(folder)
                os.umask(mask)
                _run_and_exit(arguments, caller)
            for stream in streams:
                os.close(stream)
        _reap(os.WNOHANG)
    _reap(0)


def _reap(options: int) -> None:
    with suppress(ChildProcessError):
        while os.waitpid(-1, options)[0]:
            pass


def _run_and_exit(arguments: list[str], caller: socket.socket) -> NoReturn:
    from facechain.cli.main import run

    # If the caller is killed, the kernel ends this process with SIGIO.
    fcntl.fcntl(caller, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(caller, fcntl.F_SETFL, os.O_ASYNC)
    try:
        sys.stdin, sys.stdout = (open(number, mode, closefd=False) for number, mode in enumerate("rw"))  # noqa: SIM115
        code = run(arguments)
        atexit._run_exitfuncs()
        sys.stdout.flush()
        fcntl.fcntl(caller, fcntl.F_SETFL, 0)
        caller.send(bytes([code]))
    except BaseException:  # noqa: BLE001 - this process must not return to the server's loop
        traceback.print_exc()
    os._exit(0)


if __name__ == "__main__":
    _serve(socket.socket(fileno=int(sys.argv[1])))
