"""A batch whose release filter could not find copies is published only if that is disclosed, and says so afterwards."""

import json
import os
import urllib.request
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.consensus.audit.privacy_claims import UNRELIABLE_COMPARISON
from support.cluster_charts import skip_cluster_files
from support.commands import joined
from support.framed_faces import crops, wide_frame, write_faces

pytestmark = pytest.mark.usefixtures("image_node")
pytest.importorskip("torch")

PRODUCE = (
    "produce --images set --model m --terms CC0 --reference real --false-match-rate 0.0001 --holdout-share 0.5 "
    "--clusters 1 --key sam --wait 1 --out batch"
)


def test_it_is_refused_unless_disclosed_and_readers_are_told(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    skip_cluster_files(monkeypatch)
    write_faces(Path("set"), crops()[:4])
    write_faces(Path("real"), map(wide_frame, crops()))
    assert run(f"{PRODUCE} --yes".split()) == 5
    assert "facechain crop" in joined(capsys.readouterr().err)
    assert not Path("batch").exists()

    assert run(f"{PRODUCE} --disclose unfiltered --json".split()) == 0
    printed = capsys.readouterr()
    result = json.loads(printed.out)
    assert printed.err.count("unreliable") == 1
    assert any("unreliable" in warning for warning in result["warnings"])
    batch = result["receipt"]["batch"]
    with urllib.request.urlopen(f"{os.environ['FACECHAIN_API']}/statement/{batch}") as answer:
        assert UNRELIABLE_COMPARISON in answer.read().decode()
    run(["audit", str(min(Path("batch/images").iterdir()))])
    assert UNRELIABLE_COMPARISON in " ".join(" ".join(capsys.readouterr()).split())

    assert run(f"{PRODUCE} --count 2 --out later --no-submit".split()) == 0
    assert "unreliable" in capsys.readouterr().err
    for folder in ("later", "later/images"):
        assert run(f"submit --batch {folder} --key sam --yes".split()) == 5
        assert "--disclose unfiltered" in joined(capsys.readouterr().err)


def test_the_advice_to_filter_does_not_lead_in_a_circle(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    skip_cluster_files(monkeypatch)
    monkeypatch.setattr("facechain.gan.training.train_generator.loss_curves", lambda *_: None)
    write_faces(Path("real"), crops())
    write_faces(Path("wide"), map(wide_frame, crops()))
    assert run(["train", "--data", "real", "--out", "run", "--preset", "tiny", "--images", "16"]) == 0
    assert run(["generate", "--generator", "run", "--count", "24", "--out", "set"]) == 0
    assert run(["submit", "--batch", "set", "--key", "sam"]) == 5
    first = joined(capsys.readouterr().err)
    assert f"--reference {tmp_path / 'real'}" in first
    assert "--recognizer" not in first

    assert run(f"{PRODUCE} --no-submit".replace("real", "wide").split()) == 0
    capsys.readouterr()
    assert run(["submit", "--batch", "batch", "--key", "sam"]) == 5
    assert "already used that --reference, add --recognizer" in joined(capsys.readouterr().err)
