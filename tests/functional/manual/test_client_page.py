"""The examples of docs/client.md, as they stand, against a real node."""

import re
from pathlib import Path

import pytest

from facechain.node.keys.keystore import write_key_file
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.api_thread import ApiThread
from support.chain import SUBMITTER
from support.pictures import make_picture

DOCS = Path(__file__).parents[3] / "docs"
PAGE = (DOCS / "client.md").read_text(encoding="utf-8")
BLOCKS = re.findall(r"^```python\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
EXAMPLES = [block for block in BLOCKS[1:] if "FastAPI" not in block]
"""`functional/client/test_long_running.py` runs the others."""
PICTURES = {f"{number}.png": make_picture(number) for number in range(1, 4)}


def test_every_example_runs_and_prints_what_it_should(
    image_node: ApiThread, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """They run in the order of the page, each as a program of its own."""
    monkeypatch.chdir(tmp_path)
    write_key_file(Path("alice.pem"), SUBMITTER, b"correct horse")
    Path("faces").mkdir()
    for name, picture in PICTURES.items():
        Path("faces", name).write_bytes(picture.data)
    write_document(Path("genesis.json"), GenesisDocument.of(image_node.genesis))
    image_node.seal()
    printed = []
    for example in EXAMPLES:
        exec(compile(example, "docs/client.md", "exec"), {"__name__": "__main__"})
        printed.append(capsys.readouterr().out.splitlines())
    script, proofs, service, events, errors = printed
    assert script == ["3 images: sealed", "verified", f"registered by {SUBMITTER.public.hex()}"]
    assert proofs == ["1.1.1 not done", "1.1.2 not done", "3.1 not done", "3.3 not done", "unvouched"]
    assert sorted(service) == sorted(f"{item.pixel_hash.hex()} verified" for item in PICTURES.values())
    assert events == ["block 2"]
    assert errors == re.findall(r"print\(error\)  # (.*)", PAGE)


def test_the_manual_names_every_method_and_error() -> None:
    from facechain import client

    methods = {name for name in vars(client.NodeClient) if name[0] != "_"} | {"open", "close"}
    reference = (DOCS / "python.md").read_text(encoding="utf-8")
    assert set(re.findall(r"^#### `NodeClient\.(\w+)`", reference, re.MULTILINE)) == methods
    errors = {name for name in dir(client) if name.endswith("Error")}
    assert set(re.findall(r"`(\w+Error)`", PAGE)) == errors
