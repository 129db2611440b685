"""An audit of many images takes shortcuts, and must give each image the result of its own audit."""

import pytest

from facechain.client import NodeClient
from facechain.consensus.audit import judgement
from facechain.consensus.params import DRAFTS
from facechain.consensus.payloads import Retract
from support.api_thread import ApiThread
from support.chain import PRODUCER, make_genesis
from support.pictures import make_picture, picture_batch
from support.portrait_batches import put
from support.submitting import PAST_MS

PICTURES = [make_picture(number) for number in range(40)]


@pytest.mark.parametrize("version", DRAFTS)
def test_images_of_several_versions_get_the_results_of_their_own_audits(version, tmp_path, monkeypatch):
    with ApiThread(make_genesis(version=version, time_ms=PAST_MS)) as node:
        first, second, _ = (put(node, *picture_batch(PICTURES[:size])) for size in (37, 38, 39))
        put(node, *picture_batch(PICTURES[30:]), key=PRODUCER)
        put(node, Retract(target=first, record=20, reason="a real person"))
        put(node, Retract(target=second, record=25, reason="blurred"))
        hashes = [picture.pixel_hash.hex() for picture in PICTURES]
        with NodeClient(node.url, network=node.genesis.network_id, data_dir=tmp_path) as client:
            alone = [client.audit(digest).to_json() for digest in hashes]
            verified = []
            judge_claim = judgement.judge_claim
            monkeypatch.setattr(
                judgement, "judge_claim", lambda *given: verified.append(1) or judge_claim(*given)
            )
            together = [item.audit.to_json() for item in client.audit_many(hashes)]
    assert together == alone
    assert [number for number, item in enumerate(alone) if item["result"] != "verified"] == [20]
    assert alone[25]["reasons"]
    assert len(verified) < sum(len(item["claims"]) for item in alone) / 4
