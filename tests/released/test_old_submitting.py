"""Programs and subclasses that were written against the released classes for submitting still register images."""

import asyncio

from facechain.node.client.base.api_tokens import ask_node
from facechain.node.client.batch.batch_reader import read_batch
from support.chain import PRODUCER
from support.lab import Lab
from support.submitting import images


def test_subclasses_of_the_submitter_and_the_delivery_are_called(tmp_path, capsys, monkeypatch):
    from facechain.node.client.delivery import Delivery
    from facechain.node.client.submitting.outbox import Outbox
    from facechain.node.client.submitting.sequence import Submitter, unfinished
    from facechain.node.client.submitting.submission import make_draft

    monkeypatch.chdir(tmp_path)
    lab, calls = Lab(capsys, monkeypatch), []
    outbox, first, second = Outbox.of(lab.layout), images(tmp_path / "a"), images(tmp_path / "b", start=9)
    options = {"open_key": lambda: PRODUCER, "timeout_seconds": 30}
    choices = {"author": PRODUCER.public, "network": None, "wait": 1, "private": False}

    class Noting(Submitter):
        async def deliver(self, group, *, wait, folder=None, upload=None):
            calls.append("deliver")
            return await super().deliver(group, wait=wait, folder=folder, upload=upload)

    class Noted(Delivery):
        async def run(self, *, wait):
            receipt = await super().run(wait=wait)
            calls.append(self.receipt.level)
            assert (self.draft.network, len(self.parts)) == (self.genesis.network_id, 1)
            return receipt

    async def register(client):
        folder = await asyncio.to_thread(read_batch, second)
        group = outbox.keep(
            make_draft(folder, key="", with_objects=True, **choices), folder.records, folder.looks
        )
        assert [waiting.path for waiting, _ in unfinished(outbox, 0)] == [group.path]
        submitter = Noting(client=client, outbox=outbox, **options)
        return [
            await submitter.submit(read_batch(first), encrypt=False, upload=True, **choices),
            await Noted(client, outbox, group, **options).run(wait=1),
        ]

    with lab.running():
        receipts = ask_node(lab.node.url, lab.layout, register)
    assert [receipt.objects for receipt in receipts] == [{"sent": 3}] * 2
    assert calls == ["deliver", "sealed"]


def test_functions_of_the_commands_submit_and_withdraw(tmp_path, capsys, monkeypatch):
    from facechain.cli.common.statements import say_and_report
    from facechain.cli.common.submitting import Target, read_folder, submit_batch_folder
    from facechain.consensus.enums_and_permissions import Kind
    from facechain.consensus.payloads import Retract

    monkeypatch.chdir(tmp_path)
    lab, folder, shown = Lab(capsys, monkeypatch), images(tmp_path / "a"), []
    assert len(read_folder(folder, lambda *_: None, skip_damaged=False).records) == 3
    with lab.running():
        place = {"data_dir": lab.layout, "api": lab.node.url, "timeout": 30}
        target = Target.of(passphrase_file=None, **place)
        receipt = submit_batch_folder(
            folder, key="publisher", target=target, wait=1, with_objects=False, on_receipt=shown.append
        )
        assert (shown, receipt.objects["sent"]) == ([receipt], 0)
        payload = Retract(target=receipt.batch, record=None, reason="wrong")
        signing = {"key": "publisher", "passphrases": target.passphrases, "wait": 1, "as_json": False}
        say_and_report("withdrawal", Kind.RETRACT, payload, **signing, **place)
    assert "sealed" in capsys.readouterr().out
