"""`produce` and `submit` neither lose nor publish a private seed, and keep the terms of `celeba-32`."""

import json
import re
import shutil
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.checks import all_checks, produced_batch_checks
from facechain.consensus.audit.model_terms import CELEBA_TERMS
from support.cluster_charts import skip_charts
from support.commands import output
from support.folder_trees import image, write_tree, zipped
from support.onnx_generators import write_generator

pytestmark = pytest.mark.usefixtures("image_node")

SEND = ("--key", "sam", "--wait", "1")
PRODUCE = ("produce", "--count", "2", "--micro-batch", "2", *SEND)
OWN = (*PRODUCE, "--generator", "g.onnx")


@pytest.fixture(autouse=True)
def _in_a_folder_with_a_generator(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_charts(monkeypatch)
    write_generator(Path("g.onnx"), side=16)


def provenance_of(capsys, batch):
    return output(capsys, "audit", f"{batch}/images/00000000.png")["claims"][0]["story"]


def refusal(capsys, *arguments):
    assert run(arguments) == 3
    return capsys.readouterr().err


def test_the_same_command_submits_a_private_batch_after_an_outage(silent, data_dir, capsys):
    command = (*OWN, "--private", "--out", "batch")
    assert run([*command, "--api", silent]) == 4
    (kept,) = (data_dir / "seeds").glob("*.seed")
    assert str(kept) in capsys.readouterr().err
    assert "already exists and contains 2 private images" in refusal(capsys, *OWN, "--out", "batch")
    seed = output(capsys, *command)["seed"]
    assert seed == kept.read_text().strip()
    audit = ("audit", "batch/images/00000001.png", "--regenerate", "--generator", "g.onnx", "--seed", seed)
    assert output(capsys, *audit)["exact"]
    assert "already exists" in refusal(capsys, *command)


def test_a_deleted_batch_is_not_continued(silent, capsys):
    assert run([*OWN, "--out", "batch", "--api", silent]) == 4
    shutil.rmtree("batch")
    assert output(capsys, *OWN, "--out", "batch", "--count", "3")["images"] == 3


@pytest.mark.parametrize("known_to", ["chain", "outbox"])
def test_first_does_not_publish_the_seed_of_a_batch_that_submit_made_private(
    known_to, silent, data_dir, capsys
):
    seed = output(capsys, *OWN, "--out", "batch", "--no-submit")["seed"]
    more = (*OWN, "--seed", seed, "--first", "2")
    output(capsys, *more, "--out", "queued", "--no-submit")
    private = ("submit", "--batch", "batch", "--private", *SEND)
    if known_to == "chain":
        assert output(capsys, *private)["warnings"] == []
        shutil.rmtree(data_dir / "outbox")
    else:
        assert run([*private, "--api", silent]) == 4
    said = {"chain": "would publish the seed of a private batch", "outbox": "private batch has this seed"}
    assert said[known_to] in refusal(capsys, *more, "--out", "more")
    code = run(["submit", "--batch", "queued", *SEND, "--api", silent])
    if known_to == "chain":  # only the node knows, so the batch waits for it
        assert code == 4
        code = run(["submit", "--resume"])
    assert code == 3
    assert "would publish the seed" in capsys.readouterr().err
    assert run(["audit", "queued/images/00000002.png"]) == 1


def test_added_images_are_reproduced_from_the_chain(capsys):
    seed = output(capsys, *OWN, "--out", "batch")["seed"]
    output(capsys, *OWN, "--seed", seed, "--first", "3", "--out", "more")
    assert output(capsys, "audit", "more/images/00000003.png", "--regenerate", "--generator", "g.onnx")[
        "exact"
    ]


def test_a_small_number_is_refused_as_a_private_seed_even_if_the_folder_does_not_say_so(capsys):
    output(capsys, *OWN, "--seed", "2026", "--out", "batch", "--no-submit")
    as_in_0_5_0 = json.loads(Path("batch/batch.json").read_text())
    del as_in_0_5_0["random_seed"]
    Path("batch/batch.json").write_text(json.dumps(as_in_0_5_0))
    assert run(["submit", "--batch", "batch", *SEND, "--encrypt"]) == 5
    assert "--disclose seed" in capsys.readouterr().err


def test_celeba_faces_do_not_get_the_terms_of_another_model(monkeypatch, capsys):
    output(capsys, *OWN, "--terms", "CC0", "--out", "own")
    statement = ("--model-statement", provenance_of(capsys, "own")["model"]["id"])
    output(capsys, *OWN, *statement, "--out", "same")
    assert provenance_of(capsys, "same")["terms"] == "CC0"
    assert "different generator" in refusal(
        capsys, *PRODUCE, *statement, "--generator=celeba-32", "--out", "celeba"
    )
    assert "not include the terms" in refusal(
        capsys, *PRODUCE, *statement, "--images", "celeba", "--out", "copy"
    )

    async def unchecked_as_in_0_5_0(*_, **__):
        pass

    for module in (produced_batch_checks, all_checks):
        monkeypatch.setattr(module, "check_model_statement", unchecked_as_in_0_5_0)
    output(capsys, "submit", "--batch", "celeba", *SEND)
    assert provenance_of(capsys, "celeba")["terms"] == f"{CELEBA_TERMS}; the author also states: CC0"


@pytest.mark.parametrize("images", ["work/faces", "work", "faces.zip"])
def test_stated_terms_are_added_to_those_of_a_folder(images, capsys):
    output(capsys, "generate", "--generator=celeba-32", "--count=2", "--micro-batch=2", "--out=work/faces")
    shutil.make_archive("faces", "zip", "work")
    output(capsys, *PRODUCE, "--images", images, "--model", "mine", "--terms", "CC0", "--out", "batch")
    assert provenance_of(capsys, "batch")["terms"] == f"{CELEBA_TERMS}; the author also states: CC0"
    assert CELEBA_TERMS in Path("batch/README.md").read_text()


@pytest.mark.parametrize("known_to", ["seeds", "outbox", "node"])
def test_a_sample_does_not_publish_a_private_seed_until_its_file_is_removed(
    known_to, silent, data_dir, monkeypatch, capsys
):
    seed = output(capsys, *OWN, "--out", "sample", "--no-submit")["seed"]
    make = (*OWN, "--seed", seed)
    first = "700" if known_to == "node" else "0"
    options = ("--private",) if known_to == "seeds" else ()
    output(capsys, *make, "--count", "6", "--first", first, "--out", "all", "--no-submit", *options)
    if known_to == "outbox":
        assert run(["submit", "--batch", "all", "--encrypt", *SEND, "--api", silent]) == 4
    elif known_to != "seeds":
        output(capsys, "submit", "--batch", "all", "--encrypt", *SEND)
        shutil.rmtree(data_dir / "outbox")
    asked, get = [], NodeApi.get

    async def noting(client, path, *arguments, **options):
        asked.append(path)
        return await get(client, path, *arguments, **options)

    monkeypatch.setattr(NodeApi, "get", noting)
    submit = ("submit", "--batch", "sample", *SEND)
    kept = set(data_dir.glob("seeds/*"))
    assert "seed of a private batch" in refusal(capsys, *submit, "--dry-run")
    assert set(data_dir.glob("seeds/*")) == kept
    advice = refusal(capsys, *submit)
    assert "private batch has this seed" in refusal(capsys, *make, "--out", "again", "--no-submit")
    assert ("/v1/seeds/" in str(asked), seed in str(asked)) == (True, False)
    Path(re.search(r"first remove\s+(\S+\.seed)", advice)[1]).unlink()
    assert output(capsys, *submit, "--disclose", "withheld")["link"]


def test_all_people_of_a_private_batch_may_be_published_and_then_any_sample(data_dir, capsys):
    make = (*PRODUCE, "--generator", "portraits")
    make += ("--seed", output(capsys, *make, "--count", "3", "--private", "--out", "private")["seed"])
    assert "with --count 3" in refusal(capsys, *make, "--out", "few")
    assert "--count" not in refusal(capsys, *make, "--count", "3", "--with", "age=70+", "--out", "others")
    output(capsys, *make, "--count", "3", "--out", "all", "--disclose", "withheld")
    shutil.rmtree(data_dir / "outbox")
    assert output(capsys, *make, "--out", "few")["link"]


def test_other_people_of_an_unsubmitted_private_batchs_passphrase_are_refused(capsys):
    make = (
        *PRODUCE,
        "--generator",
        "portraits",
        "--seed",
        "a long phrase that nobody guesses",
        "--no-submit",
    )
    output(capsys, *make, "--private", "--out", "private")
    assert "private batch has this seed" in refusal(capsys, *make, "--with", "age=70+", "--out", "others")
    assert output(capsys, *make, "--out", "same")["images"]


@pytest.mark.parametrize("produced, submitted", [(("--private",), ()), ((), ("--encrypt",)), ((), ())])
def test_a_renamed_batch_file_is_attached_only_if_its_batch_is_public(produced, submitted, capsys):
    output(capsys, *OWN, "--out", "batch", "--no-submit", *produced)
    output(capsys, "submit", "--batch", "batch", *SEND, *submitted)
    copy = Path("batch/batch.json").read_bytes()
    for attached in (copy, zipped({"batch.json": copy})):
        write_tree("ours", {"0.png": image(0), "notes": attached})
        code = run(["submit", "--batch", "ours", "--publish-folder", "--dry-run"])
        assert bool(code) == ("a private batch" in capsys.readouterr().err) == bool(produced or submitted)
    if not submitted:
        elsewhere = run(["submit", "--batch", "ours", "--publish-folder", "--dry-run", "--data-dir", "other"])
        assert bool(elsewhere) == bool(produced)
