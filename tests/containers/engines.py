"""Two ways to build the images and run the services of a compose file: Docker, and buildah without a daemon."""

import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[2]
DOCKER: Final = ROOT / "docker"
REPOSITORY: Final = "facechain-check"
TARGETS: Final = ("validator", "generator")
API_PORT: Final = 7441
STOP_SECONDS: Final = 30
CERTIFICATES: Final = "/etc/ssl/certs/ca-certificates.crt"


def run(*command: object, check: bool = True, **options: Any) -> subprocess.CompletedProcess[str]:
    """Run a program and capture its output. With `check`, a failure raises an error that shows the output."""
    words = list(map(str, command))
    done = subprocess.run(words, capture_output=True, text=True, check=False, **options)
    if check and done.returncode:
        raise RuntimeError(f"{shlex.join(words)} ended with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done


def show(*command: object) -> None:
    """Run a slow program, with its output on stderr."""
    subprocess.run(list(map(str, command)), stdout=sys.stderr, check=True)


def target_of(service: Mapping[str, Any]) -> str:
    return service["image"].partition(":")[2]


def build_options(target: str, arguments: Mapping[str, str]) -> list[object]:
    named = [f"--build-arg={name}={value}" for name, value in arguments.items()]
    return [
        *named,
        "--file",
        DOCKER / "Dockerfile",
        "--target",
        target,
        "--tag",
        f"{REPOSITORY}:{target}",
        ROOT,
    ]


class Docker:
    """Runs the services as a compose project of its own, on free ports."""

    outside: Sequence[str] = ()
    """The words to put before a command that must reach `api` from outside the containers."""

    def __init__(self, compose: Mapping[str, Any], work: Path, stack: ExitStack) -> None:
        services = json.loads(json.dumps(compose["services"]))
        for service in services.values():
            service.pop("build", None)
            service["image"] = f"{REPOSITORY}:{target_of(service)}"
            service["ports"] = [f"127.0.0.1::{API_PORT}" for _ in service.get("ports", ())]
        file = work / "compose.json"
        file.write_text(json.dumps({"services": services, "volumes": compose["volumes"]}))
        project = f"facechain-check-{os.getpid()}"
        self._compose = ("docker", "compose", "-p", project, "--project-directory", DOCKER, "-f", file)
        self._stack = stack

    def build(self, arguments: Mapping[str, str]) -> None:
        for target in TARGETS:
            show("docker", "build", *build_options(target, arguments))

    def up(self) -> None:
        self._stack.callback(run, *self._compose, "down", "--volumes", check=False)
        show(*self._compose, "up", "--wait")

    def run_once(self, service: str) -> None:
        run(*self._compose, "run", "--rm", "-T", service)

    def start_again(self, service: str) -> None:
        run(*self._compose, "up", "--detach", "--no-deps", service)

    def inside(self, service: str, *command: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return run(*self._compose, "exec", "-T", service, *command, check=check)

    def is_healthy(self, service: str) -> bool:
        return self._state(service, "Health.Status") == "healthy"

    def api(self, service: str) -> str:
        return "http://" + run(*self._compose, "port", service, API_PORT).stdout.strip()

    def log(self, service: str) -> str:
        return run(*self._compose, "logs", "--no-log-prefix", service).stdout

    def stop(self, service: str) -> int:
        run(*self._compose, "stop", service)
        return int(self._state(service, "ExitCode"))

    def _state(self, service: str, field: str) -> str:
        container = run(*self._compose, "ps", "--all", "--quiet", service).stdout.strip()
        return run("docker", "inspect", f"--format={{{{.State.{field}}}}}", container).stdout.strip()


class Buildah:
    """Builds on a Debian base from debootstrap, and runs each service as process 1 in namespaces of its own.

    Users, commands, variables, volumes, health checks and dropped privileges are those of the image and the
    compose file. Services of one image share its files, a hosts file stands in for Docker's DNS, and nothing
    is restarted. The services are on a bridge that has no route to this machine's network.
    """

    def __init__(self, compose: Mapping[str, Any], work: Path, stack: ExitStack, *, base: Path) -> None:
        self._services, self._work, self._stack, self._base = compose["services"], work, stack, base
        self._buildah = (
            "buildah",
            "--root",
            work / "storage",
            "--runroot",
            work / "run",
            "--storage-driver=vfs",
        )
        self._addresses = {name: f"172.30.0.{number}" for number, name in enumerate(self._services, 10)}
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self.outside = ("ip", "netns", "exec", _namespace("bridge"))

    def build(self, arguments: Mapping[str, str]) -> None:
        if not (self._base / "usr/bin/python3").exists() or (self._base / "debootstrap").exists():
            show(
                "debootstrap",
                "--variant=minbase",
                "--include=python3-venv,ca-certificates",
                "testing",  # Debian 13 has only Python 3.13
                self._base,
            )
        base = run(*self._buildah, "from", "scratch").stdout.strip()
        run(*self._buildah, "add", base, self._base, "/")
        if Path(CERTIFICATES).exists():  # a company's package index may need them
            run(*self._buildah, "add", base, CERTIFICATES, CERTIFICATES)
        variables = ("PATH=/usr/sbin:/usr/bin", "LANG=C.UTF-8", f"PIP_CERT={CERTIFICATES}")
        run(*self._buildah, "config", *(f"--env={variable}" for variable in variables), base)
        run(*self._buildah, "commit", "--rm", "--format=docker", base, "debian-python")
        self._roots = {target: self._build_image(target, arguments) for target in TARGETS}

    def _build_image(self, target: str, arguments: Mapping[str, str]) -> Path:
        """Build one image and return its mounted root. All images have the same user, variables and commands."""
        image = f"{REPOSITORY}:{target}"
        show(
            *(
                *self._buildah,
                "build",
                "--isolation=chroot",
                "--format=docker",
            ),  # the format keeps the health check
            f"--ignorefile={DOCKER / 'Dockerfile.dockerignore'}",
            *build_options(target, {**arguments, "PYTHON_IMAGE": "localhost/debian-python"}),
        )
        described = json.loads(run(*self._buildah, "inspect", "--type=image", image).stdout)
        self._image = described["Docker"]["config"]
        container = run(*self._buildah, "from", image).stdout.strip()
        return Path(run(*self._buildah, "mount", container).stdout.strip())

    def up(self) -> None:
        self._connect()
        names = "".join(f"{address} {name}\n" for name, address in self._addresses.items())
        for root in self._roots.values():
            (root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{names}")
        for name, service in self._services.items():
            if service.get("restart") != "no":
                self._start(name, service)
            elif "profiles" not in service:
                self.run_once(name)

    def run_once(self, service: str) -> None:
        if code := self._start(service, self._services[service]).wait():
            raise RuntimeError(f"{service} ended with {code}:\n{self.log(service)}")

    def start_again(self, service: str) -> None:
        self._start(service, self._services[service])

    def inside(self, service: str, *command: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        enter = (
            "nsenter",
            f"--target={self._first_process(service)}",
            "--mount",
            "--net",
            "--pid",
            "--root",
            "--wd",
        )
        return run(*enter, *self._as_service(self._services[service]), *command, check=check)

    def is_healthy(self, service: str) -> bool:
        if self._processes[service].poll() is not None:
            raise RuntimeError(f"{service} has ended:\n{self.log(service)}")
        with suppress(ValueError):  # it has no process yet
            return not self.inside(service, *self._image["Healthcheck"]["Test"][1:], check=False).returncode
        return False

    def api(self, service: str) -> str:
        return f"http://{self._addresses[service]}:{API_PORT}"

    def log(self, service: str) -> str:
        return (self._work / f"{service}.log").read_text()

    def stop(self, service: str) -> int:
        os.kill(self._first_process(service), signal.Signals[self._image["StopSignal"]])
        return self._processes[service].wait(STOP_SECONDS)

    def _connect(self) -> None:
        for name in ("bridge", *self._services):
            run("ip", "netns", "add", _namespace(name))
            self._stack.callback(run, "ip", "netns", "delete", _namespace(name))
        hub = ["link add hub up type bridge", "address add 172.30.0.1/24 dev hub"]
        linked = [name for name, service in self._services.items() if service.get("network_mode") != "none"]
        hub += [
            f"link add {name} up master hub type veth peer name eth0 netns {_namespace(name)}"
            for name in linked
        ]
        run("ip", "-netns", _namespace("bridge"), "-batch", "-", input="\n".join(hub))
        for name in linked:
            own = f"link set lo up\nlink set eth0 up\naddress add {self._addresses[name]}/24 dev eth0"
            run("ip", "-netns", _namespace(name), "-batch", "-", input=own)

    def _start(self, name: str, service: Mapping[str, Any]) -> subprocess.Popen[bytes]:
        root = self._roots[target_of(service)]
        mounts: list[tuple[object, ...]] = [
            ("--bind", "-o", "ro" if service.get("read_only") else "rw", root, root),
            ("-t", "proc", "proc", root / "proc"),
            ("-t", "tmpfs", "dev", root / "dev"),
            *(("-t", "tmpfs", "tmp", f"{root}{path}") for path in service.get("tmpfs", ["/tmp"])),
            *(self._volume(root, volume) for volume in service["volumes"]),
        ]
        steps = [("mount", *words) for words in mounts]
        steps += [
            ("mkdir", "-m", "1777", root / "dev/shm"),
            ("cp", "-a", "/dev/null", "/dev/urandom", root / "dev"),
        ]
        command = [
            *service.get("entrypoint", self._image["Entrypoint"]),
            *service.get("command", self._image["Cmd"]),
        ]
        steps.append(("exec", "chroot", root, *self._as_service(service), *command))
        script = " && ".join(shlex.join(map(str, step)) for step in steps)
        isolate = ("ip", "netns", "exec", _namespace(name), "unshare", "--mount", "--pid", "--kill-child")
        with (self._work / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(
                [*isolate, "sh", "-c", script], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        self._processes[name] = process
        return process

    def _volume(self, root: Path, volume: str) -> tuple[object, ...]:
        """Create both ends of a volume such as `name:/data` or `./file:/path:ro`, and return the words for `mount`."""
        name, path, *options = volume.split(":")
        source, target = self._work / "volumes" / name, Path(f"{root}{path}")
        if name.startswith("."):
            source = DOCKER / name
            target.touch()
        else:
            target.mkdir(parents=True, exist_ok=True)
            if (
                not source.exists()
            ):  # as in Docker, a new volume gets the owner and the mode that the image has there
                source.mkdir(parents=True)
                shutil.copymode(target, source)
                os.chown(source, target.stat().st_uid, target.stat().st_gid)
        return "--bind", "-o", ",".join(options) or "rw", source, target

    def _as_service(self, service: Mapping[str, Any]) -> list[str]:
        """Return the words that give a command the user, privileges and variables of a service."""
        user, group = service.get("user", self._image["User"]).split(":")
        # Changing the user would clear the parent-death signal, which `unshare --kill-child` needs.
        words = ["setpriv", f"--reuid={user}", f"--regid={group}", "--clear-groups", "--pdeathsig=keep"]
        if service.get("cap_drop") == ["ALL"]:
            words.append("--bounding-set=-all")
        if "no-new-privileges:true" in service.get("security_opt", ()):
            words.append("--no-new-privs")
        variables = [f"{name}={value}" for name, value in service.get("environment", {}).items()]
        return [*words, "env", "-i", f"--chdir={self._image['WorkingDir']}", *self._image["Env"], *variables]

    def _first_process(self, service: str) -> int:
        parent = self._processes[service].pid
        return int(run("pgrep", "--parent", parent, check=False).stdout)


def _namespace(name: str) -> str:
    return f"facechain-{os.getpid()}-{name}"


def has_docker() -> bool:
    """Return whether the Docker client is installed and reaches an engine."""
    return shutil.which("docker") is not None and not run("docker", "info", check=False).returncode
