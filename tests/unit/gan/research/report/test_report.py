import base64
import io
import json
import re
import shutil
from dataclasses import replace
from html.parser import HTMLParser
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from PIL import Image

from facechain.cli.production.paper_report import report
from facechain.consensus.audit.privacy_claims import COMPARISON, UNRELIABLE, UNRELIABLE_COMPARISON
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.device import Device
from facechain.gan.base.errors import ReportError
from facechain.gan.base.provenance_records import read_stages, write_stages
from facechain.gan.producing.clusters.clustering import ClusteringOptions
from facechain.gan.producing.clusters.image_features import ClusterBy, FaceFraming
from facechain.gan.producing.options import BatchOptions
from facechain.gan.research.report.batch_images import BatchImages
from facechain.gan.research.report.clustering_time import time_clustering
from facechain.gan.research.report.collect import Sources, find_subject, gather
from facechain.gan.research.report.page import RUN_SECTIONS, SECTIONS, present_parts, render
from facechain.gan.research.report.paper_claims import CLAIMS
from facechain.gan.research.report.paper_figure_checklist import CHECKLIST, PARTS, answers
from support.batch_folders import make_batch
from support.faces import made_faces, write_zip
from support.onnx_generators import write_generator
from support.report_sources import HOSTILE_NAME, OPTIONS, STATEMENTS, make_report_sources

PICTURES = 10
ASSETS = Path(__file__).parents[5] / "gan" / "assets"


class Page(HTMLParser):
    """What a browser would find, and what it would fetch."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.open: list[str] = []
        self.fetched: list[str] = []
        self.links: list[str] = []
        self.ids: list[str] = []
        self.words: list[str] = []
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        if tag not in ("meta", "img", "br"):
            self.open.append(tag)
        self.fetched += [value or "" for name, value in attrs if name == "src"]
        self.links += [value or "" for name, value in attrs if name == "href"]
        self.ids += [value or "" for name, value in attrs if name == "id"]

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag

    def handle_data(self, data: str) -> None:
        self.words.append(data)

    @property
    def text(self) -> str:
        return re.sub(r"\s+", " ", " ".join(self.words))


def invoke(*arguments: object) -> Result:
    return CliRunner().invoke(report, [str(item) for item in arguments])


@pytest.fixture(scope="module")
def everything(run_folder: Path, cpu: Device, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """A run with all that a report can be made of."""
    return make_report_sources(run_folder, tmp_path_factory.mktemp("report"), cpu)


@pytest.fixture(scope="module")
def embedded(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The embedded generator with its records, as a run folder."""
    folder = tmp_path_factory.mktemp("embedded")
    for name in ("generator.safetensors", "stage.json"):
        shutil.copyfile(ASSETS / name, folder / name)
    return folder


def options_of(everything: dict[str, Path]) -> list[object]:
    return [
        everything["run"],
        *(part for name in OPTIONS for part in (f"--{name}", everything[name])),
        *("--mining-blocks", 2),
    ]


def test_the_page_holds_everything_and_fetches_nothing(everything: dict[str, Path], tmp_path: Path) -> None:
    out = tmp_path / "report.html"
    result = invoke(*options_of(everything), "--out", out, "--json")
    assert result.exit_code == 0, result.exception
    assert json.loads(result.stdout)["missing"] == []
    page = Page(out.read_text())
    assert page.open == []
    assert all(link.startswith("#") and link[1:] in page.ids for link in page.links)
    assert [f"#{name}" for name, _ in SECTIONS] == page.links[: len(SECTIONS)]
    assert len(page.fetched) == PICTURES
    assert all(address.startswith("data:image/png;base64,") for address in page.fetched)
    for claim in CLAIMS:
        assert re.sub(r"\s+", " ", claim.remark) in page.text
        assert claim.paper in page.text
    assert page.text.count("cannot be answered") == sum(not item.part for item in CHECKLIST)
    paths = {name: path for name, path in everything.items() if name != "faces"}
    found = gather(Sources(**paths))  # type: ignore[arg-type]
    assert frozenset(PARTS) - present_parts(found) == {"beside", "inception", "mining"}
    assert STATEMENTS["training"] in page.text
    assert f"{STATEMENTS['part']}, block 9 (confirmed)" in page.text
    assert "fd_some_network" in page.text
    assert "2, each building on" in page.text
    assert HOSTILE_NAME in page.text  # escaped in the file, and so a word and not a tag
    assert "uaci" in page.text
    measured = json.loads((everything["evaluation"] / "evaluation.json").read_text())
    matrix = measured["discriminator"]["confusion"]
    assert f"held-out people ({sum(matrix['real'].values())})" in page.text


def test_the_page_warns_of_an_unreliable_comparison(everything: dict[str, Path], tmp_path: Path) -> None:
    measured = Path(shutil.copytree(everything["evaluation"], tmp_path / "measured"))
    *stages, privacy = read_stages(measured / "stage.json")
    write_stages(measured, [*stages, replace(privacy, details=((COMPARISON, UNRELIABLE),))])
    for evaluation in (everything["evaluation"], measured):
        out = tmp_path / f"{evaluation == measured}.html"
        invoke(everything["run"], "--evaluation", evaluation, "--out", out, "--mining-blocks", 0)
        assert (UNRELIABLE_COMPARISON in Page(out.read_text()).text) == (evaluation == measured)


def test_what_was_not_measured_is_named_with_its_command(everything: dict[str, Path], tmp_path: Path) -> None:
    out = tmp_path / "report.html"
    result = invoke(everything["run"], "--out", out, "--mining-blocks", 2, "--json")
    missing = json.loads(result.stdout)["missing"]
    for command in ("facechain produce", "facechain submit"):
        assert any(command in line for line in missing)
    for part in ("the evaluation", "the privacy stage"):  # this run has only 12 people
        assert any(line.startswith(f"{part}: this needs a run with more people") for line in missing)
    page = Page(out.read_text())
    assert "not measured" in page.text
    assert "no privacy claims" in page.text
    assert "not anchored" in page.text


@pytest.mark.slow
def test_the_built_in_generator_is_reported_with_what_the_package_has(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    result = invoke("celeba-32", "--mining-blocks", 0, "--json")
    missing = " ".join(json.loads(result.stdout)["missing"])
    assert "produce --generator celeba-32" in missing
    assert "training statistics" in missing
    page = Page((tmp_path / "report.html").read_text())
    assert "facechain report: celeba-32" in page.text
    assert "fd_efficientnet_lite0" in page.text
    assert len(page.fetched) == 1
    assert "report.html already exists" in str(invoke("celeba-32").exception)
    assert "add --batch" in str(invoke("portraits").exception)
    other = write_zip(made_faces(people=8, per_person=1), tmp_path / "other.zip")
    assert "was not trained on" in str(invoke("celeba-32", "--faces", other, "--out", "more.html").exception)


def test_energy_follows_from_hours_and_the_assumed_power(everything: dict[str, Path]) -> None:
    low, high = (gather(Sources(run=everything["run"], watts=watts)).cost for watts in (50, 200))
    assert low is not None
    assert high is not None
    assert high.kilowatt_hours == pytest.approx(4 * low.kilowatt_hours)
    assert low.kilowatt_hours == pytest.approx(low.hours * 50 / 1000)
    assert low.images == 32


def test_folders_and_files_that_do_not_fit_are_refused(everything: dict[str, Path], tmp_path: Path) -> None:
    with pytest.raises(ReportError, match="not a valid run folder"):
        gather(Sources(run=tmp_path))
    run = everything["run"]
    for text, said in (
        ("{", "damaged"),
        ("[]", "damaged"),
        ('{"stages": [{}]}', "not a receipt"),
        ("{}", "not a receipt"),
        ('{"receipts": []}', "not a receipt"),
        ('{"receipts": [{"stages": []}, {"stages": []}]}', "not a receipt"),
        ('{"receipt": 3}', "not a receipt"),
        ('{"stages": [], "parts": [{"id": "ab"}]}', "receipt is damaged"),
    ):
        (tmp_path / "bad.json").write_text(text)
        with pytest.raises(ReportError, match=said):
            gather(Sources(run=run, batch=everything["batch"], receipt=tmp_path / "bad.json"))
    for sources in (
        Sources(run=run, batch=run),
        Sources(run=run, evaluation=everything["batch"]),
        Sources(run=run, ablation=run),
    ):
        with pytest.raises(ReportError, match=r"not a valid \w+ folder"):
            gather(sources)


def test_what_another_generator_made_or_left_is_refused(
    everything: dict[str, Path], embedded: Path, tmp_path: Path
) -> None:
    for sources in (
        Sources(run=embedded, batch=everything["batch"]),
        Sources(run=embedded, evaluation=everything["evaluation"]),
        Sources(run=embedded, batch=everything["batch"], receipt=everything["receipt"]),
    ):
        with pytest.raises(ReportError, match="different generator"):
            gather(sources)
    shutil.copytree(everything["evaluation"], tmp_path / "mixed")
    (tmp_path / "mixed" / "stage.json").write_bytes((embedded / "stage.json").read_bytes())
    with pytest.raises(ReportError, match=r"stage\.json belongs to a different generator"):
        gather(Sources(run=everything["run"], evaluation=tmp_path / "mixed"))


def test_a_receipt_places_the_batch_that_it_speaks_of_and_no_other(
    everything: dict[str, Path], tmp_path: Path
) -> None:
    run, batch = everything["run"], everything["batch"]
    told = json.loads(everything["receipt"].read_text())
    changes: tuple[dict[str, object], ...] = ({"group": "00" * 32}, {"group": None}, {"parts": []})
    for change in changes:
        (tmp_path / "other.json").write_text(json.dumps({"receipt": told["receipt"] | change}))
        with pytest.raises(ReportError, match="receipt for a different batch"):
            gather(Sources(run=run, batch=batch, receipt=tmp_path / "other.json"))
    with pytest.raises(ReportError, match="--batch"):
        gather(Sources(run=run, receipt=everything["receipt"]))


def test_records_of_the_run_that_the_batch_does_not_name_are_not_anchored(
    everything: dict[str, Path],
) -> None:
    run, evaluation, batch = (everything[name] for name in ("run", "evaluation", "batch"))
    found = gather(Sources(run=run, evaluation=evaluation, batch=batch, receipt=everything["receipt"]))
    placed = {record.label for record in found.stages if found.place(record) is not None}
    assert placed == {"training"}
    assert {record.label for record in found.stages} > placed


def test_an_evaluation_of_an_earlier_release_is_refused(everything: dict[str, Path], tmp_path: Path) -> None:
    document = json.loads((everything["evaluation"] / "evaluation.json").read_text())
    document["discriminator"]["accuracy"] = 0.5
    (tmp_path / "evaluation.json").write_text(json.dumps(document))
    with pytest.raises(ReportError, match=r"earlier release.*run facechain evaluate again"):
        gather(Sources(run=everything["run"], evaluation=tmp_path))


def test_every_item_of_the_checklist_has_its_section_and_its_way_to_get_there(
    everything: dict[str, Path],
) -> None:
    sections = {name for name, _ in SECTIONS}
    for item in CHECKLIST:
        assert bool(item.part) == bool(item.section)
        assert not item.part or (item.section in sections and item.part in PARTS)
        assert item.part or item.remark
    assert {item.number for item in CHECKLIST} >= {
        *(f"figure {number}" for number in range(4, 13)),
        *(f"table {number}" for number in range(3, 9)),
    }
    bare = answers(present_parts(gather(Sources(run=everything["run"]))))
    states = {(answer.item.subject, answer.state) for answer in bare}
    assert ("grid of generated faces", "here") in states
    assert ("confusion matrix of the discriminator", "not measured") in states
    assert all(answer.how for answer in bare if answer.state == "not measured")


def test_real_faces_come_from_the_runs_own_held_out_people_only(
    everything: dict[str, Path], tmp_path: Path
) -> None:
    other = write_zip(made_faces(people=9, per_person=2, seed=5), tmp_path / "other.zip")
    result = invoke(everything["run"], "--faces", other, "--out", tmp_path / "report.html")
    assert isinstance(result.exception, ReportError)
    assert not (tmp_path / "report.html").exists()


def test_faces_that_no_block_holds_are_not_shown_as_registered(
    everything: dict[str, Path], tmp_path: Path
) -> None:
    told = json.loads((everything["receipt"]).read_text())
    told["receipt"]["parts"][0] |= {"height": None, "level": "queued"}
    (tmp_path / "receipt.json").write_text(json.dumps(told))
    found = gather(
        Sources(run=everything["run"], batch=everything["batch"], receipt=tmp_path / "receipt.json")
    )
    assert "sheet" not in found.pictures
    assert dict(found.trail)["batch statement"] == f"{STATEMENTS['part']}, not in a block (queued)"


def test_the_batch_is_clustered_again_as_its_record_says(everything: dict[str, Path]) -> None:
    told = gather(Sources(run=everything["run"], batch=everything["batch"])).clustered
    assert told is not None
    assert (told.images, told.clusters) == (30, 5)
    assert told.seconds > 0
    assert told.processor_seconds > 0


def test_batch_that_was_clustered_by_its_faces_is_timed_by_them(tmp_path: Path) -> None:
    clustering = ClusteringOptions(clusters=3, by=ClusterBy.FACE, framing=FaceFraming.FAIRFACE)
    options = BatchOptions(count=8, seed=bytes(32), clustering=clustering)
    batch = make_batch(tmp_path / "batch", write_generator(tmp_path / "g.onnx", side=128), options).path
    found = gather(Sources(batch=batch))
    assert found.clustered.feature_space == "pca-of-face-attributes-1"
    details = dict(found.stage(StageType.CLUSTERING).details) | {"feature_space": "pca-of-other-things"}
    with pytest.raises(ReportError, match="does not cluster such images by pca-of-other-things"):
        time_clustering(BatchImages(batch), details)


def test_changed_and_missing_images_are_named_and_never_shown(everything, tmp_path: Path) -> None:
    batch = Path(shutil.copytree(everything["batch"], tmp_path / "batch"))
    sources = Sources(batch=batch, receipt=everything["receipt"])
    assert gather(sources).missing == ()
    first, second, *others = sorted((batch / "images").iterdir())
    Image.new("RGB", Image.open(io.BytesIO(first.read_bytes())).size, "magenta").save(first)
    second.unlink()
    found = gather(sources)
    changed = f"images/{first.name} has changed since the batch was made"
    assert found.missing[0] == f"2 images of the batch: {changed}, images/{second.name} is missing"
    assert "28 of the batch's 30 images" in Page(render(found)).text
    for name in ("samples", "sheet"):
        shown = Image.open(io.BytesIO(base64.b64decode(found.pictures[name].data.partition(",")[2])))
        assert (255, 0, 255) not in shown.get_flattened_data()
    for file in others:
        file.unlink()
    assert "30 images of the batch" in render(gather(sources))


@pytest.mark.parametrize("spoil", [Path.unlink, lambda file: file.write_bytes(b"another face")])
def test_stored_charts_show_faces_only_while_every_image_is_intact(everything, tmp_path, monkeypatch, spoil):
    batch = Path(shutil.copytree(everything["batch"], tmp_path / "batch"))
    sources = Sources(run=everything["run"], batch=batch)
    assert {"scatter", "medoids", "sizes"} <= gather(sources).pictures.keys()
    monkeypatch.setattr(
        "facechain.gan.research.report.clustering_time.IMAGES_MAX", 20
    )  # so that nothing else reads the last image
    spoil(last := max((batch / "images").iterdir()))
    found = gather(sources)
    assert {"scatter", "medoids", "sizes"} & found.pictures.keys() == {"sizes"}
    assert last.name in found.missing[0]
    assert "may show a face that was deleted or replaced" in Page(render(found)).text


def test_report_replaces_only_a_page(everything, tmp_path: Path) -> None:
    batch, other = (Path(shutil.copytree(everything["batch"], tmp_path / name)) for name in ("a", "b"))
    (tmp_path / "link").symlink_to(batch)
    before = {path: path.read_bytes() for path in tmp_path.glob("[ab]/**/*.*")}
    for out in (batch / "batch.json", tmp_path / "link/images/new.png", other / "records.bin"):
        assert "must not take the place" in str(invoke(batch, "--out", out).exception)
    assert {path: path.read_bytes() for path in tmp_path.glob("[ab]/**/*.*")} == before
    (tmp_path / "empty").touch()
    for out in (batch / "report.html", tmp_path / "empty", tmp_path / "empty"):
        assert invoke(batch, "--out", out, "--mining-blocks", 0).exit_code == 0


def test_the_page_gives_the_privacy_that_training_states(everything) -> None:
    found = gather(Sources(run=everything["run"]))
    details = (("dp_delta", "1e-06"), ("dp_epsilon", "7.9"), ("privacy", "DP-SGD per person"))
    stage = replace(found.stage(StageType.TRAINING), details=details)
    text = Page(render(replace(found, stages=(stage,)))).text
    assert "states DP-SGD per person, with ε = 7.9 and δ = 1e-06. Warning: this ε is not established" in text


def test_batch_alone_gets_a_report_without_the_parts_of_a_run(everything) -> None:
    run, batch = find_subject(everything["batch"], None)
    page = render(gather(Sources(run=run, batch=batch)))
    assert "the batch&#39;s first images" in page
    assert "clustered again" in page
    assert "trained without differential privacy" in page
    assert not re.search("this run|nothing is known|CelebA", page, re.IGNORECASE)
    assert {name for name, _ in SECTIONS if f'id="{name}"' not in page} == RUN_SECTIONS
    assert not any(f'href="#{name}"' in page for name in RUN_SECTIONS)
    with pytest.raises(ReportError, match="was not made by portraits"):
        find_subject(Path("portraits"), batch)
