"""The order of a set's images never changes what its answer claims."""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from facechain.cli.output_formatting.detection import DetectedSet
from facechain.cli.output_formatting.image_findings import ImageFindings
from facechain.cli.output_formatting.loose_audit import loose_answer
from facechain.client import NodeClient
from facechain.consensus.payloads import Retract
from support.mixed_batch import NAMES, register_mixed_batch
from support.pictures import make_picture, picture_batch
from support.portrait_batches import put
from support.submitting import serve

ALL_NAMES = (*NAMES, "second", "withdrawn")
TWO_ORDERS = st.lists(st.sampled_from(ALL_NAMES), min_size=2, unique=True).flatmap(
    lambda names: st.tuples(st.just(names), st.permutations(names))
)


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    """A client, and a folder with the images of two batches, of which one is withdrawn and one is not registered."""
    root = tmp_path_factory.mktemp("sets")
    with pytest.MonkeyPatch.context() as patch:
        node = serve(patch, root / "objects")
        try:
            register_mixed_batch(node, root / "all")
            pictures = {"second": make_picture(20), "withdrawn": make_picture(21)}
            for name, picture in pictures.items():
                (root / f"all/{name}.png").write_bytes(picture.data)
            batch = put(node, *picture_batch(list(pictures.values())))
            put(node, Retract(target=batch, record=1, reason="blurred"))
            with NodeClient(network=node.genesis.network_id.hex(), data_dir=root / "data") as client:
                yield client, root / "all"
        finally:
            node.__exit__(None, None, None)


@pytest.fixture(scope="module")
def detections(network):
    client, folder = network
    return dict(
        zip(ALL_NAMES, client.detect_many([folder / f"{name}.png" for name in ALL_NAMES]), strict=True)
    )


def claims_of(answer):
    """Return an answer with the number of files for each problem in place of their names."""
    return replace(answer, problems=[(problem, len(names)) for problem, names in answer.problems.items()])


@given(TWO_ORDERS)
def test_detect(detections, orders):
    answers = []
    for names in orders:
        found = DetectedSet()
        for name in names:
            found.add(detections[name])
        answers.append((claims_of(found.answer(())), found.exit_code))
    assert answers[0] == answers[1]


@settings(max_examples=8, deadline=None)
@given(TWO_ORDERS)
def test_audit(network, tmp_path_factory, orders):
    (client, images), folder, answers = network, tmp_path_factory.mktemp("set"), []
    for names in orders:
        for position, name in enumerate(names):
            (folder / f"{position}.png").write_bytes((images / f"{name}.png").read_bytes())
        findings = ImageFindings(f"{folder}/")
        found = client.audit_data_set(folder, on_image=findings.add)
        answers.append(claims_of(loose_answer(found.loose, findings, is_offline=False)))
    assert answers[0] == answers[1]
