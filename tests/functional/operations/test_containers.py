"""The compose network fits the node: its settings are known ones, and its founding script founds one network."""

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest
import yaml

from containers.check_containers import single_server_services
from facechain.cli.errors import ExitCode
from facechain.cli.main import COMMANDS, load
from facechain.consensus.enums_and_permissions import Role
from facechain.media.marks.mark_summary import read_marks
from facechain.node.api.auth.named_tokens import Tokens
from facechain.node.api.auth.token_file import load_or_create_token
from facechain.node.api.middleware import OPEN_PATHS
from facechain.node.http_server import ApiListenError
from facechain.node.settings.config import load_config
from facechain.node.settings.genesis_file import read_genesis
from facechain.node.wire.errors import ListenFailed
from facechain.system.install_advice import ONNX_RUNTIME_WITH_CUDA
from released.surface.commands import find_command
from support.api_thread import ApiThread
from support.node_processes import WarmNodeProcess
from support.pictures import make_picture

DOCKER = Path(__file__).resolve().parents[3] / "docker"
NODES = ("validator1", "validator2", "validator3", "producer")


@pytest.fixture(scope="module")
def compose() -> dict[str, Any]:
    content: dict[str, Any] = yaml.safe_load((DOCKER / "compose.yaml").read_text())
    return content


@pytest.fixture(scope="module")
def image_environment() -> dict[str, str]:
    """What the Dockerfile sets for every node."""
    return dict(re.findall(r"(FACECHAIN_\w+)=(\S+)", (DOCKER / "Dockerfile").read_text()))


@pytest.mark.parametrize("name", NODES)
def test_node_settings_are_understood(
    name: str, compose: dict[str, Any], image_environment: dict[str, str]
) -> None:
    service = compose["services"][name]
    config = load_config(environment={**image_environment, **service["environment"]})
    assert config.data_dir == Path("/data")
    assert service["volumes"] == [f"{name}:/data"]
    assert {peer.host for peer in config.peers} == set(NODES) - {name} - ({"producer"} - {name})
    assert {peer.port for peer in config.peers} == {config.listen.port}
    assert str(config.advertise) == f"{name}:{config.listen.port}"
    assert service["ports"][0].endswith(f":{config.api.port}")
    assert config.link_address == "http://" + service["ports"][0].rpartition(":")[0]
    assert config.mine is (name == "producer")


def test_one_service_builds_each_image(compose: dict[str, Any]) -> None:
    ours = [service for service in compose["services"].values() if "profiles" not in service]
    built = [service["image"] for service in ours if "build" in service]
    assert sorted(built) == sorted({service["image"] for service in ours})


def test_the_gpu_file_gives_the_service_that_generates_a_card_and_the_cuda_provider(
    compose, monkeypatch
) -> None:
    ((name, service),) = yaml.safe_load((DOCKER / "compose.gpu.yaml").read_text())["services"].items()
    (card,) = service["deploy"]["resources"]["reservations"]["devices"]
    assert card["capabilities"] == ["gpu"]
    stage = (DOCKER / "Dockerfile").read_text().split(f"AS build-{service['build']['target']}\n")[1]
    assert ONNX_RUNTIME_WITH_CUDA in stage.partition("\nFROM ")[0]
    command, *arguments = compose["services"][name]["command"]
    for variable, value in service["environment"].items():
        monkeypatch.setenv(variable, value)
    program, context = find_command(f"facechain {command}")
    program.parse_args(context, arguments)
    assert context.params["device"] == "cuda"


def test_the_pods_settings_are_understood(image_environment: dict[str, str]) -> None:
    peers, _api, stateful_set = yaml.safe_load_all((DOCKER / "kubernetes/validators.yaml").read_text())
    (container,) = stateful_set["spec"]["template"]["spec"]["containers"]
    pod = f"{stateful_set['metadata']['name']}-0"
    given = {item["name"]: item.get("value", "").replace("$(POD_NAME)", pod) for item in container["env"]}
    config = load_config(environment={**image_environment, **given})
    assert str(config.advertise) == f"{pod}.{peers['metadata']['name']}:{config.listen.port}"
    assert config.advertise in config.peers
    assert [port["containerPort"] for port in container["ports"]] == [config.listen.port, config.api.port]
    mounted = {Path(mount["mountPath"]) for mount in container["volumeMounts"]}
    assert {config.data_dir, config.genesis_file.parent, config.token_file.parent} <= mounted


def test_health_check_asks_an_open_path_of_the_api() -> None:
    asked = re.findall(r"http://127.0.0.1:(\d+)(/\w+)", (DOCKER / "Dockerfile").read_text())
    assert asked == [(str(load_config().api.port), "/healthz")]
    assert "/healthz" in OPEN_PATHS


def test_producer_mines_with_the_key_that_is_handed_to_it(compose: dict[str, Any]) -> None:
    founder = compose["services"]["found"]
    assert tuple(founder["command"][2:]) == NODES
    assert compose["services"]["producer"]["environment"]["FACECHAIN_NODE_MINING_KEY"] == "producer"
    assert compose["services"]["producer"]["image"] == "facechain:generator"


def test_container_check_finds_its_commands_in_the_manual():
    services = single_server_services()
    assert services["lab-init"]["command"][:2] == ["network", "init"]
    for verb in ("backup", "restore"):
        command = services[f"lab-{verb}"]["command"]
        assert command[:2] == ["db", verb]
        assert "/backups/first" in command


def found(network: Path, nodes: Path) -> str:
    search = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    return subprocess.run(
        ["sh", str(DOCKER / "found.sh"), str(network), str(nodes), *NODES],
        check=True,
        capture_output=True,
        env={**os.environ, "PATH": search},
        text=True,
    ).stdout


def test_founding_twice_keeps_the_network(tmp_path: Path) -> None:
    network, nodes = tmp_path / "network", tmp_path / "nodes"
    network.mkdir()
    shown = found(network, nodes).split()[-1]
    first = read_genesis(network / "genesis.json")
    assert found(network, nodes).split()[-1] == shown == (nodes / "witness/signing-token").read_text().strip()
    for name in NODES:
        assert read_genesis(nodes / name / "genesis.json") == first
    keys = {path.relative_to(nodes) for path in nodes.glob("*/keys/*")}
    assert keys == {
        Path("producer/keys/producer.pem"),
        Path("witness/keys/admin.pem"),
        Path("faces/keys/faces.pem"),
    }
    assert all((nodes / key).stat().st_mode & 0o777 == 0o600 for key in keys)
    tokens = [load_or_create_token(nodes / name / "api-token") for name in (NODES[0], "witness")]
    assert tokens[0] == tokens[1]
    assert (nodes / "faces/api-token").read_text() == (nodes / "producer/api-token").read_text()
    submitters = {grant.subject for grant in first.grants if grant.role is Role.SUBMITTER}
    assert {Tokens(nodes / name / "tokens").signer(f"Bearer {shown}").public for name in NODES} < submitters
    with WarmNodeProcess(nodes / NODES[0], network / "genesis.json") as node:
        request = Request(
            f"{node.api}/v1/marked-images?model=trial&watermark=false",
            make_picture(1).data,
            {"Authorization": f"Bearer {shown}", "Content-Type": "image/png"},
        )
        with urlopen(request) as answer:
            assert read_marks(answer.read())["manifest"]["signer"] == "facechain trial network"


def test_the_witness_has_a_command_that_is_understood(compose: dict[str, Any]) -> None:
    service = compose["services"]["witness"]
    assert service["environment"] == {"FACECHAIN_API": f"http://{NODES[0]}:{load_config().api.port}"}
    group, name, *options = service["command"]
    command = COMMANDS[group]
    witness = load(command).commands[name]
    assert witness.make_context(name, options).params["every"] == 4


def test_compose_and_systemd_start_a_producer_with_limits(compose: dict[str, Any]) -> None:
    service, produce = compose["services"]["faces"], load(COMMANDS["produce"])
    options = produce.make_context("produce", service["command"][1:]).params
    assert (options["batches"], options["keep"], options["key"]) == (100, 3, "faces")
    assert (options["title"], options["no_objects"], options["variety"]) == (
        "Trial portraits",
        True,
        "studio",
    )
    assert (service["image"], service["restart"]) == ("facechain:generator", "on-failure")
    (line,) = re.findall(r"ExecStart=\S+ produce (.+)", (DOCKER / "facechain-producer.service").read_text())
    options = produce.make_context("produce", shlex.split(line)).params
    assert (options["every"], options["keep"]) == ("1h", 24)
    assert (options["title"], options["no_objects"], options["variety"]) == (
        "Hourly portraits",
        True,
        "studio",
    )


def test_compose_can_wait_for_every_service_that_keeps_running(compose: dict[str, Any]) -> None:
    """Compose 2.26 fails on a disabled health check, and the image's own check needs a node."""
    for service in compose["services"].values():
        if "command" in service and service["restart"] != "no":
            kind, *command = service["healthcheck"]["test"]
            assert (kind, subprocess.run(command, check=False).returncode) == ("CMD", 0)


def test_health_check_asks_the_node_and_not_the_proxy(image_node: ApiThread, silent: str) -> None:
    (line,) = re.findall(r"^HEALTHCHECK .*\n +CMD (.+)", (DOCKER / "Dockerfile").read_text(), re.MULTILINE)

    def is_healthy(node: str, proxy: str) -> bool:
        _, *arguments = json.loads(line.replace("http://127.0.0.1:7441", node))
        done = subprocess.run([sys.executable, *arguments], env={"http_proxy": proxy}, check=False)
        return done.returncode == 0

    assert is_healthy(image_node.url, proxy=silent)
    assert not is_healthy(silent, proxy=image_node.url)


def test_systemd_starts_a_witness_with_the_defaults():
    (line,) = re.findall(
        r"ExecStart=\S+ checkpoint witness (.+)", (DOCKER / "facechain-witness.service").read_text()
    )
    options = load(COMMANDS["checkpoint"]).commands["witness"].make_context("witness", line.split()).params
    assert (options["key"], options["every"], options["depth"]) == ("admin", 64, 6)


def test_alerts_and_dashboard_name_metrics_that_a_node_has(image_node: ApiThread) -> None:
    for _ in range(2):  # the first answer is counted in the second
        with urlopen(f"{image_node.url}/metrics") as answer:
            known = set(re.findall(r"^(?:# TYPE )?(facechain_\w+)", answer.read().decode(), re.MULTILINE))
    folder = DOCKER / "monitoring"
    rules = yaml.safe_load((folder / "alerts.yaml").read_text())["groups"][0]["rules"]
    panels = json.loads((folder / "dashboard.json").read_text())["panels"]
    asked = [rule["expr"] for rule in rules] + [item["expr"] for panel in panels for item in panel["targets"]]
    named = set(re.findall(r"facechain_\w+", " ".join(asked)))
    assert len(named) > 15
    assert named - known == set()


def test_the_service_starts_a_node_and_does_not_repeat_what_stays_wrong() -> None:
    unit = dict(re.findall(r"^(\w+)=(.+)$", (DOCKER / "facechain.service").read_text(), re.MULTILINE))
    assert unit["ExecStart"].endswith("/facechain node start")
    (credential,) = {unit[name].partition(":")[0] for name in ("LoadCredential", "SetCredential")}
    assert unit["Environment"] == f"FACECHAIN_PASSPHRASE_FILE=%d/{credential}"
    codes = (ExitCode.FAILED, ExitCode.USAGE, ExitCode.OUTDATED)
    assert {ListenFailed.exit_code, ApiListenError.exit_code}.isdisjoint(codes)
    assert (unit["Restart"], unit["StartLimitIntervalSec"]) == ("on-failure", "0")
    assert unit["RestartPreventExitStatus"] == " ".join(map(str, map(int, codes)))
