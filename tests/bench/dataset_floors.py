"""The plain programs with which bench_dataset.py and bench_dvc.py compare facechain. Each runs as a process of its own."""

import asyncio
import hashlib
import io
import os
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

CONNECTIONS = 8
IMAGES_PER_CALL = 4  # as in the audit
GENERATOR = Path(__file__).parents[2] / "gan/assets/portraits/generator.onnx"


def serve(folder):
    """Serve a folder on a free port, and print its URL."""
    from aiohttp import web

    app = web.Application()
    app.router.add_static("/", folder)
    listener = socket.create_server(("127.0.0.1", 0))
    print(f"http://127.0.0.1:{listener.getsockname()[1]}", flush=True)
    web.run_app(app, sock=listener, print=None, access_log=None)


def download(url, folder):
    """Download, decode and hash the files that `folder` lists. They are not saved."""
    import aiohttp
    from PIL import Image

    names = (path.name for path in Path(folder).iterdir())

    async def work(session):
        for name in names:
            async with session.get(f"{url}/{name}") as response:
                data = await response.read()
            hashlib.sha256(data)
            hashlib.sha256(Image.open(io.BytesIO(data)).tobytes())

    async def run():
        async with aiohttp.ClientSession(raise_for_status=True) as session:
            await asyncio.gather(*(work(session) for _ in range(CONNECTIONS)))

    asyncio.run(run())


def check(folder):
    """Read and decode the JPEG files below a folder, and hash each file and its pixels."""
    from PIL import Image

    for path in Path(folder).rglob("*.jpg"):
        data = path.read_bytes()
        hashlib.sha256(data).digest()
        hashlib.sha256(Image.open(io.BytesIO(data)).tobytes()).digest()


def generate(count):
    """Run the generator on random codes, on all cores, and discard the images."""
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    import numpy as np
    import onnxruntime

    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(GENERATOR, options, providers=["CPUExecutionProvider"])
    (code,) = session.get_inputs()

    def run(values):
        session.run(None, {code.name: values})

    shape = int(count) // IMAGES_PER_CALL, IMAGES_PER_CALL, code.shape[1]
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        list(pool.map(run, np.random.default_rng(0).standard_normal(shape, np.float32)))


if __name__ == "__main__":
    {"serve": serve, "download": download, "check": check, "generate": generate}[sys.argv[1]](*sys.argv[2:])
