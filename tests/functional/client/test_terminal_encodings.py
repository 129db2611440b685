"""Text that the terminal's encoding lacks never changes a command's result."""

import json
import os
import subprocess

import pytest

from facechain.cli.testnet.process import facechain_command
from facechain.client import NodeClient
from support.chain import SUBMITTER
from support.submitting import images

TITLE = "Visages é 顔 😀"


@pytest.mark.parametrize("encoding", ["latin-1", "koi8-r"])
def test_title_is_escaped_in_text_and_intact_in_json(image_node, tmp_path, encoding):
    with NodeClient() as node:
        node.submit(images(tmp_path / "faces", 1), key=SUBMITTER, title=TITLE, wait=1)
    variables = os.environ | {"PYTHONIOENCODING": encoding}
    text, listed = (
        subprocess.run(
            facechain_command("list", *options), env=variables, capture_output=True, check=True
        ).stdout
        for options in ((), ("--json",))
    )
    assert b"Visages" in text
    assert TITLE in json.dumps(json.loads(listed.decode(encoding)), ensure_ascii=False)


def test_fetch_names_its_folder_in_letters_that_the_locale_has(image_node, tmp_path):
    with NodeClient() as node:
        receipt = node.submit(images(tmp_path / "faces", 1), key=SUBMITTER, title=TITLE, wait=1)
    variables = os.environ | {"LC_ALL": "C", "PYTHONUTF8": "0"}
    subprocess.run(facechain_command("fetch", receipt.batch.hex()), env=variables, cwd=tmp_path, check=True)
    assert len(list(tmp_path.glob("visages/images/*"))) == 1
