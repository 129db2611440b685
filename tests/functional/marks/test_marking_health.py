"""A marking node through a renewal, an expiry, a silent time stamp authority and a failing HSM."""

import asyncio
import json
import logging
import re
import threading
import time
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

import aiohttp
import pytest
from cryptography.hazmat.primitives.serialization import load_der_public_key

from facechain.cli.operate.upload_registration import MarkingClients, register
from facechain.consensus.base.signing import LedgerKey
from facechain.media.marks import certificates
from facechain.media.marks.mark_summary import read_marks
from facechain.node.api.auth.named_tokens import Scope, Tokens
from facechain.node.chain.final_block import LostBlock
from facechain.node.keys.external_signer_key import CommandPrivateKey
from facechain.node.maintenance.doctor_checks import examine_files
from facechain.node.settings.config import NodeConfig
from support.api import bearer, serve
from support.chain import SUBMITTER, make_genesis
from support.deadline import wait_until
from support.hsm import Hsm
from support.lone_node import LoneNode
from support.marking import Listener, issued, signer_files
from support.pictures import make_picture

MARK = "/v1/marked-images?model=a&watermark=false"


def settings(folder, made=None, **changes):
    files = signer_files(folder, made)
    named = {"mark_certificate": files["certificate"], "mark_certificate_key": files["certificate_key"]}
    return NodeConfig(data_dir=folder, **named | changes)


@asynccontextmanager
async def marking_node(config, key=SUBMITTER):
    genesis, tokens = make_genesis(), Tokens(config.layout.tokens)
    headers = bearer(tokens.add("service", Scope.SUBMIT, key)) | {"Content-Type": "image/png"}
    marking = MarkingClients(config, genesis.network_id)
    async with (
        serve(LoneNode(genesis), tokens=tokens, marking=marking, register=register) as served,
        aiohttp.ClientSession(served.server.url, headers=headers) as session,
    ):

        async def post(path=MARK, number=1):
            async with session.post(path, data=make_picture(number).data) as answer:
                body = await answer.read()
                return body if answer.ok else json.loads(body)["error"]

        async def metrics():
            async with session.get("/metrics") as answer:
                found = re.findall(
                    r"^facechain_(?:marking_|(?=detector_))(\S+) (\S+)$", await answer.text(), re.MULTILINE
                )
            return {name: float(value) for name, value in found}

        yield SimpleNamespace(post=post, metrics=metrics, ledger=served.node)


async def until(condition):
    await asyncio.to_thread(wait_until, condition, seconds=30, what="the node")


def diagnosis(config):
    return next((item for item in examine_files(config) if item.name == "certificate"), None)


async def test_an_expiry_is_announced_and_a_renewal_needs_no_restart(tmp_path, caplog, monkeypatch):
    config = settings(tmp_path, issued("CN=Old,O=Example", days=10))
    async with marking_node(config) as node:
        await until(lambda: "certificate of Old expires on" in caplog.text)
        assert diagnosis(config).state == "warning"
        assert b"Old" in await node.post()
        before = await node.metrics()
        monkeypatch.setattr(certificates, "_has_expired", lambda own: certificates.name_of(own) == "Old")
        assert (await node.post(number=2))["code"] == "certificate-expired"
        signer_files(tmp_path, issued("CN=Renewed,O=Example", days=90))
        assert read_marks(await node.post(number=2))["manifest"]["signer"] == "Renewed"
        after = await node.metrics()
    assert diagnosis(config).state == "good"
    assert round((after["certificate_expiry_seconds"] - before["certificate_expiry_seconds"]) / 86_400) == 80
    assert (after["images_total"], after["backlog_images"]) == (2, 2)
    assert caplog.text.count("certificate of Old expires on") == 1
    assert after['failures_total{reason="certificate-expired"}'] == 1
    assert after["backlog_age_seconds"] > before["backlog_age_seconds"] > 0


async def test_images_are_marked_but_nothing_is_signed_while_final_blocks_are_lost(
    tmp_path, caplog, monkeypatch
):
    async with marking_node(settings(tmp_path)) as node:
        with monkeypatch.context() as patch:
            lost = replace(node.ledger.status(), lost_final_block=LostBlock(height=9, hash=bytes(32)))
            patch.setattr(node.ledger, "status", lambda: lost)
            assert read_marks(await node.post())["manifest"]
            assert "could not be signed in advance: nothing new was signed" in caplog.text
            assert (await node.post("/v1/images", number=2))["code"] == "final-blocks-lost"
            assert ((await node.metrics())["backlog_images"], len(node.ledger.pool)) == (1, 0)
        await until(lambda: len(node.ledger.pool))


async def test_an_expired_certificate_is_a_problem_everywhere(tmp_path, caplog):
    config = settings(tmp_path, issued(days=-1))
    assert (diagnosis(config).state, "expired on" in diagnosis(config).found) == ("problem", True)
    async with marking_node(config) as node:
        assert "certificate_expiry_seconds" in await node.metrics()
        assert [record.levelno for record in caplog.records if "expired on" in record.message] == [
            logging.ERROR
        ]
        assert (await node.post())["code"] == "certificate-expired"


@pytest.mark.parametrize("ending", ["days", "issuer_days"])
@pytest.mark.parametrize("use", ["mark", "detector"])
async def test_doctor_log_and_metric_warn_of_each_certificate_of_each_chain(use, ending, tmp_path, caplog):
    files = signer_files(tmp_path, issued(**{ending: 10}))
    config = NodeConfig(data_dir=tmp_path, **{f"{use}_{name}": path for name, path in files.items()})
    prefix = "detector_" if use == "detector" else ""
    sentence = (
        "signing certificate of Generator expires"
        if ending == "days"
        else "issuer certificate of Root expires"
    )
    (finding,) = (item for item in examine_files(config) if item.name.endswith("certificate"))
    assert (finding.state, sentence in finding.found) == ("warning", True)
    async with marking_node(config) as node:
        await until(lambda: sentence in caplog.text)
        expiry = (await node.metrics())[f"{prefix}certificate_expiry_seconds"]
    assert (round((expiry - time.time()) / 86_400), caplog.text.count(sentence)) == (10, 1)


async def test_a_node_without_a_certificate_is_not_warned(tmp_path, caplog):
    async with marking_node(config := NodeConfig(data_dir=tmp_path)) as node:
        assert "certificate_expiry_seconds" not in await node.metrics()
    assert (diagnosis(config), "certificate" in caplog.text) == (None, False)


async def test_detection_does_not_wait_for_a_silent_authority(tmp_path, caplog):
    detected = threading.Event()
    with Listener(lambda _: detected.wait(60) and b"") as authority:
        async with marking_node(settings(tmp_path, mark_time_stamp=authority.url)) as node:
            marking = [asyncio.create_task(node.post(number=number)) for number in range(3)]
            await until(lambda: len(authority.asked) >= 2)
            assert isinstance(await node.post("/v1/detect"), bytes)
            assert not any(task.done() for task in marking)
            detected.set()
            for error in await asyncio.gather(*marking):
                assert (error["code"], authority.url in error["message"]) == ("time-stamp-unavailable", True)
    assert f"timestamp authority {authority.url}" in caplog.text


async def test_a_token_whose_signing_command_fails_is_answered_without_its_output(tmp_path, caplog):
    key = LedgerKey(CommandPrivateKey(SUBMITTER.public, "sh -c 'echo slot 7 is locked >&2; exit 1'"))
    async with marking_node(settings(tmp_path), key) as node:
        error = await node.post("/v1/images")
    assert (error["code"], "slot 7" in error["message"]) == ("signing-failed", False)
    assert "slot 7 is locked" in caplog.text


@pytest.mark.hsm
async def test_the_route_signs_with_a_certificate_whose_key_is_in_the_hsm(tmp_path, monkeypatch, caplog):
    public, command = Hsm(tmp_path / "hsm", monkeypatch).new_key(2, "prime256v1")
    made = issued(public=load_der_public_key(public.read_bytes()))
    config = settings(tmp_path, made, mark_certificate_key=None, mark_sign_command=command)
    assert diagnosis(config).state == "good"
    async with marking_node(config) as node:
        assert read_marks(await node.post(), roots=made.root)["manifest"]["state"] == "trusted"
        monkeypatch.setenv("HSM_PIN", "0000")
        assert (await node.post(number=2))["code"] == "signing-failed"
    assert "CKR_PIN_INCORRECT" in caplog.text


async def test_a_starting_node_warns_of_a_certificate_without_an_organisation(tmp_path, caplog):
    async with marking_node(settings(tmp_path, issued("CN=Generator"))):
        await until(lambda: "no organisation (O=)" in caplog.text)
