"""The commands whose power is cut, each with what must be true once it has succeeded."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.client.batch.batch_reader import read_batch
from facechain.media.dataset.seed_store import SeedStore
from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import read_genesis
from fault.power_site import FEW, INIT, LABELLED, MANY, ON_NODE, PRODUCE, SECONDS, START, Site
from support.deadline import wait_until
from support.folder_trees import read_tree
from support.live_folders import paths_in

GENERATOR: Final = "--generator small.onnx --micro-batch 4"
NEW_SERVER: Final = "--data-dir ../node/new"
UNSTARTED: Final = "--data-dir ../node/unstarted"
ROUNDS: Final = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenario:
    line: str
    check: Callable[[Site], object] = lambda _: None
    has_node: bool = True
    registers: tuple[tuple[int, int, bool], ...] = ()
    """The new batches, as `Site.batches` describes them."""
    erases: bool = False
    on_fuse: bool = False
    """Whether the command writes to `../share`, which needs bindfs."""
    refusal: str | None = None
    """What the repeated command may say if the cut came after all its work. `check` must then pass all the same."""


def check_network(site: Site) -> None:
    genesis, keys = read_genesis(site.root / "node/new/genesis.json"), Keystore(site.root / "node/new/keys")
    assert genesis.administrators == (keys.info("admin").public,), "the administrator's key is another one"
    assert genesis.grants[0].subject == keys.info("publisher").public, "the publisher's key is another one"
    assert "witness_key" in (site.root / "node/new/config.toml").read_text(), "the settings are incomplete"
    site.start_node(NEW_SERVER)


def check_first_start(site: Site) -> None:
    site.kill_all()
    site.run(f"db verify {UNSTARTED}")
    site.start_node(UNSTARTED)


def check_produced(site: Site, name: str = "out") -> None:
    """Check that the folder is whole, that the store has exactly the images of the folders, and that the seed is kept."""
    batch, stored = read_batch(site.work / name), site.files("images")
    assert all(path.stat().st_size for path in (site.work / name).rglob("*")), "the folder has an empty file"
    assert all(Path(file).name == digest.hex() for file, digest in stored.items()), (
        "the store has a damaged file"
    )
    in_folders = site.files(f"work/{name}/images", "work/earlier/images")
    assert set(stored.values()) == set(in_folders.values()), "the store and the folders have different images"
    if not batch.public and batch.seed_commitment:
        seeds = SeedStore(folder=site.root / "author/data/seeds")
        assert (seed := seeds.private_seed(batch.seed_commitment)), "the seed is lost"
        assert seeds.uses(seed), "the use of the seed is not noted"


def check_rounds(site: Site) -> None:
    last = f"batch-{ROUNDS:06d}"
    left = [path.name for path in (site.work / "out").iterdir() if path.is_dir()]
    assert left == [last], f"the folders are {left}"
    check_produced(site, f"out/{last}")


def check_generated(site: Site) -> None:
    assert len(read_batch(site.work / "out").names) == MANY, "images are missing"


def check_fetched(site: Site) -> None:
    (folder,) = site.work.glob("first-*")
    fetched, produced = site.files(f"work/{folder.name}/images"), site.files("work/earlier/images")
    assert sorted(fetched.values()) == sorted(produced.values()), "the fetched images are not the author's"
    site.run(f"verify {folder.name}")


def check_tree(site: Site, copy: str, original: str) -> None:
    assert read_tree(site.work / copy) == read_tree(site.work / original), "the tree is not the author's"
    site.run(f"verify {copy}")


def check_published(site: Site) -> None:
    (batch,) = site.batches().keys() - site.earlier_batches.keys()
    site.run(f"fetch {batch} --out out")
    check_tree(site, "out", "tree")


def check_erased(site: Site) -> None:
    erased = {digest.hex() for digest in site.files("work/earlier/images").values()}
    wait_until(
        lambda: erased.isdisjoint(path.name for path in paths_in(site.root, "node/data/objects/*/*")),
        seconds=SECONDS,
        what="the node deletes the erased files",
    )


def check_mirror(site: Site) -> None:
    """Check the disk of a mirror that has called all sets whole. After a cut, it has not run again."""
    mirrored, uploaded = (
        {
            name.partition("/objects/")[2]: digest
            for name, digest in site.files(f"node/{node}/objects").items()
        }
        for node in ("mirror", "data")
    )
    assert uploaded.items() <= mirrored.items(), f"the mirror lacks {uploaded.items() - mirrored.items()}"


def check_backup(site: Site) -> None:
    site.run("db verify --data-dir out/today")
    for name in ("keys", "objects"):
        copies, originals = site.files(f"work/out/today/{name}"), site.files(f"node/data/{name}")
        assert set(copies.values()) == set(originals.values()), f"the backup lacks a part of {name}"


def check_restored(site: Site, name: str = "data") -> None:
    restored = site.files(f"node/{name}")
    for file, digest in site.files("work/backup/keys", "work/backup/objects").items():
        assert restored.get(file.replace("work/backup", f"node/{name}")) == digest, f"{file} is not restored"
    settings = (site.root / f"node/{name}/config.toml").read_text()
    assert f"node/{name}/api-token" in settings, "the settings name the old data directory"
    site.run(f"db verify --data-dir ../node/{name}")
    site.start_node(f"--data-dir ../node/{name}")
    assert (found := site.batches()) == {site.first_batch: (MANY, MANY, True)}, f"the node has {found}"


def check_chain(site: Site) -> None:
    site.run(f"db verify {ON_NODE}")
    site.start_node()
    assert (found := site.batches()) == site.earlier_batches, f"the node has {found}"


def producing(options: str, *registers: tuple[int, int, bool]) -> Scenario:
    return Scenario(
        line=f"{PRODUCE} --out out {options}",
        check=check_rounds if len(registers) > 1 else check_produced,
        has_node=bool(registers),
        registers=registers,
    )


SCENARIOS: Final = {
    "init": Scenario(
        line=f"{INIT} {NEW_SERVER}",
        check=check_network,
        has_node=False,
        refusal="genesis.json already exists",
    ),
    "first-start": Scenario(line=f"{START} {UNSTARTED}", check=check_first_start, has_node=False),
    "submit": Scenario(line="submit --batch many --wait final", registers=((MANY, MANY, False),)),
    "submit-few": Scenario(line="submit --batch few --wait final", registers=((FEW, FEW, False),)),
    "produce": producing(f"{GENERATOR} --count {MANY} --title People --wait final", (MANY, MANY, False)),
    "produce-private": producing(f"{GENERATOR} --count {FEW} --private --wait 1", (FEW, 0, False)),
    "produce-encrypted": producing(f"{GENERATOR} --count {FEW} --encrypt --wait 1", (FEW, FEW, False)),
    "produce-labels": producing(f"{LABELLED} people --publish-labels --wait 1", (2 * FEW, 2 * FEW, True)),
    "produce-keep": producing(
        f"{GENERATOR} --count {FEW} --batches {ROUNDS} --keep 1", *[(FEW, FEW, False)] * ROUNDS
    ),
    "produce-offline": producing(f"{GENERATOR} --count {FEW} --private --no-submit"),
    "generate": Scenario(
        line=f"generate {GENERATOR} --count {MANY} --seed 7 --out out", check=check_generated, has_node=False
    ),
    "fetch": Scenario(line="fetch {link}", check=check_fetched),
    "submit-folder": Scenario(
        line="submit --batch tree --publish-folder --wait final",
        check=check_published,
        registers=((FEW, FEW, False),),
    ),
    "fetch-folder": Scenario(
        line="fetch {folder_link} --out out", check=lambda site: check_tree(site, "out", "published")
    ),
    "adopt-folder": Scenario(
        line="fetch {folder_link} --out published", check=lambda site: site.run("verify published")
    ),
    "mirror": Scenario(
        line=f"{START} --api 127.0.0.1:7442 --mirror --peers {{peer}} --genesis ../node/data/genesis.json "
        "--data-dir ../node/mirror",
        check=check_mirror,
    ),
    "erase": Scenario(line="erase {link} --key publisher --wait 1", check=check_erased, erases=True),
    "backup": Scenario(
        line=f"db backup --with-keys --out out/today {ON_NODE}",
        check=check_backup,
        refusal="a finished backup",
    ),
    "backup-fuse": Scenario(
        line=f"db backup --with-keys --out ../share/out/today {ON_NODE}",
        check=check_backup,
        refusal="a finished backup",
        on_fuse=True,
    ),
    "fetch-fuse": Scenario(
        line="fetch {folder_link} --out ../share/out",
        check=lambda site: check_tree(site, "out", "published"),
        on_fuse=True,
    ),
    "restore": Scenario(
        line=f"db restore backup {NEW_SERVER}", check=lambda site: check_restored(site, "new"), has_node=False
    ),
    "restore-replace": Scenario(
        line=f"db restore backup --replace --abandon-final-blocks {ON_NODE}",
        check=check_restored,
        has_node=False,
    ),
    "reindex": Scenario(line=f"db reindex {ON_NODE}", check=check_chain, has_node=False),
}
