"""An administrator whom the quorum needs may rotate their key only until the network has a checkpoint."""

import pytest

from support.governance import ALICE, BOB, governance


@pytest.mark.parametrize("administrators", [(ALICE,), (ALICE, BOB)], ids=["one", "two of two"])
@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_last_needed_administrator_rotates_until_a_checkpoint_exists(
    monkeypatch, tmp_path, capsys, administrators, has_checkpoint
):
    monkeypatch.chdir(tmp_path)
    quorum = len(administrators)
    with governance(monkeypatch, tmp_path, capsys, administrators=administrators, quorum=quorum) as net:
        net.node.seal()
        if has_checkpoint:
            net.checkpoint(*administrators)
        code, text = net.run("key rotate new --key alice")
    assert (code, "no new proof file would verify" in text) == (5 if has_checkpoint else 0, True)
