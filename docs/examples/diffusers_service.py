"""Generate an image with a diffusers pipeline, then mark and register it.

    python diffusers_service.py stabilityai/stable-diffusion-xl-base-1.0 "a lighthouse at dawn"

FACECHAIN_API names the node. FACECHAIN_DATA_DIR names a data directory with the key `submitter` and a certificate.
"""

import os
import sys
from pathlib import Path

from diffusers import DiffusionPipeline

from facechain.client import MarkingClient, read_key

model, *prompt = sys.argv[1:]
data_dir = Path(os.environ["FACECHAIN_DATA_DIR"])
pipeline = DiffusionPipeline.from_pretrained(model)

with MarkingClient(
    key=read_key(data_dir / "keys/submitter.pem", os.environ.get("FACECHAIN_PASSPHRASE")),
    certificate=data_dir / "certificate/chain.pem",
    certificate_key=data_dir / "certificate/key.pem",
) as client:
    # A service keeps the client open, and runs these three lines for each request.
    image = pipeline(*prompt, num_inference_steps=20).images[0]
    marked = client.mark(image, Path(model).name)
    Path("image.png").write_bytes(marked.data)

    client.flush(wait=1)
    print(f"image.png is registered in block {client.receipt(marked).height}")
