"""`facechain network`: presets, parameters, signing by one and by several, showing."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from facechain.cli.main import run
from facechain.cli.operate.genesis_commands import PRESET_NAMES
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.params import Params, Retarget, check_params
from facechain.consensus.state_transition import genesis_block
from facechain.node.settings.genesis_file import read_document, read_genesis
from facechain.node.settings.network_presets import AUTHOR_DAY_BYTES, PRESETS
from support.chain import PRODUCER
from support.commands import Capture, failure

ALICE, BOB = (LedgerKey.from_seed(bytes([number]) * 32).public for number in (1, 2))
CAROL = PRODUCER.public
FOREIGN = LedgerKey.from_seed(b"\x08" * 32).public

pytestmark = pytest.mark.usefixtures("data_dir")


def init(out: Path | None, *more: str) -> list[str]:
    target = [] if out is None else ["--out", str(out)]
    producer = [] if "--producer" in more else ["--producer", "carol"]
    return ["network", "init", "--name", "trial", *target, *producer, *more]


@pytest.mark.parametrize("name", PRESET_NAMES)
def test_every_preset_founds_a_network(name: str, tmp_path: Path) -> None:
    path = tmp_path / "genesis.json"
    assert run(init(path, "--admin", "alice", "--preset", name)) == 0
    genesis = read_genesis(path)
    assert genesis.version == 3
    assert replace(genesis.params, max_author_day_bytes=0) == PRESETS[name]
    check_params(genesis.params)
    assert genesis_block(genesis)[0].header.height == 0


def test_init_sums_up_the_network_and_names_the_next_step(tmp_path: Path, capsys) -> None:
    assert run(init(tmp_path / "own.json", "--admin", "alice")) == 0
    text = capsys.readouterr().out
    assert text.startswith('CREATED: the network "trial"')
    assert read_genesis(tmp_path / "own.json").network_id.hex() in text
    assert "facechain node start --genesis" in text
    assert "half-life-ms" not in text
    assert run(init(tmp_path / "shared.json", "--admin", "alice", "--admin", FOREIGN.hex())) == 0
    text = capsys.readouterr().out
    assert text.startswith("DRAFTED: ")
    assert f"{FOREIGN.hex()}  has not signed" in text
    assert "facechain network sign" in text


def test_a_fixed_difficulty_below_the_limit_is_refused(tmp_path: Path, capsys) -> None:
    easy = ("--admin", "alice", "--preset", "test", "--param", "retarget=fixed", "--param", "fixed_digits=1")
    assert run(init(tmp_path / "genesis.json", *easy)) == 3
    advice = capsys.readouterr().err.partition("or add ")[2].split()
    assert run(init(tmp_path / "genesis.json", *easy, *advice)) == 0


def test_presets_are_what_they_say() -> None:
    assert tuple(PRESETS) == PRESET_NAMES
    standard = PRESETS["standard"]
    assert (standard.spacing_ms, standard.pow_limit_bits) == (60_000, 0x1E080000)
    paper = PRESETS["paper"]
    assert (paper.retarget, paper.fixed_digits, paper.producer_share) == (Retarget.FIXED, 4, 0)
    assert PRESETS["test"].spacing_ms == 1_000


def test_roles_and_parameters_are_taken_over(tmp_path: Path) -> None:
    path = tmp_path / "genesis.json"
    people = ["--admin", "alice", "--admin", "bob", "--producer", "carol", "--producer", FOREIGN.hex()]
    params = ["--param", "quorum=2", "--param", "spacing-ms=20000", "--param", "pow_limit_bits=0x1f100000"]
    assert run(init(path, *people, "--submitter", "alice", *params, "--time-ms", "1790000000000")) == 0
    genesis = read_genesis(path)
    assert set(genesis.administrators) == {ALICE, BOB}
    assert {(grant.role, grant.subject) for grant in genesis.grants} == {
        (Role.PRODUCER, CAROL),
        (Role.PRODUCER, FOREIGN),
        (Role.SUBMITTER, ALICE),
    }
    assert (genesis.params.quorum, genesis.params.spacing_ms, genesis.params.pow_limit_bits) == (
        2,
        20_000,
        0x1F100000,
    )
    assert genesis.time_ms == 1_790_000_000_000
    plain = Params()
    assert genesis.params.heartbeat_ms == plain.heartbeat_ms, (
        "a spacing of one's own has the times that fit it"
    )
    assert genesis.params.half_life_ms == plain.half_life_ms


def test_a_network_without_a_producer_is_refused(tmp_path: Path, capsys: Capture) -> None:
    command = ["network", "init", "--name", "trial", "--admin", "alice", "--out", str(tmp_path / "g.json")]
    code, err = failure(capsys, *command)
    assert (code, "a network needs at least one key to mine" in err) == (3, True)
    assert not (tmp_path / "g.json").exists()


def test_one_producer_s_key_can_stay_offline(tmp_path: Path, capsys: Capture) -> None:
    path = tmp_path / "genesis.json"
    assert run(init(path, "--admin", "alice", "--reserve-producer", FOREIGN.hex())) == 0
    granted = {grant.subject for grant in read_genesis(path).grants if grant.role is Role.PRODUCER}
    assert granted == {CAROL, FOREIGN}
    capsys.readouterr()
    code, err = failure(capsys, *init(tmp_path / "g.json", "--admin", "alice", "--reserve-producer", "carol"))
    assert (code, "--producer twice" in err) == (3, True)


@pytest.mark.parametrize("version, producers, share", [(2, 3, (2, 3)), (2, 2, (0, 0)), (1, 3, (0, 0))])
def test_no_producer_seals_nearly_everything(
    version: int, producers: int, share: tuple[int, int], tmp_path: Path
) -> None:
    path = tmp_path / "genesis.json"
    keys = [option for key in (CAROL, FOREIGN, ALICE)[:producers] for option in ("--producer", key.hex())]
    assert run(init(path, "--admin", "alice", *keys, "--protocol", str(version))) == 0
    genesis = read_genesis(path)
    assert (genesis.version, genesis.params.producer_share, genesis.params.producer_window) == (
        version,
        *share,
    )
    assert genesis.params.max_author_day_bytes == (AUTHOR_DAY_BYTES if version == 2 else 0)


def test_version_1_has_no_daily_quota(tmp_path: Path, capsys: Capture) -> None:
    quota = ("--param", "max-author-day-bytes=67108864", "--protocol", "1")
    code, err = failure(capsys, *init(tmp_path / "g.json", "--admin", "alice", *quota))
    assert (code, "max_author_day_bytes: expected none in a network that begins with" in err) == (3, True)


@pytest.mark.parametrize("time_ms", ["-1", str(2**64)])
def test_time_fits_into_its_field(time_ms: str, tmp_path: Path, capsys: Capture) -> None:
    path = tmp_path / "genesis.json"
    assert run(init(path, "--admin", "alice", "--time-ms", time_ms)) == 3
    assert f"{time_ms} is not in the range 0<=x<=18446744073709551615" in capsys.readouterr().err
    assert run(init(path, "--admin", "alice", "--time-ms", str(2**64 - 1))) == 0


def test_dry_run_writes_nothing(tmp_path: Path, capsys: Capture) -> None:
    path = tmp_path / "genesis.json"
    assert run(init(path, "--admin", "alice", "--dry-run")) == 0
    content = json.loads(capsys.readouterr().out)
    assert content["administrators"] == [{"key": ALICE.hex(), "signature": None}]
    assert not path.exists()


def test_several_parties_sign_one_after_the_other(
    tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "genesis.json"
    assert run(init(path, "--admin", "alice", "--admin", BOB.hex())) == 0
    assert "has not signed" in capsys.readouterr().out
    assert run(["network", "show", str(path)]) == 2
    assert "signed by only 1 of 2" in capsys.readouterr().err
    assert run(["network", "sign", str(path), "--key", "bob"]) == 0
    capsys.readouterr()
    assert run(["network", "show", str(path), "--json"]) == 0
    shown: dict[str, Any] = json.loads(capsys.readouterr().out)
    assert shown["complete"]
    assert shown["network_id"] == read_genesis(path).network_id.hex()


def test_the_quorum_is_more_than_half_of_the_administrators(tmp_path: Path, capsys: Capture) -> None:
    path, people = tmp_path / "genesis.json", ["--admin", "alice", "--admin", BOB.hex()]
    code, err = failure(capsys, *init(path, *people, "--param", "quorum=1"))
    assert (code, "a quorum of 1 is not more than half of 2 administrators" in err) == (3, True)
    assert run(init(path, *people)) == 0
    assert read_document(path).genesis.params.quorum == 2


def test_only_an_administrator_signs(tmp_path: Path, capsys: Capture) -> None:
    path = tmp_path / "genesis.json"
    run(init(path, "--admin", "alice"))
    capsys.readouterr()
    code, err = failure(capsys, "network", "sign", str(path), "--key", "carol")
    assert (code, f"({CAROL.hex()}) is not an administrator in {path}" in err) == (5, True)
    assert "decode-error" not in err


def test_changed_genesis_is_found_out(tmp_path: Path, capsys: Capture) -> None:
    path = tmp_path / "genesis.json"
    run(init(path, "--admin", "alice"))
    capsys.readouterr()
    path.write_text(path.read_text().replace('"quorum": 1', '"quorum": 2'))
    code, err = failure(capsys, "network", "show", str(path))
    assert (code, f"{path}: quorum" in err) == (2, True)
    path.write_text(path.read_text().replace('"quorum": 2', f'"quorum": {10**30}'))
    code, err = failure(capsys, "network", "show", str(path))
    assert (code, f"{path}: quorum: expected a whole number from 0 to {2**64 - 1}, got 1000" in err) == (
        2,
        True,
    )
    path.write_text(path.read_text().replace(str(10**30), "1").replace("trial", "other"))
    code, err = failure(capsys, "network", "show", str(path))
    assert (code, "network_id" in err) == (2, True)


def test_existing_file_is_kept(tmp_path: Path, capsys: Capture) -> None:
    path = tmp_path / "genesis.json"
    path.write_text("mine")
    code, err = failure(capsys, *init(path, "--admin", "alice"))
    assert (code, "a genesis file is never overwritten" in err) == (5, True)
    assert path.read_text() == "mine"


@pytest.mark.parametrize(
    "more, message",
    [
        (["--param", "speed=1"], "--param 'speed=1' does not set a known parameter; write NAME=VALUE"),
        (["--param", "quorum"], "--param 'quorum' does not set a known parameter; write NAME=VALUE"),
        (["--param", "quorum=two"], "a whole number"),
        (["--param", f"spacing-ms={2**64}"], "a whole number from 0 to 18446744073709551615"),
        (["--param", f"spacing-ms={10**40}"], "a whole number from 0 to 18446744073709551615"),
        (["--param", "quorum=2"], "at most 1"),
        (["--param", "heartbeat-ms=99999"], "heartbeat_ms: expected below spacing_ms"),
        (["--param", "retarget=never"], "asert or fixed"),
        (["--admin", "alice"], "--admin twice"),
        (["--producer", "00" * 32], "small order"),
        (["--preset", "fast"], "--preset"),
        (["--name", ""], "printable text"),
    ],
)
def test_usage_errors_name_what_is_wrong(
    more: list[str], message: str, tmp_path: Path, capsys: Capture
) -> None:
    code, err = failure(capsys, *init(tmp_path / "genesis.json", "--admin", "alice", *more))
    assert (code, message in err) == (3, True), err
    assert list(tmp_path.glob("*.json")) == []


def test_output_must_be_named(capsys: Capture) -> None:
    code, err = failure(capsys, *init(None, "--admin", "alice"))
    assert (code, "--out" in err) == (3, True)


def test_missing_genesis_is_a_usage_error(tmp_path: Path, capsys: Capture) -> None:
    assert failure(capsys, "network", "show", str(tmp_path / "none.json"))[0] == 3
