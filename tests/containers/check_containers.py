"""Build the images of docker/compose.yaml, run its network, and audit one of its producer's faces at a validator.

    make check-containers

It also runs the container of docs/single-server.md, backs it up, restores it, and proves its batch as a stranger.

It uses Docker if an engine answers, and otherwise buildah, which needs root, debootstrap and iproute2. The monitoring
profile is left out. The Kubernetes manifests are checked against
their schema. The last line of stdout is JSON; exit code 0 means that everything passed, 5 that something is missing here.
"""

import argparse
import base64
import hashlib
import json
import os
import re
import shlex
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

import yaml

from containers.engines import DOCKER, ROOT, Buildah, Docker, has_docker, run
from facechain.cli.errors import ExitCode
from facechain.media.dataset.link import parse_link
from facechain.version import find_version

NODES: Final = ("validator1", "validator2", "validator3", "producer")
BUILDAH_NEEDS: Final = ("buildah", "debootstrap", "ip", "unshare", "nsenter", "pgrep")
PATIENCE_SECONDS: Final = 300
HAS_TORCH: Final = "from importlib.util import find_spec; print(find_spec('torch') is not None)"
READ_A_FACE: Final = 'set -- /data/batches/batch-*/images/00000000.png; base64 "$1"'


def say(text: str) -> None:
    sys.stderr.write(f"check-containers: {text}\n")


def require(is_true: object, otherwise: str) -> None:
    if not is_true:
        raise RuntimeError(otherwise)


def wait_for(what: str, is_done: Callable[[], object]) -> None:
    say(f"waiting for {what}")
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not is_done():
        require(time.monotonic() < deadline, f"waited {PATIENCE_SECONDS} s for {what}")
        time.sleep(2)


def check_manifests() -> int:
    """Validate the Kubernetes manifests, refusing unknown fields. Return how many objects they define."""
    import kubernetes_validate

    files = sorted((DOCKER / "kubernetes").glob("*.yaml"))
    objects = [item for file in files for item in yaml.safe_load_all(file.read_text())]
    for item in objects:
        kubernetes_validate.validate(item, kubernetes_validate.utils.latest_version(), strict=True)
    return len(objects)


def documented_audit(engine: Docker | Buildah, image_hash: str, work: Path) -> list[str]:
    """Fetch the genesis file as the top of compose.yaml says, and return the audit command that it gives."""
    text = (DOCKER / "compose.yaml").read_text()
    ((service, command, file),) = re.findall(r"^#.* exec -T (\w+) (.+) > (\S+)$", text, re.MULTILINE)
    (work / file).write_text(engine.inside(service, *command.split()).stdout)
    (line,) = re.findall(r"^# +facechain (audit .+)$", text, re.MULTILINE)
    line = line.replace("HASH", image_hash).replace("http://127.0.0.1:7441", engine.api("validator1"))
    return [*engine.outside, sys.executable, "-m", "facechain", *shlex.split(line), "--json"]


def documented_words(start: str) -> list[str]:
    """Return the words of the one command in docs/single-server.md that matches `start`."""
    text = (ROOT / "docs/single-server.md").read_text().replace("\\\n", "")
    (line,) = re.findall(rf"^    ({start}.*)$", text, re.MULTILINE)
    return shlex.split(line)


def single_server_services() -> dict[str, Any]:
    """Return the page's `docker run` commands as services. No terminal can give them a passphrase."""
    init, start = documented_words("docker run .* network init"), documented_words("docker run --detach")
    image, volume = start[-1], start[start.index("--volume") + 1]
    require(volume in init and start.count("--volume") == 1, "the single server needs more than one volume")
    shared = {"image": image, "volumes": [volume], "environment": {"FACECHAIN_PASSPHRASE": "for the check"}}
    after_init = {"lab-init": {"condition": "service_completed_successfully"}}
    return {
        "lab-init": {**shared, "command": init[init.index(image) + 1 :], "restart": "no"},
        "lab": {**shared, "ports": ["7441"], "depends_on": after_init},
        **backup_services(image),
    }


def backup_services(image: str) -> dict[str, Any]:
    """Return the page's steps of a backup and a restore. A volume stands for the host's folder."""
    *install, folder = documented_words("install .* /var/backups/lab")
    once = {"image": image, "restart": "no", "profiles": ["once"], "network_mode": "none"}
    as_root = {"user": "0:0", "entrypoint": install, "command": ["/backups"], "volumes": ["backups:/backups"]}
    services = {"lab-folder": once | as_root}
    for verb in ("backup", "restore"):
        words = documented_words(rf"docker run .* db {verb} .*\$backup")
        volumes = [word.replace(folder, "backups") for word in words if ":/" in word]
        command = [word.replace("$backup", "/backups/first") for word in words[words.index(image) + 1 :]]
        services[f"lab-{verb}"] = once | {"volumes": volumes, "command": command}
    return services


def check_single_server(engine: Docker | Buildah, work: Path) -> dict[str, Any]:
    """Publish in the single server's container, restore it from a backup, and verify the fetched batch without a node."""
    wait_for("the health check of lab", lambda: engine.is_healthy("lab"))
    produce = documented_words("docker exec .* produce")
    produced = engine.inside("lab", *produce[produce.index("facechain") :], "--count", "24", "--json")
    link = parse_link(json.loads(produced.stdout)["link"])
    require(link.node == "https://faces.example.org", f"the link is {link}")
    engine.run_once("lab-folder")
    engine.run_once("lab-backup")
    engine.inside("lab", "rm", "-r", "/data/keys", "/data/objects")
    engine.stop("lab")
    engine.run_once("lab-restore")
    engine.start_again("lab")
    wait_for("the restored lab", lambda: engine.is_healthy("lab"))
    variables = {name: value for name, value in os.environ.items() if not name.startswith("FACECHAIN_")}
    facechain, folder = (*engine.outside, sys.executable, "-m", "facechain"), work / "test-people"
    stranger = {
        "cwd": work,
        "env": variables | {"FACECHAIN_DATA_DIR": str(work / "stranger"), "NO_PROXY": "*"},
    }
    run(*facechain, "fetch", link, "--api", engine.api("lab"), **stranger)
    require(not engine.stop("lab"), "the single server did not stop cleanly")
    proof = ("verify", folder, "--regenerate", "--trust-network", link.network.hex())
    answer = run(*facechain, *proof, **stranger).stdout
    require("Proven" in answer and "Example Lab" in answer, f"the stranger got: {answer}")
    return {"single_server": "proven"}


def check_network(engine: Docker | Buildah, work: Path) -> dict[str, Any]:
    engine.up()
    for name in NODES:
        wait_for(f"the health check of {name}", lambda name=name: engine.is_healthy(name))
    version = engine.inside("validator1", "facechain", "--version").stdout.split()[-1]
    require(engine.inside("producer", "python3", "-c", HAS_TORCH).stdout.strip() == "False", "it has PyTorch")
    wait_for("two batches of faces", lambda: "batch-000002: 24 images" in engine.log("faces"))
    say(f"the producer's log:\n{engine.log('faces')}")
    face = work / "face.png"
    face.write_bytes(base64.b64decode(engine.inside("faces", "sh", "-c", READ_A_FACE).stdout))
    image_hash = hashlib.sha256(face.read_bytes()).hexdigest()
    command = documented_audit(engine, image_hash, work)
    variables = {name: value for name, value in os.environ.items() if not name.startswith("FACECHAIN_")}
    variables |= {"FACECHAIN_DATA_DIR": str(work / "auditor"), "NO_PROXY": "*"}
    show = ("facechain", "checkpoint", "show")
    wait_for("the witness", lambda: not engine.inside("validator1", *show, check=False).returncode)
    with suppress(RuntimeError):  # if it keeps failing, the next run shows its output
        wait_for("the audit", lambda: not run(*command, check=False, cwd=work, env=variables).returncode)
    by_hash = json.loads(run(*command, cwd=work, env=variables).stdout)
    require(by_hash["result"] == "verified", f"the audit of the hash ended with {by_hash}")
    # The proof needs the file: no node has it, and Pillow in the container may encode it differently from ours.
    command[command.index(image_hash)] = str(face)
    answer = json.loads(run(*command, "--regenerate", cwd=work, env=variables).stdout)
    result, is_regenerated = answer["result"], answer["regenerated"]
    require(result == "verified" and is_regenerated, f"the audit ended with {answer}")
    for name in NODES:
        require(f"advertising {name}:7440 as" in engine.log(name), f"{name} did not advertise its name")
    codes = {name: engine.stop(name) for name in ("faces", "witness", *NODES)}
    require(not any(codes.values()), f"not all services stopped cleanly: {codes}")
    return {"version": version, "audit": result, "regenerated": is_regenerated, "services": len(codes)}


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--engine", choices=("docker", "buildah"))
    parser.add_argument(
        "--base", type=Path, default=ROOT / "build/debian", help="keeps buildah's base system"
    )
    parser.add_argument("--pip-args", default="")
    options = parser.parse_args()
    name = options.engine or ("docker" if has_docker() else "buildah")
    if name == "buildah" and (os.geteuid() or not all(map(shutil.which, BUILDAH_NEEDS))):
        say("this needs Docker, or root and: apt-get install buildah debootstrap iproute2 procps")
        return ExitCode.REFUSED
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    compose = yaml.safe_load((DOCKER / "compose.yaml").read_text())
    compose["services"] = {key: item for key, item in compose["services"].items() if "profiles" not in item}
    services = single_server_services()
    compose["services"] |= services
    compose["volumes"][services["lab"]["volumes"][0].partition(":")[0]] = {}
    compose["volumes"]["backups"] = {}
    objects, version = check_manifests(), find_version()
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="facechain-containers-")))
        base = options.base.absolute()
        engine = (
            Docker(compose, work, stack) if name == "docker" else Buildah(compose, work, stack, base=base)
        )
        say(f"building the images with {name}")
        engine.build({"PIP_ARGS": options.pip_args, "FACECHAIN_BUILD_VERSION": version})
        found = check_network(engine, work) | check_single_server(engine, work)
    require(found["version"] == version, f"the image has the version {found['version']}, not {version}")
    sys.stdout.write(json.dumps({"engine": name, **found, "kubernetes_objects": objects}) + "\n")
    return ExitCode.OK


if __name__ == "__main__":
    sys.exit(main())
