"""Fits the next step after an error to this machine, and to the command line that the user typed.

The library knows neither of them, so its advice is general. Where a key, a node or a token is missing, the right step
depends on whether the user has a network of their own, a test network, or nothing yet. Everything here is decided by
an error's class and code, and by the kind of its steps.
"""

import os
import re
import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import click

from facechain.cli.common.key_files_and_passphrases import NoKeyError, usual_key
from facechain.cli.testnet.commands import FOLDER, join_command
from facechain.cli.testnet.state_file import NetworkRecord
from facechain.client.base.default_node import default_address
from facechain.client.base.errors import ClientError, UnreachableError
from facechain.client.base.final_blocks import RESUME_AFTER_REPAIR, FinalBlocksLost
from facechain.client.base.links import read_link
from facechain.client.base.node_requests import TOKEN_CODE, NodeRefused
from facechain.client.base.node_url import DEFAULT_API, base_url, is_local_link, without_credentials
from facechain.client.submitting.delivering.delivery import RESUME_ADVICE
from facechain.client.submitting.lookups.key_rotation_lookup import NO_ROLE
from facechain.consensus.base.exit_codes import ReportedError
from facechain.consensus.base.steps import Command, Plan, Step, StepKind, joined, kind_of, steps_of
from facechain.media.dataset.link import is_web_address
from facechain.node.base.trial_advice import QUICK_WAY, own_server
from facechain.node.keys.keystore import KeyNotFound, Keystore
from facechain.node.settings.last_start import configured_api, has_node
from facechain.node.settings.shipped_units import SERVICE_DATA_DIR, SERVICE_UNIT
from facechain.system.data_dir import DataDir, default_data_dir

from .errors import advice_of, changed_command

_WRITERS: Final = ("produce", "submit")
_DEFAULT_PEERS: Final = ("localhost", "127.0.0.1", "localhost:7440", "127.0.0.1:7440")


def fitted_step(error: BaseException, arguments: Sequence[str]) -> str | None:
    """Return the next step after `error` ended the command line `arguments`, or None if its own advice fits."""
    situation, step = _Situation(arguments), None
    with suppress(OSError, ReportedError):  # a damaged file must not hide the first error
        step = situation.step_after(error)
    if isinstance(error, ClientError) and error.is_batch_kept:
        return situation.with_resuming(step or advice_of(error) or RESUME_ADVICE)
    return step


@dataclass(frozen=True, slots=True)
class _Situation:
    arguments: Sequence[str]

    def step_after(self, error: BaseException) -> str | None:
        kind = kind_of(advice_of(error))
        if StepKind.STARTS_NODE in kind:
            return self._get_node()
        if StepKind.JOINS_NETWORK in kind:
            return self._get_network()
        if isinstance(error, FinalBlocksLost):
            return Plan(*map(self._resuming_here, error.steps))
        if isinstance(error, UnreachableError) and self._lacks_first_node():
            return Step(own_server(), "; once it is running, repeat your command in another terminal")
        if isinstance(error, click.MissingParameter) and self._command in {"retract", "erase"}:
            return self._add_usual_key() if error.param and error.param.name == "key" else None
        return self._get_access(error)

    def _get_access(self, error: BaseException) -> str | None:
        """Return advice for an error about a key, a role or a token, or None for any other error."""
        if isinstance(error, NoKeyError) or (isinstance(error, KeyNotFound) and self._command in _WRITERS):
            return self._get_key()
        if isinstance(error, KeyNotFound) and not Keystore(self._data_dir.keys).names():
            return self._create_mining_key()
        if isinstance(error, NodeRefused) and error.code == NO_ROLE and self._command in _WRITERS:
            usual = self._use_usual_key()
            can_be_granted = StepKind.GRANTS_ROLE in kind_of(advice_of(error))
            return joined("; or, ", usual, advice_of(error)) if usual and can_be_granted else usual
        if isinstance(error, ClientError) and error.code == TOKEN_CODE:
            return self._get_token()
        return None

    def _resume_command(self) -> Command:
        """Return `submit --resume` for the node and the data directory that the user typed."""
        api = self._typed("--api")
        same_node = f" --api {shlex.quote(without_credentials(api))}" if api else ""
        return Command(f"facechain submit --resume{same_node}{self._same_data_dir()}")

    def _resuming_here(self, step: Step) -> Step:
        parts = (self._resume_command() if part == RESUME_AFTER_REPAIR else part for part in step.parts)
        return Step(*parts, kind=step.kind)

    def with_resuming(self, advice: str) -> str:
        """Add to the advice how the batch that waits in the outbox is sent afterwards."""
        resume = self._resume_command()
        *earlier, last = steps_of(advice)
        kind = kind_of(advice)
        if kind == StepKind.RESUMES and not earlier:
            return Step("to send it, run ", resume)
        if "--resume" in self.arguments or kind & (StepKind.REPEATS | StepKind.RESUMES | StepKind.DISCARDS):
            return advice
        then = Step("repeat your command") if StepKind.CHANGES_NODE in kind else Step("run ", resume)
        return Plan(advice, Step("then ", then)) if earlier else Step(last, ", and then ", then)

    @property
    def _command(self) -> str:
        return next((word for word in self.arguments if not word.startswith("-")), "")

    def _typed(self, option: str) -> str | None:
        """Return the last value of an option on the command line."""
        value = None
        for word, following in zip(self.arguments, (*self.arguments[1:], None), strict=True):
            if word == option:
                value = following
            elif word.startswith(f"{option}="):
                value = word.partition("=")[2]
        return value

    @property
    def _api(self) -> str:
        return base_url(self._typed("--api") or default_address(self._data_dir))

    @property
    def _data_dir(self) -> DataDir:
        named = self._typed("--data-dir") or os.environ.get("FACECHAIN_DATA_DIR")
        return DataDir(root=Path(named).expanduser() if named else default_data_dir())

    def _same_data_dir(self) -> str:
        return f" --data-dir {shlex.quote(str(self._data_dir.root))}" if self._typed("--data-dir") else ""

    def _test_network(self) -> NetworkRecord | None:
        usual = os.environ.get("FACECHAIN_TESTNET_DIR") or default_data_dir().with_name(FOLDER)
        for root in (self._data_dir.root.parent, Path(usual).expanduser()):
            with suppress(OSError, ReportedError):
                return NetworkRecord.load(root.absolute())
        return None

    def _lacks_first_node(self) -> bool:
        """Return whether the user is trying to join a local node without having created a network.

        This applies only if `--peers` names the default port on this machine.
        """
        if self._command != "node" or self._typed("--peers") not in _DEFAULT_PEERS:
            return False
        return not DataDir(root=default_data_dir()).genesis_file.exists()

    def _use_test_network(self) -> str:
        """Return the step that is still missing before commands reach a test network."""
        record = self._test_network()
        if record is None:
            if self._api != DEFAULT_API:  # a new server would not answer at this address
                return QUICK_WAY
            steps = (own_server(self._same_data_dir()), QUICK_WAY)
            return joined("; or, ", *(steps if self._command == "submit" else reversed(steps)))
        first = next(iter(record.nodes.values()))
        if first.process is None or not first.process.is_running():
            restart = ["facechain", "testnet", "restart", first.name, "--dir", str(record.root)]
            return Step("start your test network's node with ", Command(shlex.join(restart)))
        if self._typed("--api") or self._typed("--data-dir"):
            values = {"--api": str(first.url), "--data-dir": str(record.wallet.root)}
            return Step("to use your test network, ", changed_command(values, self.arguments))
        return Step("to use your test network, run ", Command(record.export_line), kind=StepKind.CHANGES_NODE)

    def _get_node(self) -> str | None:
        """Never name a link's node: `audit` and `fetch` have just asked it, and other commands would send it the token."""
        if self._command in {"audit", "fetch"} and not self._typed("--api"):
            for link in filter(is_web_address, self.arguments):
                if base_url(read_link(link).node) != without_credentials(self._api):
                    return "use --api to specify another node on the batch's network"
        if not is_local_link(self._api) or self._typed("--api"):
            return None
        record, data_dir = self._test_network(), self._data_dir
        is_wallet = record is not None and record.wallet.root == data_dir.root.absolute()
        if data_dir.genesis_file.exists() and not is_wallet:
            return self._start_own_node()
        if record is None and self._api != DEFAULT_API and Keystore(data_dir.keys).names():
            return None  # the user has set up a key and an address
        if record is not None or self._command in {*_WRITERS, "list"}:
            return self._use_test_network()
        # A new test network would know none of the images.
        step = "use --api URL to specify a node on the network"
        return joined("; or, ", step, own_server()) if self._api == DEFAULT_API else step

    def _start_own_node(self) -> str | None:
        configured = configured_api(self._data_dir) if has_node(self._data_dir) else DEFAULT_API
        if self._api != configured:  # a start without options would not answer at this address
            return None
        if self._data_dir.root.resolve() == SERVICE_DATA_DIR.resolve() and SERVICE_UNIT.exists():
            return Step("start your node with ", Command("systemctl start facechain"))
        if self._data_dir.run_file.exists():
            return None
        start = Command(f"facechain node start{self._same_data_dir()}")
        return Step("start your node in another terminal with ", start)

    def _get_network(self) -> str:
        if self._typed("--genesis"):
            return (
                "point --genesis at the file from `facechain network init`, or leave it out and specify a node "
                "with --peers"
            )
        record = self._test_network()
        if record is None or (peer := next(iter(record.nodes.values())).peer) is None:
            start = Command("facechain testnet up --mine --keep")
            trial = Step("to try facechain out, run ", start, ", which shows how to add a node")
            return joined(
                "; or, ", "to join a network, add --peers HOST", own_server(self._same_data_dir()), trial
            )
        return Step("to join your test network, run ", Command(" ".join(join_command(record, peer))))

    def _get_key(self) -> str | None:
        if "/" in (self._typed("--key") or ""):
            return "check the path of the key file"
        if names := Keystore(self._data_dir.keys).names():
            return self._use_usual_key() or f"choose one of your keys with --key: {', '.join(names)}"
        if self._data_dir.genesis_file.exists() or not is_local_link(self._api):
            return Step("create one with ", Command(f"facechain key new author{self._same_data_dir()}"))
        return self._use_test_network()

    def _create_mining_key(self) -> str | None:
        name = self._typed("--mining-key") or ""
        if not re.fullmatch(r"\w[\w-]*", name):  # a path
            return None
        return Step("create it with ", Command(f"facechain key new {name}{self._same_data_dir()}"))

    def _use_usual_key(self) -> str | None:
        """Advise the key that publishes, if the user has named another."""
        given = self._typed("--key") or os.environ.get("FACECHAIN_KEY")
        if given in {None, usual_key(self._data_dir)} or "--resume" in self.arguments:
            return None
        return self._add_usual_key()

    def _add_usual_key(self) -> str | None:
        key = usual_key(self._data_dir)
        return None if key is None else changed_command({"--key": key}, self.arguments)

    def _get_token(self) -> str | None:
        record = self._test_network()
        if record is None or self._api not in {node.url for node in record.nodes.values()}:
            return None
        return None if os.environ.get("FACECHAIN_API_TOKEN") else self._use_test_network()
