"""The examples for generator services, as they stand, against a real node."""

import re
import runpy
import sys
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from PIL import Image

from facechain.client import NodeClient
from facechain.node.keys.keystore import write_key_file
from support.chain import SUBMITTER
from support.marking import chain
from support.portrait import make_portrait, picture_of

DOCS = Path(__file__).parents[3] / "docs"


@pytest.fixture
def detect(image_node, data_dir, tmp_path, monkeypatch):
    """Prepare what the examples ask for; return a function that gives the verdict on a file."""
    (data_dir / "certificate").mkdir()
    write_key_file(data_dir / "keys/submitter.pem", SUBMITTER, None)
    (data_dir / "certificate/chain.pem").write_bytes(chain().certificates)
    (data_dir / "certificate/key.pem").write_bytes(chain().key)
    monkeypatch.chdir(tmp_path)

    def verdict(path):
        with NodeClient(image_node.url, network=image_node.genesis.network_id.hex()) as node:
            return node.audit(path).result

    return verdict


def test_the_first_example_of_the_page(detect, image_node, capsys):
    section = (DOCS / "marks.md").read_text("utf-8").partition("\n## Service\n")[2]
    (example,) = re.findall(r"^```python\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    example = example.replace("http://127.0.0.1:7441", image_node.url)
    exec(compile(example, "docs/marks.md", "exec"), {"image": picture_of(make_portrait(256))})
    assert capsys.readouterr().out == "sealed\n"
    assert detect(Path("cat.png")) == "verified"


def test_a_diffusers_pipeline(detect, monkeypatch, capsys):
    from diffusers import DDIMScheduler, LDMPipeline, UNet2DModel, VQModel

    torch.manual_seed(1)
    small = {"layers_per_block": 1, "norm_num_groups": 2}
    unet = UNet2DModel(
        sample_size=16,
        block_out_channels=(8,),
        down_block_types=("DownBlock2D",),
        up_block_types=("UpBlock2D",),
        **small,
    )
    decoder = VQModel(
        block_out_channels=(4,) * 5,
        down_block_types=("DownEncoderBlock2D",) * 5,
        up_block_types=("UpDecoderBlock2D",) * 5,
        **small,
    )
    LDMPipeline(vqvae=decoder, unet=unet, scheduler=DDIMScheduler()).save_pretrained("tiny-model")
    monkeypatch.setattr(sys, "argv", ["diffusers_service.py", "tiny-model"])
    runpy.run_path(str(DOCS / "examples/diffusers_service.py"), run_name="__main__")
    assert re.fullmatch(r"image.png is registered in block \d+\n", capsys.readouterr().out)
    assert detect(Path("image.png")) == "verified"


def test_a_comfyui_node(detect, tmp_path, monkeypatch):
    """ComfyUI is no package, so this loads and calls the node as its `nodes.py` and `execution.py` do."""
    monkeypatch.setitem(
        sys.modules, "folder_paths", SimpleNamespace(get_output_directory=lambda: str(tmp_path))
    )
    module = runpy.run_path(str(DOCS / "examples/comfyui_node.py"))
    (node,) = module["NODE_CLASS_MAPPINGS"].values()
    batch = torch.from_numpy(np.stack([picture_of(make_portrait(256, seed=seed)) for seed in (1, 2)])) / 255
    inputs = {
        name: batch if kind[0] == "IMAGE" else kind[1]["default"]
        for name, kind in node.INPUT_TYPES()["required"].items()
    }
    with module["client"]:
        saved = getattr(node(), node.FUNCTION)(**inputs)["ui"]["images"]
        enlarged = np.array(Image.open(tmp_path / saved[0]["filename"]).resize((320, 320)))
        saved += node().save(torch.from_numpy(enlarged[None]) / 255, "upscaler", composite=True)["ui"][
            "images"
        ]
    assert [detect(tmp_path / item["filename"]) for item in saved] == ["verified"] * 3
