"""Images that are made on one kind of device and checked on another, with the stand-in for NVIDIA GPUs."""

from contextlib import nullcontext

import pytest

from support.commands import output
from support.pretend_cuda import pretend_cuda
from support.submitting import submit

pytestmark = pytest.mark.usefixtures("image_node")


@pytest.mark.parametrize("made_on", ["cpu", "cuda:0"])
def test_a_machine_with_a_card_attests_on_the_kind_of_device_that_made_the_batch(made_on, tmp_path, capsys):
    batch = tmp_path / "batch"
    options = ("--count", "2", "--micro-batch", "2", "--clusters", "1", "--seed", "1", "--no-submit")
    with nullcontext() if made_on == "cpu" else pretend_cuda():
        output(
            capsys,
            "produce",
            "--generator=celeba-32",
            *options,
            "--out",
            str(batch),
            "--device",
            made_on.partition(":")[0],
        )
    output(capsys, *submit(batch))
    image = str(batch / "images/00000001.png")
    with pretend_cuda() as machine:
        assert output(capsys, "attest", image, "--key", "sam", "--wait", "1")["receipt"] in {
            "sealed",
            "confirmed",
        }
    assert (set(machine.convolutions), machine.precisions["tf32"]) == ({made_on}, 0)
    assert output(capsys, "audit", image, "--regenerate", "--device", "cpu")["regenerated"] is True
