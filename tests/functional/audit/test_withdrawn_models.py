"""Nothing is registered under a withdrawn model or withdrawn training data, and each way to go on works."""

import logging
import shutil

import numpy as np
import pytest

from facechain.cli.main import run
from facechain.client import AsyncMarkingClient, NodeClient, RefusedError, UnreachableError
from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.payloads import Retract, RoleProposal
from facechain.consensus.reinstatement import Target
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.api_thread import ApiThread
from support.chain import ADMIN, SUBMITTER, make_genesis
from support.commands import failure, output
from support.marking import signer_files
from support.portrait_batches import put
from support.submitting import PAST_MS, images, produced, submit

REFUSED = 5


@pytest.fixture
def node(monkeypatch, data_dir):
    """A network on which one administrator can reinstate."""
    with ApiThread(make_genesis(heartbeat_ms=0, time_ms=PAST_MS, version=3)) as thread:
        monkeypatch.setenv("FACECHAIN_API", thread.url)
        monkeypatch.setenv("FACECHAIN_API_TOKEN", thread.token)
        write_document(data_dir / "genesis.json", GenesisDocument.of(thread.genesis))
        thread.node.blocks_after_submit = 1
        yield thread


def withdraw(node, stage):
    put(node, Retract(target=bytes.fromhex(stage), record=None, reason="a leak"), key=ADMIN)


def reinstate(node, stage):
    put(node, RoleProposal.reinstating([Target(statement=bytes.fromhex(stage))]), key=ADMIN)


def stages(receipt):
    return {stage["label"]: stage["id"] for stage in receipt["stages"]}


def ask(node, question):
    with NodeClient(node.url) as client:
        return client.ask(question)


def signed(node):
    return ask(node, lambda api: api.account(SUBMITTER.public)).next_sequence


def result(node, receipt):
    return ask(node, lambda api: api.get(f"/v1/stages/{receipt['batches'][0]}/trail"))["result"]


@pytest.mark.parametrize("has_outbox", [True, False])
def test_withdrawn_weights_are_refused_under_any_name(node, tmp_path, capsys, data_dir, has_outbox):
    old, new, weights = (
        images(tmp_path / "old"),
        images(tmp_path / "new", start=3),
        ("--model-weights", "ab" * 32),
    )
    (stage,) = stages(output(capsys, *submit(old, "--model", "sdxl", *weights))).values()
    withdraw(node, stage)
    if not has_outbox:
        shutil.rmtree(data_dir / "outbox")
    for options in (
        ("SDXL",),
        ("SDXL", "--dry-run"),
        ("sdxl", "--model-version", "2"),
        ("sdxl", "--unpublished"),
    ):
        code, error = failure(capsys, *submit(new, *weights, "--model", *options))
        assert code == REFUSED
        assert f"outbox drop {stage}" in error
    output(
        capsys, *submit(images(tmp_path / "other", start=6), "--model", "SDXL", "--model-weights", "cd" * 32)
    )
    assert run_quietly(capsys, "outbox", "drop", stage) == 0
    assert result(node, output(capsys, *submit(new, "--model", "SDXL", *weights))) == "verified"


@pytest.mark.parametrize("label, what", [("training", "the model 'a model'"), ("dataset", "data 'faces'")])
def test_batch_is_refused_until_the_stage_is_forgotten(node, tmp_path, capsys, label, what):
    old, new = produced(tmp_path / "old"), produced(tmp_path / "new", seed=4)
    first = output(capsys, *submit(old))
    stage = stages(first)[label]
    output(capsys, "retract", stage, "--reason", "a leak", "--key", "sam")
    before = signed(node)
    code, error = failure(capsys, *submit(new))
    assert (code, signed(node), len(output(capsys, "outbox", "list"))) == (REFUSED, before, 1)
    assert f"{what} (stage {stage}) cannot be used, because it was withdrawn by its author: a leak" in error
    assert f"`facechain outbox drop {stage} --data-dir " in error
    assert run_quietly(capsys, "outbox", "drop", stage) == 0
    # The earlier batch keeps its receipt, and asking for it does not bring the forgotten stage back.
    assert (stages(output(capsys, *submit(old))), signed(node)) == (stages(first), before)
    second = output(capsys, *submit(new))
    assert (result(node, first), result(node, second)) == ("withdrawn", "verified")
    assert "matches 0 batches" in failure(capsys, "outbox", "drop", "ab" * 32)[1]


def run_quietly(capsys, *arguments):
    code = run(list(arguments))
    capsys.readouterr()
    return code


def test_another_withdrawn_stage_refuses_nothing(node, tmp_path, capsys):
    withdraw(node, stages(output(capsys, *submit(produced(tmp_path / "old"))))["generation"])
    assert result(node, output(capsys, *submit(produced(tmp_path / "new", seed=4)))) == "verified"


def test_refused_images_can_be_submitted_with_another_version(node, tmp_path, capsys):
    withdraw(node, stages(output(capsys, *submit(images(tmp_path / "old"), "--model", "m")))["model"])
    command = submit(images(tmp_path / "new", start=3), "--model", "m")
    assert f"by administrator {ADMIN.public.hex()}: a leak" in failure(capsys, *command)[1]
    assert result(node, output(capsys, *command, "--model-version", "2")) == "verified"


@pytest.mark.parametrize("way_on", ["reinstate", "forget"])
def test_queued_batch_waits_in_the_outbox(node, tmp_path, capsys, silent, way_on):
    stage = stages(output(capsys, *submit(images(tmp_path / "old"), "--model", "m", "--wait", "1")))["model"]
    failure(capsys, *submit(images(tmp_path / "new", start=3), "--model", "m", "--api", silent))
    withdraw(node, stage)
    before = signed(node)
    code, error = failure(capsys, "submit", "--resume")
    assert (code, signed(node)) == (REFUSED, before)
    assert f"outbox drop {output(capsys, 'outbox', 'list')[-1]['id']}" in error
    if way_on == "reinstate":
        reinstate(node, stage)
    else:
        run_quietly(capsys, "outbox", "drop", stage)
    assert result(node, output(capsys, "submit", "--resume")["receipts"][-1]) == "verified"


def test_batch_that_was_signed_before_the_withdrawal_is_not_sent(node, tmp_path, capsys):
    send = NodeApi.submit

    async def fail_for_images(api, statement):
        if statement.header.batch is not None:
            raise UnreachableError("gone")
        return await send(api, statement)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(NodeApi, "submit", fail_for_images)
        failure(capsys, *submit(images(tmp_path / "new"), "--model", "m"))
    (model,) = ask(node, lambda api: api.get("/v1/stages"))["stages"]
    withdraw(node, model["id"])
    assert failure(capsys, "submit", "--resume")[0] == REFUSED
    run_quietly(capsys, "outbox", "drop", model["id"])
    assert result(node, output(capsys, "submit", "--resume")["receipts"][0]) == "verified"


@pytest.mark.parametrize("sign_in_advance", [False, True])
async def test_marking_client_reports_the_model_and_registers_the_others(
    node, data_dir, capsys, caplog, sign_in_advance
):
    noise = iter(np.random.default_rng(0).integers(0, 256, (9, 16, 16, 3), np.uint8))
    options = {"data_dir": data_dir, "sign_in_advance": sign_in_advance, **signer_files(data_dir)}

    def mark(model):
        return client.mark(next(noise), model, watermark=False)

    async with AsyncMarkingClient(key=SUBMITTER, **options) as client:
        await mark("m")
        await client.flush()
        (model,) = ask(node, lambda api: api.get("/v1/stages", {"step": "training"}))["stages"]
        withdraw(node, model["id"])
        waiting, other = await mark("m"), await mark("other")
        assert waiting.notes or not sign_in_advance
        with pytest.raises(RefusedError, match=f"outbox drop {model['id']}"):
            await client.flush()
        assert [(await client.receipt(image)).batch is None for image in (waiting, other)] == [True, False]
        assert "was withdrawn by administrator" in (await mark("m")).notes[-1]
        assert (await mark("other")).notes == ()
    assert any(item.levelno == logging.ERROR and model["id"] in item.message for item in caplog.records)
    assert run_quietly(capsys, "outbox", "drop", model["id"]) == 0
    async with AsyncMarkingClient(key=SUBMITTER, **options) as client:
        await client.flush()
        assert result(node, {"batches": [(await client.receipt(waiting)).batch.hex()]}) == "verified"
        assert (await mark("m")).notes == ()
