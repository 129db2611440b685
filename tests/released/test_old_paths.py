"""Programs that import modules by the paths of a release get the modules that lie elsewhere now."""

import importlib
import pickle
import re
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from facechain.old_paths import DISSOLVED, FOLDERS, MOVED, PARTED, RENAMED, new_path
from released.records import RELEASES, read_record
from released.surface.losses import GROUPS
from released.surface.modules import compare_modules

ROOT = Path(__file__).parents[2]


def internal_paths(release: str) -> dict[str, dict[str, None]]:
    """Return the modules and names in a release's `paths.json` that were not removed, in the form of a surface."""
    record = read_record(release, "paths.json")
    removed = record["removed"]
    return {
        f"facechain.{path}": {name: None for name in names.split() if f"{path}.{name}" not in removed}
        for path, names in record["modules"].items()
        if path not in removed
    }


SURFACES = [read_record(release, "surface.json")["modules"] for release in RELEASES]
SURFACES.append(internal_paths("4f1e3ac"))
RECORDED = {path.removeprefix("facechain.") for modules in SURFACES for path in modules} - {"facechain"}


def lies_at(path: str) -> bool:
    file = ROOT / ".layout" / "facechain" / path.replace(".", "/")
    return file.with_suffix(".py").exists() or (file / "__init__.py").exists()


def test_every_recorded_path_leads_to_a_module() -> None:
    assert len(RECORDED) > 300
    assert [
        path for path in RECORDED if not lies_at(new_path(path) or path) and path not in {*PARTED, *DISSOLVED}
    ] == []


def test_internal_modules_and_names_of_4f1e3ac_keep_their_paths() -> None:
    losses = {group: [] for group in GROUPS}
    compare_modules(internal_paths("4f1e3ac"), losses)
    assert losses["modules"] + losses["names"] == [], (
        "Add a row to moves.py for what was moved or renamed. List what was deleted under `removed` in paths.json."
    )


def test_the_table_leads_to_modules_and_hides_none() -> None:
    parts = [part for parts in PARTED.values() for part in parts]
    assert [path for path in (*MOVED.values(), *FOLDERS.values(), *parts) if not lies_at(path)] == []
    assert [path for path in (*MOVED, *PARTED) if lies_at(path)] == ["node.client"]  # for type checkers


def test_names_of_a_module_that_became_a_folder_are_not_those_of_its_files() -> None:
    for path in FOLDERS:
        files = {file.stem for file in (ROOT / path.replace(".", "/")).glob("*.py")}
        assert all(files.isdisjoint(modules.get(f"facechain.{path}", ())) for modules in SURFACES), path


@pytest.mark.parametrize(
    "old, new",
    [
        ("node.chainstate", "node.chain.active_chain"),
        ("consensus.image", "media.pixels.pixel_hashing"),
        ("consensus.watermark.reading", "media.watermark.reading"),
        ("gan.marks.watermark", "media.watermark.embedding"),
        ("node.client", "client"),
        ("node.client.submitting.outbox.store", "client.submitting.outbox.store"),
        ("node.recovery", "cli.operate.recovery"),
        ("node.upload_registration", "cli.operate.upload_registration"),
        ("node.sized_cache", "node.base.sized_cache"),
        ("media.anonymization.detection.yunet", "media.faces.detection.yunet"),
        ("node.runs", "node.store.record_runs"),
        ("node.runs.table", "node.store.record_runs.update_and_lookup"),
        ("node.protocol.peer_book", "node.peers.rules.address_book"),
    ],
)
def test_an_old_path_gives_the_module_itself(old: str, new: str) -> None:
    module = importlib.import_module(f"facechain.{new}")
    assert importlib.import_module(f"facechain.{old}") is module
    parent, _, name = f"facechain.{old}".rpartition(".")
    assert getattr(importlib.import_module(parent), name) is module
    assert module.__name__ == module.__spec__.name == f"facechain.{new}"


def test_a_folder_has_the_names_of_the_module_that_it_was() -> None:
    from facechain.cli.testnet import testnet
    from facechain.cli.testnet.commands import testnet as present

    assert testnet is present
    assert not hasattr(importlib.import_module("facechain.cli.testnet"), "nothing")


def test_a_module_that_was_parted_has_the_names_of_its_parts() -> None:
    from facechain.cli.generate import generate
    from facechain.cli.producer import generate as old

    assert old is generate


def test_a_dissolved_package_still_gives_its_modules() -> None:
    from facechain.gan.marks import watermark
    from facechain.media.watermark import embedding

    assert watermark is embedding


def test_every_single_name_leads_somewhere() -> None:
    for path, names in RENAMED.items():
        assert lies_at(path) or path in PARTED, path
        module = importlib.import_module(f"facechain.{path}")
        assert [name for name in names if not hasattr(module, name)] == [], path


def test_a_name_that_moved_is_imported_from_its_old_module() -> None:
    from facechain.gan import errors
    from facechain.media.errors import MarkError

    names = {}
    exec("from facechain.gan.errors import *", names)
    assert errors.MarkError is names["MarkError"] is MarkError
    assert names["DatasetError"] is errors.DatasetError
    assert issubclass(MarkError, errors.ProducerError)
    assert not hasattr(errors, "nothing")


def test_the_manual_names_the_whole_python_api() -> None:
    from facechain import gan
    from facechain.media import anonymization, marks
    from facechain.node import client

    page = (ROOT / "docs" / "python.md").read_text("utf-8")
    named = set(re.findall(r"^### `(\w+)`$", page, re.MULTILINE))
    assert named == {*client.__all__, *marks.__all__, *anonymization.__all__, *gan.__all__}


def test_errors_of_the_client_are_caught_by_their_old_names() -> None:
    from facechain.cli.client import NodeClient
    from facechain.cli.client_images import ImageClient
    from facechain.cli.errors import CommandError, ExitCode, UsageError

    for client in (NodeClient, ImageClient):
        with pytest.raises(UsageError) as caught:
            client("ftp://nowhere")
        assert isinstance(caught.value, CommandError)
        assert caught.value.exit_code is ExitCode.USAGE


@pytest.mark.parametrize(
    "path", ["facechain.nothing", "facechain.node.runs.nothing", "facechain.node.chainstate.nothing"]
)
def test_a_wrong_path_is_named_as_it_was_asked_for(path: str) -> None:
    with pytest.raises(ModuleNotFoundError, match=f"No module named '{path}'") as caught:
        importlib.import_module(path)
    assert caught.value.name == path


def test_a_wrong_path_is_not_found_without_an_import() -> None:
    assert find_spec("facechain.node.runs.nothing") is None


def test_a_class_that_was_pickled_by_its_old_path_is_read() -> None:
    from facechain.node.peers.rules.address_book import AddressBook

    written = b"cfacechain.node.protocol.peer_book\nAddressBook\n."
    assert pickle.loads(written) is AddressBook


def test_an_error_of_the_client_that_was_pickled_by_its_old_path_is_read() -> None:
    from facechain.client import UsageError

    written = pickle.dumps(UsageError("no key"), protocol=0)
    error = pickle.loads(written.replace(b"cfacechain.client.", b"cfacechain.node.client."))
    assert b"cfacechain.client." in written
    assert type(error) is UsageError
    assert error.message == "no key"


def test_the_loggers_of_the_client_keep_their_names() -> None:
    from facechain.client.submitting import submitter

    assert submitter._log.name == "facechain.node.client.submitting.submitter"
    sources = (ROOT / "client").rglob("*.py")
    assert [path for path in sources if "getLogger(__name__)" in path.read_text("utf-8")] == []


def test_a_module_can_be_loaded_again_by_its_old_path() -> None:
    program = (
        "import importlib, facechain.cli.hexadecimal as old, facechain.cli.common.hexadecimal as new;"
        "assert importlib.reload(old) is old is new"
    )
    subprocess.run([sys.executable, "-c", program], check=True)


def test_a_module_runs_by_its_old_path() -> None:
    command = [sys.executable, "-m", "facechain.node.config"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")


def test_the_table_of_a_batch_is_written_by_the_paths_of_df6eb01(tmp_path: Path) -> None:
    from facechain.gan.batch.data_card import CARD_FILE
    from facechain.gan.faces.metadata_table import FILE_NAME, METADATA_FILE, requested_columns, write_metadata
    from facechain.gan.faces.portrait_options import PortraitOptions

    write_metadata(tmp_path, [{FILE_NAME: "a.png", **requested_columns(bytes(32), 0, PortraitOptions())}])
    assert (tmp_path / METADATA_FILE).read_text().startswith('{"file_name":"a.png","person":0,')
    assert CARD_FILE == "README.md"
