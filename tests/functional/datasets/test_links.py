"""A stranger fetches and audits a batch by its link, which is trusted for that batch alone."""

import asyncio
import html
import json
import re
import shlex
import shutil
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path
from urllib.parse import quote
from urllib.request import urlopen

import pytest

from facechain.cli.main import run
from facechain.cli.output_formatting.submission import receipt_lines
from facechain.client import AsyncNodeClient, NodeClient, UnreachableError, UsageError, read_link
from facechain.client.base.links import batch_link
from facechain.client.base.responses import AnswerError
from facechain.consensus.audit.batch_evidence import BatchEvidence
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.api_thread import ApiThread
from support.chain import SUBMITTER, make_genesis
from support.commands import failure, output, report
from support.relay import dropping, relay
from support.submitting import PAST_MS, images

ONLY_THE_LINK = "taken from the link"


@pytest.fixture(autouse=True)
def _stranger(tmp_path, monkeypatch, silent):
    """An empty data directory, and no node of the user's own."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "stranger"))
    monkeypatch.setenv("FACECHAIN_API", silent)


@contextmanager
def network(number=0, *, params=None, **config):
    genesis = make_genesis(heartbeat_ms=0, time_ms=PAST_MS + number, **params or {})
    with ApiThread(genesis, objects=Path(f"objects-{number}").absolute(), **config) as thread:
        thread.node.blocks_after_submit = 1
        yield thread


@pytest.fixture
def host():
    with network() as thread:
        yield thread


def publish(host, title="Test people", *, start=0, count=3):
    name = f"{host.genesis.network_id.hex()}-{start}"
    with NodeClient(host.url, token=host.token, data_dir=Path(f"author-{name}")) as node:
        receipt = node.submit(images(Path(name), count, start=start), key=SUBMITTER, wait=1, title=title)
        return node.ask(lambda api: batch_link(api, receipt.batch))


def fetch(capsys, link, *options):
    return output(capsys, "fetch", str(link), *options)


def test_a_link_is_all_that_fetch_and_the_later_audit_need(host, capsys):
    link = publish(host)
    assert run(["fetch", str(link)]) == 0
    assert ONLY_THE_LINK in report(capsys)
    assert "# Test people" in Path("test-people/README.md").read_text()
    shutil.make_archive("packed", "zip", ".", "test-people")
    Path("test-people").rename("moved")
    for number, subject in enumerate(("moved", "packed.zip", str(link))):
        assert run(["audit", subject, "--verbose", "--proof", f"{number}.fcproof"]) == 0
        answer = report(capsys)
        assert all(text in answer for text in (ONLY_THE_LINK, "Test people", link.batch.hex()))
        assert run(["verify", "moved", f"{number}.fcproof", "--network", link.network.hex()]) == 0
    assert [run(["audit", link.batch.hex()[:digits]]) for digits in (12, 64)] == [0, 0]
    with NodeClient() as node:
        assert node.audit_batch(Path("moved")).network_from_link
        assert node.audit_batch(read_link(str(link))).exit_code == 0


def test_a_link_to_a_batch_in_several_parts_gives_all(capsys):
    with network(params={"max_statement_bytes": 4_096}) as host:
        assert fetch(capsys, publish(host, count=40))["images"] == 40
        assert run(["audit", "test-people"]) == 0


@pytest.mark.parametrize("earlier", ["private", "unpublished"])
def test_the_link_of_a_batch_that_was_kept_back_before_leads_to_the_public_one(
    capsys, earlier, data_dir, monkeypatch
):
    with network(params={"max_statement_bytes": 4_096}) as host:
        folder = images(Path("faces"), 66)
        with NodeClient(host.url, token=host.token, data_dir=Path("author")) as node:
            node.submit(folder, key=SUBMITTER, wait=1, **{earlier: True})
            link = node.submit(folder, key=SUBMITTER, wait=1, disclose=["withheld"]).link
        assert fetch(capsys, link, "--out", "public")["images"] == 66
        assert run(["audit", "public", link]) == 0
        assert report(capsys).count("a batch of 66 images") == 2
        monkeypatch.setenv("FACECHAIN_API", host.url)
        monkeypatch.setenv("FACECHAIN_API_TOKEN", host.token)
        (listed,) = output(capsys, "list")["data_sets"]
        withdrawn = output(capsys, "retract", listed["short_id"], "--key", "sam", "--reason", "wrong")
        assert len(withdrawn["statements"]) == len(listed["parts"]) > 1


def test_a_link_to_one_part_gives_the_whole_batch(capsys):
    with network(params={"max_statement_bytes": 4_096}) as host:
        link = publish(host, count=40)
        fetch(capsys, link)
        last = json.loads(Path("test-people/registration.json").read_text())["parts"][-1]
        assert fetch(capsys, replace(link, batch=bytes.fromhex(last)))["kept"] == 40


def test_a_network_that_the_user_trusts_is_not_called_the_links(host, capsys):
    link = publish(host)
    fetch(capsys, link)
    assert run(["audit", "test-people", "--trust-network", link.network.hex()]) == 0
    assert ONLY_THE_LINK not in report(capsys)
    assert not fetch(capsys, link, "--trust-network", link.network.hex())["network_from_link"]
    assert run(["audit", "test-people"]) == 0
    assert ONLY_THE_LINK not in report(capsys)


def test_the_links_network_is_trusted_for_no_other_batch(host, capsys, monkeypatch):
    link, other = publish(host), publish(host, "Other", start=3)
    fetch(capsys, link, "--out", "both/own")
    fetch(capsys, other, "--data-dir", "elsewhere")
    monkeypatch.setenv("FACECHAIN_API", host.url)
    image = next(Path("other/images").iterdir())
    assert run(["fetch", other.batch.hex()]) == 8
    for subject in ("other", other.batch.hex(), str(image)):
        assert run(["audit", subject]) == 8
        assert run(["audit", str(link), "both/own", subject]) == 8
    shutil.copy(image, "both")
    assert run(["audit", "both"]) == 8
    named = Path("other/registration.json")
    named.write_text(json.dumps(json.loads(named.read_text()) | {"batch": link.batch.hex()}))
    assert run(["audit", "other"]) == 8


def test_batches_of_two_networks_are_audited_together(host, capsys, monkeypatch):
    with network(1) as own:
        theirs, ours = publish(host), publish(own)
        Path("stranger").mkdir()
        write_document(Path("stranger/genesis.json"), GenesisDocument.of(own.genesis))
        monkeypatch.setenv("FACECHAIN_API", own.url)
        fetch(capsys, theirs, "--out", "both/1")
        fetch(capsys, ours, "--out", "both/2")
        batches = output(capsys, "audit", "both", "--out", "lines.csv")["batches"]
        assert [batch["network_from_link"] for batch in batches] == [True, False]


@pytest.mark.parametrize("command", ["fetch", "audit"])
def test_a_link_must_agree_with_the_trusted_network_and_with_its_node(host, capsys, command):
    link = publish(host)
    code, error = failure(capsys, command, str(link), "--trust-network", "ab" * 32)
    assert (code, "but you trust network abab" in error) == (5, True)
    code, error = failure(capsys, command, str(replace(link, network=bytes(32))))
    assert (code, f"is on network {link.network.hex()}" in error) == (2, True)
    assert "copy the full link" in failure(capsys, command, str(link)[:-1])[1]
    assert run([command, str(replace(link, network=None))]) == 8
    assert not Path("test-people").exists()


def test_a_trusted_network_overrules_the_remembered_one(host, capsys):
    fetch(capsys, publish(host))
    assert run(["audit", "test-people", "--api", host.url, "--trust-network", "ab" * 32]) == 2


def test_only_the_users_own_node_gets_the_token(capsys, monkeypatch):
    with network(read_token=True) as host:
        link = publish(host)
        monkeypatch.setenv("FACECHAIN_API_TOKEN", host.token)
        fetch(capsys, link, "--api", host.url)
        for arguments in (("fetch", str(link)), ("audit", str(link)), ("audit", "test-people")):
            assert "token-required" in failure(capsys, *arguments)[1]
        monkeypatch.setenv("FACECHAIN_API", host.url)
        assert run(["audit", "test-people"]) == 0


def test_another_node_stands_in_when_the_remembered_one_is_gone(host, capsys, monkeypatch):
    link = publish(host)

    async def fetch_at_a_second_address():
        async with relay(host.url, lambda _path, body: body) as url, AsyncNodeClient() as node:
            await node.fetch(replace(link, node=url.replace("//", "//user:secret@")))

    asyncio.run(fetch_at_a_second_address())
    (remembered,) = Path("stranger/fetched").iterdir()
    assert "secret" not in remembered.read_text()
    code, error = failure(capsys, "audit", "test-people")
    assert (code, "facechain verify test-people" in error) == (4, True)
    assert run(["audit", "test-people", "--api", host.url]) == 0
    monkeypatch.setenv("FACECHAIN_API", host.url)
    assert run(["audit", "test-people"]) == 0
    remembered.write_text("damaged")
    assert run(["audit", "test-people"]) == 8


def test_the_default_folder_is_new_or_that_of_the_same_batch(host, capsys):
    first, second = publish(host, "../Test/people"), publish(host, start=3)
    paths = [fetch(capsys, link)["path"] for link in (first, second, first, second)]
    assert paths == ["test-people", f"test-people-{second.batch.hex()[:12]}"] * 2
    Path("elsewhere").mkdir()
    Path("linked").symlink_to("elsewhere")
    assert fetch(capsys, publish(host, "Linked", start=6))["path"].startswith("linked-")


def test_the_start_of_an_id_names_a_batch(host, capsys):
    link = publish(host)
    batch, options = link.batch.hex(), ("--api", host.url, "--trust-network", link.network.hex())
    for command in ("audit", "fetch"):
        assert run([command, batch[:13].upper(), "--verbose", *options]) == 0
        answer = report(capsys)
        assert batch in answer
        assert SUBMITTER.public.hex() in answer
    assert "it has 11" in failure(capsys, "fetch", batch[:11], *options)[1]
    assert failure(capsys, "fetch", "0" * 12, *options)[0] == 1
    assert failure(capsys, "audit", "0" * 12, *options)[0] == 3


@pytest.mark.parametrize("ids, error", [(["a" * 64, "a" * 63 + "b"], UsageError), (["b" * 64], AnswerError)])
def test_a_node_cannot_complete_a_start_to_any_id(host, ids, error):
    def change(_path, body):
        return body.replace(b"[]", json.dumps(ids).encode())

    async def ask():
        async with relay(host.url, change) as url, AsyncNodeClient(url) as node:
            await node.fetch("a" * 12)

    with pytest.raises(error, match="start"):
        asyncio.run(ask())


def test_a_link_has_the_nodes_public_address():
    with network(public_url="https://node.example/faces") as host:
        assert str(publish(host)).startswith("https://node.example/faces/statement/")


def test_mirrors_are_in_the_receipt_the_page_and_the_citation_but_not_in_a_card(capsys, monkeypatch):
    with network(mirror_urls=("https://library.example", "https://partner.example/faces")) as host:
        monkeypatch.setenv("FACECHAIN_API", host.url)
        with NodeClient(host.url, token=host.token) as node:
            receipt = node.submit(images(Path("faces"), 2), key=SUBMITTER, wait=1, title="Test people")
        link = f"{receipt.link}#mirrors=https://library.example,https://partner.example/faces"
        assert "#" not in receipt.to_json()["link"]
        assert receipt.to_json()["link_with_mirrors"] == link
        assert receipt_lines(receipt)[-1].endswith(link)
        assert receipt_lines(receipt, verbose=True)[-1].endswith(f'"{link}"')
        assert run(["outbox", "receipt", link]) == 0
        assert link in capsys.readouterr().out
        with urlopen(receipt.link) as answer:
            page = html.unescape(re.sub("</?span[^>]*>", "", answer.read().decode()))
        assert f'facechain fetch "{link}"' in page
        cited = link.replace("#", "&")
        assert f"url = {{{cited}}},\n" in page
        elsewhere = cited.replace(host.url, "https://gone.example").replace("?", "\n?")
        for address in (cited, *(f"{host.url}/{box}?q={quote(elsewhere)}" for box in ("search", "datasets"))):
            with urlopen(address) as answer:
                assert b"Test people" in answer.read()
        foreign = re.sub(r"network=\w+", f"network={'0' * 64}", cited)
        with urlopen(f"{host.url}/datasets?q={quote(foreign)}") as answer:
            assert b"Test people" not in answer.read()
        assert f"howpublished = {{\\url{{{cited}}}}}\n" in page
        fetch(capsys, link)
        assert run(["audit", link]) == run(["verify", "test-people", "--trust-network", link]) == 0
    assert not [path for path in Path("test-people").glob("*.*") if b"library.example" in path.read_bytes()]


def test_a_title_or_an_address_in_the_wrong_place_leads_to_the_list(host, capsys, monkeypatch):
    batch = publish(host).batch.hex()[:12]
    run(["list", host.url])
    commands = [capsys.readouterr().err.splitlines()[0].partition("run: ")[2]]
    monkeypatch.setenv("FACECHAIN_API", host.url)
    network = ("--trust-network", host.genesis.network_id.hex())
    commands.append(failure(capsys, "fetch", "test-people", *network)[1].split("`")[1])
    for command in commands:
        assert run(shlex.split(command)[1:]) == 0
        assert capsys.readouterr().out.startswith(batch)


def test_the_python_client_follows_no_link_in_a_string(host):
    link = publish(host)
    with NodeClient() as node, pytest.raises(UsageError, match=r"not a batch id.*read_link"):
        node.fetch(str(link))


@pytest.mark.parametrize(
    "command", ["node start", "list", "submit --batch faces", "submit --batch faces --key sam"]
)
def test_a_missing_genesis_node_or_key_leads_to_the_test_network(capsys, command):
    images(Path("faces"))
    assert run(command.split()) != 0
    assert "facechain testnet up" in capsys.readouterr().err


def suggested(capsys, *arguments, code):
    """Run a command, and return the arguments of the `verify` that it suggests."""
    assert run(list(arguments)) == code
    text = capsys.readouterr().err
    assert "testnet" not in text
    return ["verify", *shlex.split(text.partition("`facechain verify")[2].partition("`")[0])]


def test_remembered_network_holds_for_the_proof_file_when_the_node_is_gone(capsys):
    with network() as host:
        link, other = publish(host), publish(host, "Other", start=3)
        fetch(capsys, link)
        fetch(capsys, other, "--data-dir", "elsewhere")
    shutil.make_archive("packed", "zip", ".", "test-people")
    for subject in ("test-people", "packed.zip", str(link)):
        assert run(suggested(capsys, "audit", subject, code=4)) == 0
        assert ONLY_THE_LINK in report(capsys)
    assert run(["verify", "other"]) == 8
    assert run(["verify", "other", "--trust-network", str(other)]) == 0
    assert run(["verify", "test-people", "--trust-network", "ab" * 32]) == 2
    capsys.readouterr()
    assert "cannot regenerate batch" in failure(capsys, "fetch", "--from", "test-people/batch.fcproof")[1]
    assert "--trust-network" in failure(capsys, "fetch", "--from", "other/batch.fcproof")[1]


def test_copies_of_fetched_images_get_the_command_with_their_proof(host, capsys, monkeypatch):
    fetch(capsys, publish(host))
    fetch(capsys, publish(host, "Other", start=3))
    Path("test-people").rename("moved")
    Path("split/images").mkdir(parents=True)
    copy = shutil.copy("moved/images/00000001.png", "split/images")
    for subject in ("split", copy):
        command = suggested(capsys, "audit", subject, code=4)
        assert (command[2], run(command)) == ("moved/batch.fcproof", 0)
    monkeypatch.setenv("FACECHAIN_API", host.url)
    assert run(suggested(capsys, "audit", "split", code=8)) == 0


def test_the_suggested_command_has_every_valid_proof_of_the_batch(host, capsys):
    fetch(capsys, link := publish(host))
    fetch(capsys, link, "--out", "second")
    proof = Path(shutil.copytree("second", "damaged"), "batch.fcproof")
    records = BatchEvidence.decode(proof.read_bytes()).parts[0].records.packed
    proof.write_bytes(proof.read_bytes().replace(records, records[:-1] + bytes([records[-1] ^ 1])))
    command = suggested(capsys, "audit", shutil.copy("second/images/00000001.png", "."), code=4)
    assert (sorted(command[2:]), run(command)) == (["second/batch.fcproof", "test-people/batch.fcproof"], 0)


def test_proof_file_among_loose_images_brings_the_remembered_network_for_its_batch_alone(host, capsys):
    fetch(capsys, publish(host))
    fetch(capsys, publish(host, "Other", start=3))
    shutil.copy("test-people/batch.fcproof", shutil.copytree("test-people/images", "loose"))
    assert run(["audit", "loose"]) == 0
    assert ONLY_THE_LINK in " ".join(capsys.readouterr())
    shutil.copy(min(Path("other/images").iterdir()), "loose/other.png")
    assert run(["audit", "loose"]) == 2


@pytest.mark.parametrize("command", ["audit", "verify"])
def test_json_says_when_the_network_is_known_only_from_a_link(host, capsys, command):
    link = publish(host, count=1)
    fetch(capsys, link)
    assert output(capsys, command, "test-people")["network_from_link"] is True
    assert output(capsys, command, "test-people", "--trust-network", str(link))["network_from_link"] is False


@pytest.mark.parametrize("drops,is_complete", [(2, True), (3, False)])
def test_fetch_repeats_a_dropped_request_a_few_times(host, monkeypatch, drops, is_complete):
    monkeypatch.setattr("facechain.client.base.node_requests.DROP_DELAYS_SECONDS", (0, 0))
    link = publish(host)

    async def fetch_through_a_bad_line():
        async with relay(host.url, dropping("/objects/download", drops)) as url, AsyncNodeClient() as node:
            return await node.fetch(replace(link, node=url))

    with nullcontext() if is_complete else pytest.raises(UnreachableError, match="again to continue"):
        assert asyncio.run(fetch_through_a_bad_line()).downloaded == 3
