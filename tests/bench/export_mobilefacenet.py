"""Exports MobileFaceNet to ONNX, for the benchmarks' option --recognizer.

CLONE is a clone of https://github.com/Xiaoccer/MobileFaceNet_Pytorch at commit 26bd8d2. Its core/model.py is run.

Run: python tests/bench/export_mobilefacenet.py CLONE mobilefacenet.onnx
"""

import hashlib
import runpy
import sys
from pathlib import Path

import torch

CHECKPOINT_SHA256 = "e839247cdbdfc023fb7cadeaf53a4549d50c8fc24ad154c02e35920ea8910d99"


def export(clone, out):
    checkpoint = clone / "model/best/068.ckpt"
    if hashlib.sha256(checkpoint.read_bytes()).hexdigest() != CHECKPOINT_SHA256:
        sys.exit(f"{checkpoint} is not the checkpoint that was measured. Check out commit 26bd8d2.")
    network = runpy.run_path(str(clone / "core/model.py"))["MobileFacenet"]()
    network.load_state_dict(torch.load(checkpoint, map_location="cpu", weights_only=False)["net_state_dict"])
    # It was trained on RGB values in [-1, 1], which is what the benchmarks give it.
    torch.onnx.export(network.eval(), (torch.zeros(1, 3, 112, 96),), out, input_names=["face"], dynamo=False)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    export(Path(sys.argv[1]), sys.argv[2])
