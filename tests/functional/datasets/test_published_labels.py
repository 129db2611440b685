"""`produce --publish-labels`: the labels travel through the author's node, and audits check them."""

import asyncio
import os
import shutil
import urllib.error
from datetime import datetime
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import AsyncNodeClient, ClientError, NodeApi, NodeClient, read_link
from facechain.client.base.node_requests import NotANode
from facechain.consensus.enums_and_permissions import Role
from facechain.media.dataset.table import read_metadata, write_metadata
from facechain.node import http_server
from support.chain import ADMIN, PRODUCER, SUBMITTER
from support.commands import output, report
from support.folder_trees import download_zip
from support.forms import FORMS, rows_of, samples
from support.portrait_batches import put
from support.relay import refusal, relay
from support.smuggling import as_parquet
from support.statements import revoke
from support.submitting import images, serve

pytestmark = pytest.mark.usefixtures("image_node", "small_charts")

FILE = "published-labels.json"
MARKUP = "<b>[a](b)"
PEOPLE = ["Ann", "Bob", "Ann"]


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def produce(root, out, *options):
    fixed = ("--no-submit", "--cluster-by", "pixels", "--clusters", "1", "--data-dir", str(root / "data"))
    source = ("--images", str(root / "theirs"), "--model", "other")
    return run(["produce", "--out", str(root / out), *fixed, *source, *options])


@pytest.fixture(scope="module")
def produced(tmp_path_factory):
    root = tmp_path_factory.mktemp("produced")
    names = sorted(path.name for path in images(root / "theirs").iterdir())
    rows = (
        {"file_name": name, "person": person, MARKUP: 1, "source": "secret", "mask_file_name": "m"}
        for name, person in zip(names, PEOPLE, strict=True)
    )
    write_metadata(root / "theirs", rows)
    assert produce(root, "published", "--publish-labels") == produce(root, "plain") == 0
    return root


@pytest.fixture
def batch(produced, capsys):
    capsys.readouterr()
    return shutil.copytree(produced / "published", Path("batch"))


def submit(folder, **options):
    with NodeClient() as node:
        return node.submit(Path(folder), key=SUBMITTER, wait=1, **options)


def fetch(capsys, receipt, *options, out="faces"):
    return output(capsys, "fetch", receipt.parts[0].id.hex(), "--out", out, *options)


def said(capsys, *arguments, code=0):
    assert run(list(arguments)) == code
    return report(capsys)


def through(change, call):
    async def ask():
        async with (
            relay(os.environ["FACECHAIN_API"], change) as url,
            AsyncNodeClient(url, patience_seconds=0) as node,
        ):
            return await call(node)

    return asyncio.run(ask())


def test_fetched_labels_are_checked_and_no_change_can_be_hidden(batch, capsys):
    (batch / FILE).write_bytes((batch / FILE).read_bytes().replace(b"\n", b"\r\n"))
    receipt = submit(shutil.make_archive("batch", "zip", ".", "batch"))
    assert receipt.objects == {"sent": 3, "labels": "held"}
    result, faces = fetch(capsys, receipt), Path("faces")
    assert (result["missing_labels"], result["warnings"]) == (["source", "source_source"], [])
    rows = list(read_metadata(faces))
    assert [row["person"] for row in rows] == PEOPLE
    assert set(rows[0]) == {"file_name", *result["labels"]} >= {"person_id", "mask_file", MARKUP}
    assert "secret" not in (faces / FILE).read_text()
    assert MARKUP not in (faces / "README.md").read_text()
    with NodeClient() as node:
        assert set(node.audit_batch(faces, regenerate=False).labels.checked) == set(result["labels"])
    for command in ("audit", "verify"):
        assert "person_id" in said(capsys, command, "faces", "-v")

    for person, code in (("Ann", 0), ("Bob", 2)):
        (faces / "own.csv").write_text(f"file_name,person,{MARKUP}\nimages/00000000.png,{person},1\n")
        said(capsys, "verify", "faces", code=code)
    (faces / "own.csv").unlink()
    write_metadata(faces, [rows[0] | {"person": "Eve"}, *rows[1:]])
    original = (faces / FILE).read_text()
    for text, problem in (
        (original, "'Eve' instead of 'Ann'"),
        (original.replace("Ann", "Eve", 1), f"{FILE} does not match"),
        (None, f"{FILE} is missing"),
    ):
        (faces / FILE).unlink() if text is None else (faces / FILE).write_text(text)
        for command in ("audit", "verify"):
            assert problem in said(capsys, command, "faces", code=2)
    fetch(capsys, receipt)
    assert list(read_metadata(faces)) == rows


def test_count_takes_whole_people_and_a_loose_copy_is_checked(batch, capsys):
    fetch(capsys, submit(batch), "--count", "1")
    assert sorted(path.stem for path in Path("faces/images").iterdir()) == ["00000000", "00000002"]
    said(capsys, "audit", "faces", "--subset")
    for name in ("registration.json", "batch.fcproof"):
        Path("faces", name).unlink()
    write_metadata(Path("faces"), [row | {"person": "Eve"} for row in read_metadata(Path("faces"))])
    assert "'Eve' instead of 'Ann'" in said(capsys, "audit", "faces", code=2)


@pytest.mark.parametrize("form", ["Parquet", "WebDataset", "Hub repository"])
def test_audit_asks_the_node_for_labels_that_did_not_travel(batch, capsys, form):
    fetch(capsys, submit(batch))
    faces = Path("faces")
    intact = str(FORMS[form](faces, Path("intact")))
    assert "have their registered labels." in said(capsys, "audit", intact, "-v")
    assert "as far as they were checked" in said(capsys, "verify", intact, "faces/batch.fcproof", "-v")
    write_metadata(faces, [row | {"person": "Eve"} for row in read_metadata(faces)])
    changed = FORMS[form](faces, Path("changed"))
    assert "'Eve' instead of 'Ann'" in said(capsys, "audit", str(changed), code=2)


@pytest.mark.parametrize(
    "change",
    [
        lambda body: body.replace(b"Ann", b"Eve"),
        lambda _: refusal(404, "no-such-path"),
        lambda _: refusal(503, "busy"),
    ],
)
def test_labels_stay_unchecked_if_the_node_does_not_send_the_registered_file(batch, capsys, change):
    fetch(capsys, submit(batch))
    copy = FORMS["Hub repository"](Path("faces"), Path("copy"))
    found = through(
        lambda path, body: change(body) if path.endswith("/labels") else body,
        lambda node: node.audit_batch(copy, regenerate=False),
    )
    assert (found.labels.checked, found.labels.problems) == (("cluster",), ())
    assert "person" in found.labels.not_checked


def test_labels_of_a_second_registration_pass_only_under_its_author(produced, batch, capsys, tmp_path):
    fetch(capsys, submit(batch))
    intact, theirs = (
        FORMS["Parquet"](Path("faces"), Path("intact")),
        shutil.copytree(produced / "theirs", Path("theirs")),
    )
    write_metadata(theirs, [row | {"person": "Eve"} for row in read_metadata(theirs)])
    assert produce(tmp_path, "again", "--publish-labels") == 0
    capsys.readouterr()
    with NodeClient() as node:
        fetch(capsys, node.submit(Path("again"), key=PRODUCER, wait=1), out="second")
    changed = FORMS["Parquet"](Path("second"), Path("changed"))
    for copy, author, other in ((intact, SUBMITTER, PRODUCER), (changed, PRODUCER, SUBMITTER)):
        text = said(capsys, "audit", str(copy))
        assert author.public.hex() in text
        assert other.public.hex() not in text


def test_another_keys_labels_are_not_downloaded_if_the_authors_fit(produced, batch, capsys):
    submit(shutil.copytree(produced / "plain", "plain"))
    with NodeClient() as node:
        fetch(capsys, node.submit(batch, key=PRODUCER, wait=1))
    copy, asked = FORMS["Parquet"](Path("faces"), Path("copy")), []
    through(lambda path, body: asked.append(path) or body, lambda node: node.audit_data_set(copy))
    assert asked
    assert not [path for path in asked if path.endswith("/labels")]


def test_labels_beyond_the_download_limit_are_named_as_not_checked(batch, capsys, monkeypatch):
    fetch(capsys, submit(batch))
    copy, size = str(FORMS["Parquet"](Path("faces"), Path("copy"))), (batch / FILE).stat().st_size
    for limit, sentence in (
        (size, "have their registered labels."),
        (size - 1, "as far as they were checked"),
    ):
        monkeypatch.setattr("facechain.client.auditing.data_set.label_comparison.DOWNLOAD_BYTES_MAX", limit)
        assert sentence in said(capsys, "audit", copy, "-v")


@pytest.mark.parametrize("option", ["private", "encrypt", "unpublished"])
def test_a_batch_that_is_not_published_names_no_labels(batch, option):
    receipt = submit(batch, **{option: True})
    with NodeClient() as node:
        stages = [node.ask(lambda api, item=item: api.statement_bytes(item.id)) for item in receipt.stages]
    assert b"published_labels" in (batch / "batch.json").read_bytes()
    assert b"label" not in b"".join(stages)
    assert "labels" not in receipt.objects


def test_option_is_off_by_default_and_refused_for_a_private_batch(produced, capsys):
    assert not (produced / "plain" / FILE).exists()
    assert b"published_labels" not in (produced / "plain/batch.json").read_bytes()
    for option in ("--private", "--encrypt"):
        assert produce(produced, "private", "--publish-labels", option) != 0
        assert "omit --publish-labels" in capsys.readouterr().err


def test_labels_beyond_the_limit_are_refused_before_the_images_are_read(produced, capsys, monkeypatch):
    monkeypatch.setattr("facechain.media.dataset.published_labels.FILE_BYTES_MAX", 100)
    monkeypatch.setattr("facechain.gan.producing.selection.Selection.choose", None)
    assert produce(produced, "large", "--publish-labels") != 0
    assert "the limit is 100" in capsys.readouterr().err


def test_labels_can_be_published_for_registered_images_and_only_once(produced, batch):
    plain = submit(shutil.copytree(produced / "plain", "plain"))
    first, second = submit(batch), submit(batch)
    assert plain.parts[0].id != first.parts[0].id == second.parts[0].id
    assert second.objects["labels"] == "held"


def test_missing_file_is_reported_by_submit_and_by_fetch(batch, capsys):
    (batch / FILE).rename("aside")
    with pytest.raises(ClientError, match="missing or changed"):
        submit(batch)
    link = read_link(output(capsys, "list")["data_sets"][0]["link"])
    result = output(capsys, "fetch", str(link), "--out", "faces", code=1)
    assert "not have the published labels" in result["warnings"][0]
    assert "person" in result["missing_labels"]
    assert result["missing_attachments"] == [FILE]
    for command in ("audit", "verify"):
        assert f"published labels, {FILE}, are missing" in said(capsys, command, "faces")
    with pytest.raises(urllib.error.HTTPError) as refused:
        download_zip(link.batch.hex())
    with refused.value as answer:
        assert b"missing the batch's published labels" in answer.read()
    Path("aside").rename(batch / FILE)
    assert "person" in fetch(capsys, submit(batch))["labels"]
    assert "missing" not in said(capsys, "verify", "faces")


def test_wrong_file_from_a_node_fails_and_an_older_node_has_none(batch):
    part = submit(batch).parts[0].id

    def fetched(change):
        return through(
            lambda path, body: change(body) if path.endswith("/labels") else body,
            lambda node: node.fetch(part, Path("faces")),
        )

    forged = fetched(lambda body: body.replace(b"Ann", b"Eve"))
    assert (list(forged.failed), forged.labels, Path("faces", FILE).exists()) == ([FILE], ("cluster",), False)
    older = fetched(lambda _: refusal(404, "no-such-path"))
    assert older.missing_attachments == (FILE,)
    assert "not have the published labels" in older.warnings[0]


def test_submit_to_a_node_without_labels_registers_the_images_and_warns(batch, monkeypatch):
    routes = tuple(route for route in http_server.ROUTES if not route.path.endswith("/labels"))
    monkeypatch.setattr(http_server, "ROUTES", routes)
    older = serve(monkeypatch, Path("older").absolute())
    older.node.blocks_after_submit = 1
    try:
        receipt = submit(batch)
    finally:
        older.__exit__(None, None, None)
    assert (receipt.objects["sent"], receipt.objects.get("labels_failed")) == (3, None)
    assert "this node takes no labels" in receipt.warnings[-1]


def test_resume_uploads_labels_that_the_quota_kept_out(batch, image_node, monkeypatch):
    store = image_node.server._context.objects
    with monkeypatch.context() as patch:
        patch.setattr(store, "_quota_bytes", sum(path.stat().st_size for path in batch.glob("images/*")))
        with pytest.raises(ClientError, match="no space for labels"):
            submit(batch)
    with NodeClient() as node:
        (resumed,) = node.resume(key=SUBMITTER)
        assert resumed.receipt.objects == {"sent": 3, "labels": "held"}
        assert node.resume(key=SUBMITTER) == []


def test_resume_sends_labels_that_the_node_has_lost(batch, tmp_path):
    submit(batch)
    shutil.rmtree(tmp_path / "objects/labels")
    with NodeClient() as node:
        assert [item.receipt.upload.labels for item in node.resume(key=SUBMITTER)] == ["held"]
    assert len(list(tmp_path.glob("objects/labels/*/*"))) == 1


def rotate(capsys, image_node):
    output(capsys, "key", "new", "next", "--no-passphrase")
    output(capsys, "key", "rotate", "next", "--key", "sam", "--wait", "1")
    image_node.seal(2)


@pytest.mark.parametrize("has_outbox", [True, False])
def test_rotated_key_sends_lost_labels_to_the_first_registration(
    batch, image_node, capsys, data_dir, has_outbox
):
    first, named = submit(batch), (batch / "registration.json").read_text()
    rotate(capsys, image_node)
    shutil.rmtree("objects/labels")
    if not has_outbox:
        shutil.rmtree(data_dir / "outbox")
    again = output(capsys, "submit", "--batch", "batch", "--key", "next")
    assert (again["link"], again["resubmission"], again["author"]) == (first.link, True, first.author.hex())
    assert (batch / "registration.json").read_text() == named
    assert "person" in fetch(capsys, first)["labels"]


def test_rotated_key_sends_lost_attachments_to_the_first_registration(image_node, capsys):
    (images(Path("ours")) / "README.md").write_text("Ours")
    first = submit("ours", publish_folder=True)
    rotate(capsys, image_node)
    shutil.rmtree("objects/labels")
    output(capsys, "submit", "--batch", "ours", "--publish-folder", "--key", "next")
    assert fetch(capsys, first)["attachments"] == 1


def test_erase_says_that_it_takes_the_labels_along(batch, capsys):
    submit(batch)
    (warning,) = output(capsys, "erase", "batch/images/00000000.png", "--key", "sam")["warnings"]
    assert "also delete the published labels" in warning


@pytest.mark.parametrize("fate", ["withdrawn", "disputed"])
def test_rotated_key_registers_a_batch_anew_that_no_longer_counts(batch, image_node, capsys, fate):
    first = submit(batch)
    if fate == "withdrawn":
        output(capsys, "retract", first.batch.hex(), "--key", "sam", "--reason", "a slip", "--wait", "1")
    rotate(capsys, image_node)
    if fate == "disputed":
        put(image_node, revoke(Role.SUBMITTER, SUBMITTER, suspect_since=1), key=ADMIN)
        image_node.seal(2)
    again = output(capsys, "submit", "--batch", "batch", "--key", "next")
    assert (again["resubmission"], again["objects"]["labels"]) == (False, "held")


def test_dates_lists_and_objects_are_compared_by_value_in_parquet(capsys):
    labels = {"day": "2026-03-01", "points": [[1, 2.5], [3, 4]], "look": {"smile": True}}
    write_metadata(images(Path("theirs"), 1), [{"file_name": "00000000.png", **labels}])
    assert produce(Path(), "batch", "--publish-labels") == 0
    capsys.readouterr()
    fetch(capsys, submit("batch"))
    (row,) = rows_of(samples(Path("faces")))
    row["day"] = datetime.fromisoformat(row["day"])
    for change, code in (({}, 0), ({"points": [[1, 2.5], [3, 5]]}, 2), ({"look": {"smile": False}}, 2)):
        Path("a.parquet").write_bytes(as_parquet([row | change]))
        assert "not checked" not in said(capsys, "audit", "a.parquet", code=code)


def test_labels_go_in_pieces_after_a_proxy_has_refused_the_whole_file(batch, monkeypatch):
    async def refuse(*_):
        raise NotANode("PUT", status=413, advice="")

    monkeypatch.setattr("facechain.client.base.node_requests.UPLOAD_BYTES_MIN", 64)
    monkeypatch.setattr(NodeApi, "put_batch_labels", refuse)
    assert submit(batch).objects == {"sent": 3, "labels": "held"}
