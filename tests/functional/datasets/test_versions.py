"""A second version of a data set: `--replaces`, its link, what the old link says, and the guards of its images."""

import io
import json
import re
import shlex
import shutil
import zipfile
from pathlib import Path
from urllib.request import urlopen

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client import NodeClient, RefusedError
from facechain.consensus.enums_and_permissions import Role
from facechain.node.api.base import chain_snapshot
from facechain.node.api.views import shared_images
from facechain.node.index.block_index import IndexIncomplete
from facechain.node.keys.keystore import Keystore
from facechain.node.maintenance import prune
from support.chain import ADMIN, PRODUCER, STRANGER, SUBMITTER
from support.cluster_charts import skip_cluster_files
from support.commands import failure, output, report
from support.portrait_batches import checkpoint, put
from support.statements import revoke, rotation
from support.submitting import submit

DOCS = Path(__file__).parents[3] / "docs"
AS_AUTHOR = ("--key", "sam", "--wait", "1")
RETRACT, ERASE = ("retract", "--reason", "outdated"), ("erase",)


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch, image_node):
    monkeypatch.chdir(tmp_path)


def faces(*numbers):
    """Write a folder of images. Numbers with the same tens have the same size, and so form one part."""
    folder = Path("faces-" + "-".join(map(str, numbers)))
    folder.mkdir(exist_ok=True)
    for number in numbers:
        Image.new("RGB", (32 + number // 10, 32), (number, 8, 7)).save(folder / f"{number:02}.png")
    return folder


@pytest.fixture
def publish(capsys):
    def send(folder, title, replaces=None, *more):
        named = () if replaces is None else ("--replaces", replaces["link"])
        return output(capsys, *submit(folder, "--title", title, *named, *more))

    return send


def get(url):
    with urlopen(url) as answer:
        return answer.read()


def available_images(capsys):
    return [item["available_images"] for item in output(capsys, "list")["data_sets"]]


def later(node, receipt):
    versions = json.loads(get(f"{node.url}/v1/batches/{receipt['batch']}/versions"))
    return [item["title"] for item in versions["later"]]


@pytest.mark.parametrize("numbers", [(1, 2), (1, 2, 10)], ids=["one-part", "two-parts"])
def test_identical_images_get_a_link_for_each_version(publish, image_node, capsys, data_dir, numbers):
    folder = faces(*numbers)
    first = publish(folder, "One")
    second = publish(folder, "Two", first)
    third = publish(folder, "Three", second)
    checkpoint(image_node)
    for number, receipt in enumerate((first, second, third), 1):
        assert (receipt["batch"] in receipt["link"], receipt["warnings"]) == (True, [])
        fetched = output(capsys, "fetch", receipt["batch"][:12])
        assert (fetched["title"], fetched["images"]) == (receipt["title"], len(numbers))
        saved = Path(fetched["path"], "croissant.json").read_bytes()
        described = json.loads(saved)
        assert (described["url"], described["version"]) == (receipt["link"], f"{number}.0.0")
        assert receipt["link"] in described["citeAs"]
        with zipfile.ZipFile(
            io.BytesIO(get(f"{image_node.url}/v1/batches/{receipt['batch']}/dataset.zip"))
        ) as zipped:
            assert zipped.read("croissant.json") == saved
    listed = output(capsys, "list")["data_sets"]
    assert [(item["link"], item["replaced_by"]) for item in listed] == [
        (third["link"], None),
        (second["link"], third["batch"]),
        (first["link"], third["batch"]),
    ]
    for _ in ("with the outbox", "without it"):
        assert publish(folder, "Two", first)["batches"] == second["batches"]
        assert publish(folder, "One")["link"] == first["link"]
        shutil.rmtree(data_dir / "outbox")


def test_stranger_with_the_link_verifies_a_version_of_several_parts(publish, image_node, capsys, monkeypatch):
    second = publish(faces(1, 10), "Two", publish(faces(1, 10), "One"))
    checkpoint(image_node)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", "stranger")
    output(capsys, "fetch", second["link"])
    for command in ("verify", "audit"):
        assert run([command, "two"]) == 0
        assert "Caution" not in report(capsys)


def test_old_link_names_the_newer_version_with_unchanged_exit_codes(publish, image_node, capsys):
    first = publish(faces(1, 2), "One")
    second = publish(faces(2, 3), "<b>Two", first)
    stage = json.loads(get(f"{image_node.url}/v1/statements/{second['stages'][-1]['id']}"))["payload"]
    assert (stage["details"]["replaces"], stage["inputs"]) == (first["batch"], [])
    for command in (["fetch", first["link"]], ["audit", first["link"]], ["audit", "one", "--verbose"]):
        assert run(command) == 0
        assert second["link"] in capsys.readouterr().out
    assert run(["list"]) == 0
    assert f'REPLACED by {second["batch"][:12]}: "One"' in report(capsys)
    top = get(first["link"]).decode().partition('id="images"')[0]
    assert (second["batch"] in top, "&lt;b&gt;Two" in top) == (True, True)
    assert first["batch"] in get(second["link"]).decode()
    output(capsys, *RETRACT, first["link"], *AS_AUTHOR, "--force")
    code, said = failure(capsys, "fetch", first["link"])
    assert (code, second["link"] in said) == (7, True)


def test_batch_that_shares_a_whole_part_with_another_is_complete(publish, capsys):
    publish(faces(1, 10), "One")
    assert output(capsys, "fetch", publish(faces(1, 11), "Two")["link"])["images"] == 2


def test_claim_counts_from_a_successor_until_it_is_disputed_and_never_from_another_key(
    publish, image_node, data_dir
):
    Keystore(data_dir / "keys").add("other", PRODUCER, None)
    first = publish(faces(1), "One")
    (warning,) = publish(faces(2), "Foreign", first, "--key", "other")["warnings"]
    assert ("another key" in warning, later(image_node, first)) == (True, [])
    rotated = rotation(SUBMITTER, STRANGER, image_node.genesis.network_id)
    image_node._call(image_node.node.submit([image_node.node.sign(SUBMITTER, rotated, sequence=2)]))
    second = publish(faces(3), "Two", first, "--key", "stranger", "--wait", "1")
    assert (second["warnings"], later(image_node, first)) == ([], ["Two"])
    put(image_node, revoke(Role.SUBMITTER, STRANGER, suspect_since=second["parts"][0]["height"]), key=ADMIN)
    assert later(image_node, first) == []


def test_old_link_does_not_lead_to_a_version_after_a_thiefs_rotation(publish, image_node):
    first = publish(faces(1), "One")
    stolen_at = len(image_node.node.chain.tree.active)
    rotated = rotation(SUBMITTER, STRANGER, image_node.genesis.network_id)
    image_node._call(image_node.node.submit([image_node.node.sign(SUBMITTER, rotated, sequence=2)]))
    publish(faces(3), "Thief", first, "--key", "stranger", "--wait", "1")
    assert later(image_node, first) == ["Thief"]
    put(image_node, revoke(Role.SUBMITTER, SUBMITTER, suspect_since=stolen_at), key=ADMIN)
    assert later(image_node, first) == []


def test_withdrawn_version_does_not_count_but_leads_on(publish, image_node, capsys):
    folder = faces(1, 10)
    first = publish(folder, "One")
    second = publish(folder, "Two", first)
    publish(folder, "Three", second)
    # The first version decides for these images, so nothing is lost and nothing is refused.
    assert len(output(capsys, *RETRACT, second["batch"], *AS_AUTHOR)["statements"]) == 2
    assert later(image_node, first) == ["Three"]


@pytest.mark.parametrize("is_mined", [True, False])
@pytest.mark.parametrize("command", [RETRACT, ERASE])
def test_replaced_version_is_not_removed_without_force(publish, image_node, capsys, command, is_mined):
    first = publish(faces(1, 2, 10), "One")
    image_node.node.blocks_after_submit = int(is_mined)
    second = publish(faces(1, 2, 10), "Two", first)
    image_node.node.blocks_after_submit, loss = 1, f'{second["batch"]} ("Two") would lose 3 images'
    code, said = failure(capsys, *command, first["link"], *AS_AUTHOR)
    assert (code, loss in said, "--force" in said) == (5, True, True)
    assert run([*command, first["link"], *AS_AUTHOR, "--force"]) == 0
    assert capsys.readouterr().err.count(loss) == 1
    assert available_images(capsys) == [0, 0]
    assert b"dataset.zip" not in get(second["link"])


@pytest.mark.parametrize("command", [RETRACT, ERASE])
def test_shared_image_needs_a_yes(publish, capsys, command):
    publish(faces(2, 3), "Two", publish(faces(1, 2), "One"))
    assert run([*command, "faces-1-2/02.png", *AS_AUTHOR]) == 5
    capsys.readouterr()
    assert run([*command, "faces-1-2/02.png", *AS_AUTHOR, "--yes"]) == 0
    assert capsys.readouterr().err.count('"Two") would lose 1') == 1


@pytest.mark.parametrize("command", [RETRACT, ERASE])
def test_refusal_of_a_shared_batch_shows_how_to_remove_only_its_own_images(publish, capsys, command):
    link = publish(faces(1, 2, 10, 11), "One")["link"]
    publish(faces(2, 3, 11), "Other")
    code, error = failure(capsys, *command, link, *AS_AUTHOR, "--yes")
    assert code == 5
    assert run(shlex.split(re.search("`facechain (.*?)`", error)[1])) == 0
    capsys.readouterr()
    assert available_images(capsys) == [3, 2]


def test_python_client_erases_only_the_new_images_of_a_version(image_node):
    with NodeClient(image_node.url) as client:
        first = client.submit(faces(1, 2), key=SUBMITTER)
        second = client.submit(faces(1, 2, 3), key=SUBMITTER, replaces=first.link)
        with pytest.raises(RefusedError, match="keep_shared=True"):
            client.erase(second.batch, key=SUBMITTER, yes=True)
        assert client.erase(second.batch, key=SUBMITTER, keep_shared=True, wait=1).files == 1
        assert client.fetch(first.batch).is_complete


def steps(page, start, end):
    """Return the arguments of the commands in a section of the manual."""
    section = (DOCS / page).read_text("utf-8").partition(start)[2].partition(end)[0]
    return [shlex.split(line) for line in re.findall("^ +facechain (.*)$", section, re.MULTILINE)]


def test_manual_removes_a_whole_set(publish, capsys):
    first = publish(faces(1, 2), "One")
    for version in (publish(faces(2, 3), "Two", first), first):
        for step in steps("removal.md", "#### The whole set must go", "\n#"):
            output(capsys, *({"LINK": version["link"], "publisher": "sam"}.get(word, word) for word in step))
    listed = output(capsys, "list")["data_sets"]
    assert [(item["title"], item["available_images"]) for item in listed] == [(None, 0)] * 2


def test_manual_erases_a_thiefs_images_and_spares_the_owners(publish, image_node, capsys, data_dir):
    Keystore(data_dir / "keys").add("alice", ADMIN, None)
    publish(faces(1, 2), "Owner")
    thief = publish(faces(2, 3), "Thief")
    put(image_node, revoke(Role.SUBMITTER, SUBMITTER, suspect_since=thief["parts"][0]["height"]), key=ADMIN)
    commands = steps("create-network.md", "4. Erase the thief's files", "5. Undo")
    codes = [run([thief["batch"] if word == "BATCH" else word for word in step]) for step in commands]
    assert codes == [5, 0, 0]
    capsys.readouterr()
    assert output(capsys, "audit", "faces-1-2/02.png")["result"] == "verified"
    assert available_images(capsys) == [0, 2]


@pytest.mark.parametrize("blocks", [0, 1])
@pytest.mark.parametrize("command, state", [(RETRACT, "withdrawn"), (ERASE, "erased")])
def test_submit_counts_the_images_that_are_gone(publish, image_node, capsys, *, command, state, blocks):
    output(capsys, *command, publish(faces(1, 2), "One")["link"], *AS_AUTHOR)
    image_node.node.blocks_after_submit = blocks
    receipt = publish(faces(1, 2, 3), "Some", None, "--yes")
    assert (receipt[state], "failed" in receipt["objects"]) == (2, False)
    assert run(submit(faces(2), "--yes", "--wait", str(blocks))) == 0
    said = report(capsys)
    assert ("PUBLISHED" in said, f"already {state}" in said, "nobody can fetch" in said) == (
        False,
        True,
        True,
    )


def test_submit_counts_a_withdrawal_that_is_mined_while_it_waits(publish, image_node, capsys, monkeypatch):
    first = publish(faces(1, 2), "One")

    async def mine(_seconds):
        image_node.seal(1)

    image_node.node.blocks_after_submit = 0
    output(capsys, *RETRACT, first["link"], "--key", "sam")
    monkeypatch.setattr("facechain.client.submitting.delivering.delivery.pause", mine)
    assert publish(faces(2), "Two", None, "--wait", "1")["withdrawn"] == 1


def test_losses_are_computed_again_only_after_a_change(publish, image_node, monkeypatch):
    opened, open_batch = [], shared_images.open_batch
    monkeypatch.setattr(
        shared_images, "open_batch", lambda *given: opened.append(given[1]) or open_batch(*given)
    )
    url = f"{image_node.url}/v1/batches/{publish(faces(1, 2), 'One')['batch']}/losses"
    assert ([json.loads(get(url))["batches"] for _ in range(2)], len(opened)) == ([[], []], 1)
    image_node.node.blocks_after_submit = 0
    publish(faces(2), "Two")
    assert [loss["title"] for loss in json.loads(get(url))["batches"]] == ["Two"]


def test_wrong_predecessor_is_refused_before_anything_is_signed(publish, image_node, capsys):
    first, network = publish(faces(1), "One"), image_node.genesis.network_id.hex()
    for wrong, cause in (
        (first["link"].replace(network, "0" * 64), "is for network"),
        ("0" * 64, "has no batch"),
        (first["stages"][0]["id"], "has no batch"),
    ):
        code, said = failure(capsys, *submit(faces(2), "--replaces", wrong))
        assert (code, cause in said) == (3, True)
    assert output(capsys, "list")["total"] == 1


def test_version_waits_in_the_outbox_while_the_node_is_down(publish, image_node, capsys, silent):
    first = publish(faces(1, 10), "One")
    failure(capsys, *submit(faces(1, 10), "--title", "Two", "--replaces", first["link"], "--api", silent))
    resumed = output(capsys, "submit", "--resume")["receipts"][-1]
    assert later(image_node, first) == ["Two"]
    assert publish(faces(1, 10), "Two", first)["link"] == resumed["link"]


@pytest.mark.parametrize("command", [RETRACT, ERASE])
@pytest.mark.parametrize("way, left", [("--keep-shared", [3, 2]), ("--force", [1, 0])])
def test_version_in_the_outbox_guards_its_images(publish, capsys, silent, *, command, way, left):
    link = publish(faces(1, 2, 10, 11), "One")["link"]
    failure(capsys, *submit(faces(2, 3, 11), "--title", "Two", "--replaces", link, "--api", silent))
    code, error = failure(capsys, *command, link, *AS_AUTHOR, "--yes")
    assert code == 5
    assert '("Two"), which waits in the outbox, would lose 2 images' in error
    output(capsys, *command, link, *AS_AUTHOR, way)
    run(["submit", "--resume", "--wait", "1"])
    capsys.readouterr()
    assert available_images(capsys) == left


@pytest.mark.parametrize("command", [RETRACT, ERASE])
def test_folder_in_the_outbox_guards_the_files_that_it_attaches(publish, capsys, silent, command):
    link = publish(faces(1, 2), "One")["link"]
    failure(capsys, *submit(faces(2, 3), "--publish-folder", "--attach", "02.png", "--api", silent))
    assert "would lose 1 image" in failure(capsys, *command, link, *AS_AUTHOR)[1]
    output(capsys, *command, link, *AS_AUTHOR, "--keep-shared")
    assert available_images(capsys) == [1]


@pytest.mark.parametrize("command", [RETRACT, ERASE])
def test_waiting_batches_that_lose_nothing_hold_no_removal_up(publish, capsys, silent, data_dir, command):
    Keystore(data_dir / "keys").add("other", PRODUCER, None)
    link = publish(faces(1, 2), "One")["link"]
    failure(capsys, *submit(faces(3), "--replaces", link, "--api", silent))
    failure(capsys, "submit", "--batch", str(faces(2, 4)), "--key", "other", "--api", silent)
    failure(capsys, *submit(faces(1, 5), "--api", silent))
    (name,) = re.findall(r"batch (\w+), which waits", failure(capsys, *command, link, *AS_AUTHOR)[1])
    assert run(["outbox", "drop", name]) == 0
    assert run([*command, link, *AS_AUTHOR]) == 0


def test_withdrawal_that_does_not_decide_takes_nothing_from_a_waiting_version(publish, capsys, silent):
    second = publish(faces(1, 2), "Two", publish(faces(1), "One"))
    failure(capsys, *submit(faces(1, 3), "--replaces", second["link"], "--api", silent))
    assert run([*RETRACT, second["link"], *AS_AUTHOR]) == 0


def test_pruned_batch_is_guarded_by_its_waiting_version(publish, image_node, capsys, silent, monkeypatch):
    monkeypatch.setattr(chain_snapshot.BatchCache, "keep", lambda *_: None)  # a real node stops to prune
    first = publish(faces(1, 2), "One")
    failure(capsys, *submit(faces(2, 3), "--replaces", first["link"], "--api", silent))
    image_node.seal(3)
    prune.prune_store(image_node.node.chain.store, 1)
    assert "has pruned this batch" in failure(capsys, *ERASE, first["batch"], *AS_AUTHOR)[1]


def test_produced_folder_remembers_its_predecessor(publish, image_node, capsys, monkeypatch):
    skip_cluster_files(monkeypatch)
    first = publish(faces(1), "One")
    making = ("produce", "--count", "2", "--cluster-by", "pixels", "--key", "sam", "--title", "Two")
    assert failure(capsys, *making, "--replaces", first["link"], "--batches", "2")[0] == 3
    link = output(capsys, *making, "--replaces", first["link"])["link"]
    assert output(capsys, *submit(Path("two")))["link"] == link
    assert (later(image_node, first), run(["audit", "two"])) == (["Two"], 0)


def test_python_client_replaces_and_guards_also_a_pruned_batch(image_node):
    with NodeClient(image_node.url) as client:
        first = client.submit(faces(1, 2), key=SUBMITTER)
        assert client.dry_run(faces(2), replaces=first.link).replaces == first.batch.hex()
        second = client.submit(faces(2), key=SUBMITTER, replaces=first.link)
        assert client.fetch(first.batch).newer_version.link == second.link
        with pytest.raises(RefusedError, match="would lose 1 image"):
            client.erase(first.batch, key=SUBMITTER)
        image_node.seal(3)
        prune.prune_store(image_node.node.chain.store, 1)
        third = client.submit(faces(3), key=SUBMITTER, replaces=second.batch)
        assert [(item.version, item.replaced_by) for item in client.data_sets().data_sets] == [
            (3, None),
            (2, third.batch),
            (None, third.batch),
        ]
        assert client.retract(first.batch, key=SUBMITTER, reason="", force=True, wait=1).confirmations


def test_another_table_or_name_gives_another_link(publish, capsys):
    folder, links = faces(1, 10), {}
    plain = publish(folder, "One")["link"]
    for name, text in (("a.csv", "1"), ("a.csv", "2"), ("b.csv", "2")):
        (folder / name).write_text(text)
        links[name, text] = publish(folder, "One", None, "--publish-folder")["link"]
        assert publish(folder, "One", None, "--publish-folder")["link"] == links[name, text]
        (folder / name).unlink()
    for (name, text), link in links.items():
        assert Path(output(capsys, "fetch", link)["path"], name).read_text() == text
    assert Path(output(capsys, "fetch", plain)["path"], "images").is_dir()


def test_page_shows_the_readme_and_the_paths_as_text_until_they_are_erased(publish, capsys):
    folder = faces(1, 10)
    (folder / "README.md").write_text("<b>Our</b> faces")
    link = publish(folder, "One", None, "--publish-folder")["link"]
    texts = ["01.png", "10.png", "<p>Our faces", "README.md"]
    assert [text for text in texts if text in get(link).decode()] == texts
    for target, left in ((str(folder / "01.png"), texts[1:]), (link, [])):
        output(capsys, *ERASE, target, *AS_AUTHOR)
        assert [text for text in texts if text in get(link).decode()] == left


def test_version_whose_parts_are_not_all_mined_is_not_withdrawn_in_part(
    publish, image_node, capsys, monkeypatch
):
    first, accept = publish(faces(1), "One"), image_node.node.submit

    async def mine_all_but_the_second_part(statements):
        header = statements[0].header.batch
        image_node.node.blocks_after_submit = int(header is None or header.part_index == 0)
        return await accept(statements)

    monkeypatch.setattr(image_node.node, "submit", mine_all_but_the_second_part)
    link = publish(faces(2, 10), "Two", first)["link"]
    for command in (RETRACT, ERASE):
        assert "not all parts" in failure(capsys, *command, link, *AS_AUTHOR)[1]


@pytest.mark.parametrize("consent", ["--yes", "--force"])
def test_erasure_needs_a_yes_while_the_node_cannot_name_other_batches(publish, capsys, monkeypatch, consent):
    def indexing(*_, **__):
        raise IndexIncomplete

    publish(faces(1, 10), "One")
    monkeypatch.setattr(chain_snapshot, "INDEX_WAIT_SECONDS", 0)
    monkeypatch.setattr(chain_snapshot.Catalogue, "members", indexing)
    command = (*ERASE, "faces-1-10/01.png", *AS_AUTHOR)
    assert run(command) == 5
    assert "--yes" in capsys.readouterr().err
    assert "cannot tell whether" in output(capsys, *command, consent)["warnings"][0]


def test_version_whose_images_are_all_withdrawn_needs_a_yes(publish, capsys):
    first = publish(faces(1, 2), "One")
    output(capsys, *RETRACT, first["link"], *AS_AUTHOR)
    assert run([*submit(faces(1, 2), "--title", "Two", "--replaces", first["link"])]) == 5
    assert "every image of this version is withdrawn" in capsys.readouterr().err
    assert publish(faces(1, 3), "Two", first)["withdrawn"] == 1
