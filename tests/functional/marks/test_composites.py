"""Images that are only partly AI-generated, from `mark` and the marking client to every answer about them."""

import urllib.request
from pathlib import Path

import pytest

from facechain.client import MarkingClient, NodeClient
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.marks import MarkOptions, SourceType
from support.api_thread import ApiThread
from support.chain import SUBMITTER
from support.commands import Capture, output
from support.marking import marker, signer_files
from support.pictures import make_picture
from support.submitting import submit

COMPOSITE = MarkOptions(source_type=SourceType.COMPOSITE)


@pytest.mark.parametrize(
    "kinds, options",
    [("cc", ()), ("cgc", ()), ("gcg", ("--unpublished", "--model", "sdxl")), ("cg", ("--private",))],
)
def test_each_image_of_a_folder_is_registered_with_its_own_source_type(
    node: ApiThread, tmp_path: Path, capsys: Capture, kinds: str, options: tuple[str, ...]
) -> None:
    (folder := tmp_path / "marked").mkdir()
    with marker() as generated, marker(marking=COMPOSITE) as composite:
        for number, kind in enumerate(kinds):
            mark = composite if kind == "c" else generated
            (folder / f"{number}.png").write_bytes(mark(make_picture(number).data))
    node.node.blocks_after_submit = 1
    receipt = output(capsys, *submit(folder, "--wait", "1", *options))
    assert len(receipt["batches"]) == len(set(kinds))
    assert output(capsys, *submit(folder, *options))["resubmission"]
    with NodeClient(node.url) as client:
        for number, kind in enumerate(kinds):
            found = client.detect(folder / f"{number}.png").found
            provenance = found.lookup.provenance
            assert provenance.publication == (options[0][2:] if options else Publication.PUBLISHED)
            with urllib.request.urlopen(f"{node.url}/image/{provenance.record.pixel_hash.hex()}") as answer:
                page = answer.read().decode()
            for text in (found.headline, found.lookup.judgement.headline, page):
                assert ("partly" in text) == (kind == "c")


def test_the_marking_client_registers_the_source_type_of_the_options_or_of_the_file(
    node: ApiThread, tmp_path: Path
) -> None:
    with marker("Editor", marking=COMPOSITE) as mark:
        labelled = mark(make_picture(2).data)
    inputs = ((make_picture(0).data, None), (make_picture(1).data, COMPOSITE), (labelled, None))
    node.node.blocks_after_submit = 1
    arguments = {"key": SUBMITTER, "token": node.token, "data_dir": tmp_path, **signer_files(tmp_path)}
    with MarkingClient(node.url, **arguments) as client:
        marked = [client.mark(data, "sdxl", watermark=False, options=options) for data, options in inputs]
        client.flush(wait=1)
    with NodeClient(node.url) as reader:
        found = [reader.detect(item.data).found.lookup.provenance for item in marked]
    assert [item.is_composite for item in found] == [False, True, True]
    assert {item.publication for item in found} == {Publication.UNPUBLISHED}
