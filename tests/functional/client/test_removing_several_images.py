"""`NodeClient.retract` and `erase` take several images at once."""

import pytest

from facechain.client import NodeClient, NotFoundError, UsageError
from support.chain import SUBMITTER
from support.submitting import images


@pytest.fixture
def client(image_node):
    with NodeClient(
        image_node.url, token=image_node.token, network=image_node.genesis.network_id.hex()
    ) as node:
        yield node


@pytest.fixture
def files(client, tmp_path):
    folder = images(tmp_path / "set", 4)
    client.submit(folder, key=SUBMITTER, wait=1)
    return sorted(folder.iterdir())


def test_images_are_withdrawn_by_path_bytes_hash_and_folder(client, files):
    def results():
        return [client.audit(file).to_json()["result"] for file in files]

    given = [files[0], files[1].read_bytes(), client.audit(files[2]).provenance.record.pixel_hash.hex()]
    client.retract(iter(given), key=SUBMITTER, reason="flawed", wait=1)
    assert results() == ["withdrawn"] * 3 + ["verified"]
    client.retract(files[0].parent, key=SUBMITTER, reason="flawed", wait=1)
    assert results() == ["withdrawn"] * 4


def test_images_are_erased_together_or_not_at_all(client, files, tmp_path):
    (stranger,) = images(tmp_path / "other", 1, start=9).iterdir()
    with pytest.raises(NotFoundError):
        client.erase([files[0], stranger], key=SUBMITTER, wait=1)
    receipt = client.erase([files[1], files[2].read_bytes(), files[1]], key=SUBMITTER, wait=1)
    assert receipt.files == 2
    assert [client.audit(file).erased_by is not None for file in files] == [False, True, True, False]


@pytest.mark.parametrize("given", [[], [7], 7])
def test_what_is_no_image_is_a_usage_error(client, given):
    with pytest.raises(UsageError):
        client.erase(given, key=SUBMITTER)
    with pytest.raises(UsageError):
        client.retract(given, key=SUBMITTER, reason="flawed")


def test_record_is_refused_with_several_images(client, files):
    with pytest.raises(UsageError, match="only be used with a batch"):
        client.retract(files, key=SUBMITTER, reason="flawed", record=0)
