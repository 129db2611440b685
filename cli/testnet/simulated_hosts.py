"""Simulates several hosts on one machine, each a network namespace with its own address and packet filter.

The hosts are connected by a bridge. The bridge has its own namespace, so that the machine's filter rules
(such as Docker's) do not apply to its traffic. One interface outside the namespaces lets the user reach all
hosts, and the hosts can reach nothing beyond it.

The module runs ip(8), iptables(8) and nsenter(1). Filtering needs an external program anyway, and a netlink
library would be one more dependency for validators.

The namespaces have names, so that a killed node keeps its address and its partition. They must therefore be
removed explicitly. Containers would start slowly, and need a daemon and images.
"""

import ipaddress
import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from facechain.cli.errors import CheckFailedError, RefusedError, UsageError
from facechain.system.files.locks import FOLDER_FLAGS, acquire
from facechain.system.platforms import IS_LINUX
from facechain.system.users import is_root

PROGRAMS: Final[Mapping[str, str]] = {
    "ip": "iproute2",
    "iptables": "iptables",
    "iptables-restore": "iptables",
    "nsenter": "util-linux",
    "unshare": "util-linux",
}
"""Maps each required program to the Debian package that provides it."""
_ENTRY: Final = ("unshare", "--net", "--mount", "sh", "-c")
_PROBE: Final = "ip link add fc-a type veth peer name fc-b && iptables --numeric --list >/dev/null"
COMMAND_SECONDS: Final = 20.0
PREFIX: Final = "facechain-"
SUBNETS: Final = "10.117"
"""The address prefix of simulated LANs. LAN number N uses the subnet SUBNETS.N.0/24."""
NUMBERS: Final = 256
ROUTE_BITS_MIN: Final = 16
"""When looking for a free subnet, existing routes with a shorter prefix than this are ignored as too general."""
OWN_HOST: Final = 1
FIRST_HOST: Final = 11
HOSTS_MAX: Final = 200
NETNS_FOLDER: Final = Path("/run/netns")
"""The folder in which `ip netns` keeps named namespaces."""
BRIDGE: Final = "bridge"
UPLINK: Final = "uplink"
PORT: Final = "eth0"
"""The name of the network interface inside each host's namespace."""
CHAIN: Final = "facechain-cut"
OWNER_BYTES_MAX: Final = 255
"""The longest text, in bytes, that Linux can store as a network interface's alias (IFALIASZ minus the final NUL).

The alias records which test network's folder a simulated LAN belongs to.
"""
_NAME: Final = re.compile(rf"{PREFIX}(\d+)(-.+)?")


def require(programs: Mapping[str, str] = PROGRAMS) -> None:
    """Check that this process can create network namespaces. Raises RefusedError with what is missing."""
    if not IS_LINUX:
        raise RefusedError("network namespaces need Linux", advice="leave out --namespaces")
    absent = [name for name in programs if shutil.which(name) is None]
    if absent:
        packages = " ".join(sorted({programs[name] for name in absent}))
        raise RefusedError(
            f"network namespaces need programs that are not installed: {', '.join(absent)}",
            advice=f"on Debian and Ubuntu: apt-get install {packages}",
        )
    if not is_root():
        raise RefusedError("only root can create network namespaces", advice="run it with sudo")
    made = subprocess.run([*_ENTRY, _PROBE], capture_output=True, text=True, check=False)
    if made.returncode:
        raise RefusedError(
            f"cannot create network namespaces, veth pairs or packet filters: {made.stderr.strip()[:200]}",
            advice="run the command outside the container, or give the container CAP_SYS_ADMIN and CAP_NET_ADMIN",
        )


def run(*command: str, given: str = "") -> str:
    """Run a system command with `given` on stdin, and return its stdout. Raises CheckFailedError if it fails."""
    done = subprocess.run(
        command, input=given, capture_output=True, text=True, check=False, timeout=COMMAND_SECONDS
    )
    if done.returncode:
        raise CheckFailedError(
            f"{' '.join(command)} failed with exit code {done.returncode}: {done.stderr.strip()}"
        )
    return done.stdout


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """A simulated host: a network namespace and its IP address."""

    namespace: str
    address: str

    def inside(self, *command: str) -> list[str]:
        """Return the command line that runs `command` in this host's namespace.

        The line starts nsenter, which replaces itself with `command`. The started PID is thus that of
        `command`.
        """
        return ["nsenter", f"--net={NETNS_FOLDER / self.namespace}", "--", *command]

    def shut_out(self, addresses: Iterable[str], *, silently: bool = True) -> None:
        """Block TCP traffic to and from `addresses`, replacing any earlier block.

        Packets are dropped if `silently` is set, and otherwise answered with a TCP reset.
        """
        others = ",".join(addresses)
        how = "DROP" if silently else "REJECT --reject-with tcp-reset"
        rules = [f"{way} {others} -p tcp -j {how}" for way in ("--source", "--destination")]
        if not silently:  # let the resets themselves through
            rules.insert(0, f"--destination {others} -p tcp --tcp-flags RST RST -j ACCEPT")
        self._filter([f"-A {CHAIN} {rule}" for rule in rules])

    def let_in(self) -> None:
        """Let this simulated host talk to all other hosts again, by removing the firewall rules that block them."""
        self._filter([])

    def prepare(self) -> None:
        """Create an empty iptables chain on this simulated host, for rules that later block other hosts."""
        self._filter([f"-A {way} -j {CHAIN}" for way in ("INPUT", "OUTPUT")])

    def _filter(self, rules: Iterable[str]) -> None:
        """Replace the firewall rules with which this simulated host blocks other hosts.

        The change is atomic, so that no packet slips through in between.
        """
        lines = ("*filter", f":{CHAIN} - [0:0]", *rules, "COMMIT", "")
        run(*self.inside("iptables-restore", "--noflush", "--wait", "5"), given="\n".join(lines))


@dataclass(frozen=True, slots=True, kw_only=True)
class Lan:
    """A virtual local network that connects simulated hosts (Linux network namespaces) through a bridge.

    Its `number` determines its subnet and the names of its namespaces. `Lan.claim()` creates one, and
    `remove()` deletes it.
    """

    number: int

    @classmethod
    def claim(cls, owner: str = "") -> Self:
        """Create a simulated LAN on the first free subnet.

        `owner` is the folder of the test network that will use it. It is stored as the alias of the LAN's
        network interface. The caller must hold `lan_lock`. Raises RefusedError if no subnet is free.
        """
        if len(os.fsencode(owner)) > OWNER_BYTES_MAX:
            raise UsageError(
                f"the path {owner} is too long for network namespaces",
                advice=f"choose a --dir of at most {OWNER_BYTES_MAX} bytes",
            )
        taken, routes = numbers_in_use(), _routes()
        for number in range(NUMBERS):
            lan = cls(number=number)
            if number not in taken and not any(lan.subnet.overlaps(route) for route in routes):
                lan._build(owner)
                return lan
        raise RefusedError(f"all subnets {SUBNETS}.N.0/24 are in use", advice="stop another test network")

    @property
    def subnet(self) -> ipaddress.IPv4Network:
        return ipaddress.IPv4Network(f"{SUBNETS}.{self.number}.0/24")

    @property
    def own_address(self) -> str:
        """The address of the real machine on this LAN."""
        return str(self.subnet[OWN_HOST])

    @property
    def interface(self) -> str:
        """The name of the real machine's interface on this LAN."""
        return f"{PREFIX}{self.number}"

    @property
    def owner(self) -> str | None:
        """The folder of the test network that this LAN was created for. None or empty if its creation was interrupted."""
        return _interfaces().get(self.interface)

    @property
    def _switch(self) -> str:
        return f"{PREFIX}{self.number}-lan"

    def _build(self, owner: str) -> None:
        run("ip", "netns", "add", self._switch)
        inside = ("ip", "-n", self._switch, "link")
        run(*inside, "add", BRIDGE, "type", "bridge")
        run(
            "ip", "link", "add", self.interface, "type", "veth", "peer", "name", UPLINK, "netns", self._switch
        )
        run(*inside, "set", UPLINK, "master", BRIDGE, "up")
        run(*inside, "set", BRIDGE, "up")
        if owner:
            run("ip", "link", "set", self.interface, "alias", owner)
        run("ip", "addr", "add", f"{self.own_address}/24", "dev", self.interface)
        run("ip", "link", "set", self.interface, "up")

    def host(self, name: str, place: int) -> Host:
        """Return the namespace name and IP address for the node `name`, without creating anything.

        `place` is the node's position on this LAN, counted from 0. It determines the address.
        """
        return Host(namespace=f"{PREFIX}{self.number}-{name}", address=str(self.subnet[FIRST_HOST + place]))

    def add(self, name: str, place: int) -> Host:
        """Create a simulated host for the node `name` on this LAN. `place`, counted from 0, determines its IP address."""
        host, port = self.host(name, place), f"port-{place}"
        run("ip", "netns", "add", host.namespace)
        cable = ("type", "veth", "peer", "name", PORT, "netns", host.namespace)
        run("ip", "-n", self._switch, "link", "add", port, *cable)
        run("ip", "-n", self._switch, "link", "set", port, "master", BRIDGE, "up")
        for command in (
            ("addr", "add", f"{host.address}/24", "dev", PORT),
            ("link", "set", PORT, "up"),
            ("link", "set", "lo", "up"),
        ):
            run("ip", "-n", host.namespace, *command)
        host.prepare()
        return host

    def namespaces(self) -> list[str]:
        """Return the names of this LAN's existing network namespaces."""
        return [name for name in _names() if name.startswith(f"{PREFIX}{self.number}-")]

    def processes(self) -> list[int]:
        """Return the PIDs of all processes in this LAN's namespaces."""
        return [int(pid) for name in self.namespaces() for pid in run("ip", "netns", "pids", name).split()]

    def remove(self) -> None:
        """Delete this LAN's interface and namespaces, as far as they exist."""
        if self.interface in _interfaces():
            run("ip", "link", "delete", self.interface)
        for name in self.namespaces():
            run("ip", "netns", "delete", name)


def numbers_in_use() -> list[int]:
    """Return the numbers of all LANs that still have a namespace or an interface on this machine."""
    return sorted({int(match[1]) for name in (*_names(), *_interfaces()) if (match := _NAME.fullmatch(name))})


@contextmanager
def lan_lock() -> Iterator[None]:
    """Hold a machine-wide lock for creating and removing LANs. It is released if the process dies."""
    with acquire(NETNS_FOLDER.parent, FOLDER_FLAGS, wait=True):  # ip(8) locks NAMED itself
        yield


def _names() -> list[str]:
    return sorted(path.name for path in NETNS_FOLDER.iterdir()) if NETNS_FOLDER.is_dir() else []


def _interfaces() -> dict[str, str]:
    """Map the name of each network interface of this machine to its alias, a free-text label that may be empty."""
    listed = json.loads(run("ip", "-json", "link", "show"))
    return {link["ifname"]: link.get("ifalias", "") for link in listed}


def _routes() -> list[ipaddress.IPv4Network]:
    """Return the IPv4 subnets to which this machine already has routes, so that a simulated LAN can avoid them.

    Very wide routes, such as the default route, are left out.
    """
    listed = json.loads(run("ip", "-json", "-4", "route", "show", "table", "all") or "[]")
    networks = [ipaddress.IPv4Network(item["dst"]) for item in listed if item["dst"] != "default"]
    return [network for network in networks if network.prefixlen >= ROUTE_BITS_MIN]
