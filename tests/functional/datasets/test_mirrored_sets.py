"""Every kind of set comes back from a mirror's mirror, after the lab and the first mirror are gone."""

import json
import random
import re
import shutil
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from facechain.node.wire.limits import MAX_FILE_BYTES
from support.cluster_charts import skip_cluster_files
from support.commands import output
from support.deadline import wait_until
from support.folder_trees import image, read_tree, write_tree
from support.live_folders import contents_in
from support.node_processes import WarmNodeProcess
from support.onnx_generators import write_generator
from support.pictures import noise_picture

FOLDER = {
    "ann/1.jpg": image(1, kind="JPEG"),
    "bob/1.png": image(2, side=40),
    "masks/1.png": image(3),
    "LICENSE": b"CC0\n",
    "empty": b"",
    "weights.bin": random.Random(1).randbytes(MAX_FILE_BYTES + 1),
}
INIT = (
    "network init --name Lab --single-server --no-passphrase --param pow-limit-bits=0x2000ffff --data-dir lab"
)


def uploads(node):
    root = node.data_dir / "objects"
    files = {path.relative_to(root): data for path, data in contents_in(root, "**/*").items()}
    return {path: data for path, data in files.items() if "fetched" not in path.parts}


def wait_until_whole(node, count):
    def is_whole():
        with urllib.request.urlopen(f"{node.api}/v1/status") as answer:
            return (json.load(answer)["data_sets"] or {}).get("whole") == count

    wait_until(is_whole, seconds=120, what=f"{count} whole sets on {node.data_dir.name}")


def publish_every_kind(capsys, lab):
    """Return the links of the public sets by name. An encrypted batch is published too."""

    def link(*arguments):
        result = output(capsys, *arguments, "--api", lab.api, "--data-dir", "lab", "--wait", "1")
        return result.get("link")

    write_generator(Path("own.onnx"))
    write_tree("large", {"1.png": noise_picture(1, side=1_200).data})
    folder = ("submit", "--batch", str(write_tree("folder", FOLDER)), "--publish-folder", "--attach", "masks")
    own = ("produce", "--generator", "own.onnx", "--count", "2")
    links = {"large": link("submit", "--batch", "large"), "folder": link(*folder)}
    write_tree("folder", {"LICENSE": b"CC BY 4.0\n"})
    links["version"] = link(*folder, "--replaces", links["folder"])
    links["model"] = link(*own, "--publish-model", "--expression", "--publish-labels", "--out", "made")
    links["portraits"] = link("produce", "--generator", "portraits", "--count", "2", "--out", "people")
    link(*own, "--encrypt", "--out", "secret", "--wait", "final")
    return links


def test_every_kind_of_set_outlives_the_lab(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("FACECHAIN_API", raising=False)
    skip_cluster_files(monkeypatch)
    output(capsys, *INIT.split())
    genesis = Path(shutil.copy("lab/genesis.json", tmp_path))

    def fetch_all(links, out, mirrors=""):
        for name, link in links.items():
            where = ("--out", f"{out}/{name}", "--data-dir", f"{out}-reader")
            output(capsys, "fetch", link + mirrors, *where, *(["--include-model"] if name == "model" else []))
        # Cards name the node that answered, and the proof file depends on the newest checkpoint.
        files = {name: data for name, data in read_tree(out).items() if not name.endswith(".fcproof")}
        return {name: re.sub(rb"127\.0\.0\.1:\d+", b"NODE", data) for name, data in files.items()}

    def mirror_of(source, name):
        write_tree(name, {"config.toml": b"max_outbound = 0\n"})
        return nodes.enter_context(
            WarmNodeProcess(tmp_path / name, genesis, "--peers", source.peer, "--mirror")
        )

    with ExitStack() as nodes:
        lab = nodes.enter_context(WarmNodeProcess(tmp_path / "lab", genesis))
        first = mirror_of(lab, "first")
        links = publish_every_kind(capsys, lab)
        published, stored, final = fetch_all(links, "before"), uploads(lab), lab.status().height
        wait_until(lambda: uploads(first) == stored, seconds=120, what="all files on the first mirror")
        first.wait_for(lambda status: status.height >= final, seconds=60, what="the lab's blocks")
        lab.end()
        shutil.rmtree(lab.data_dir)
        second = mirror_of(first, "second")
        wait_until_whole(second, len(links) + 1)
        first.end()
        assert uploads(second) == stored
        assert fetch_all(links, "after", f"#mirrors={second.api}") == published
    assert {name: published[f"folder/{name}"] for name in FOLDER} == FOLDER
    assert {"model/generator.onnx", "model/published-labels.json"} <= published.keys()
