"""Nothing private becomes public by any route unless its kind is disclosed, and honest images pass."""

import io
import json
import re
import shlex
import shutil
import urllib.error
import urllib.request
from contextlib import redirect_stderr
from functools import partial
from io import StringIO
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.common.generator_options import load_faces
from facechain.cli.main import run
from facechain.cli.operate.upload_registration import register
from facechain.client import DisclosureRefusedError, MarkingClient, NodeClient
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.outbox.store import Outbox
from facechain.media.files.generator_verdict import GeneratorVerdict
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.marks.source_type_writer import TRAINED, with_source
from facechain.media.privacy.facts import Fact, rows_of, unfiltered_rows
from facechain.media.privacy.image_hashes import hashes_of
from facechain.media.privacy.known_images import KnownImages
from facechain.node.api.auth.named_tokens import Scope, Tokens
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from facechain.system.data_dir import DataDir
from support.api_thread import ApiThread
from support.chain import SUBMITTER, make_genesis
from support.cluster_charts import skip_cluster_files
from support.commands import output
from support.folder_trees import image, write_tree
from support.marking import signer_files
from support.private_metadata import ALPHA, RGB, WITH_CREDIT, WITH_POSITION, WITH_PROMPT, with_hidden_text

SIGNED = ("--key", "sam", "--wait", "1")
SUBMIT = ("submit", "--batch", "ours", *SIGNED)
PRODUCE = ("produce", "--count", "1", "--generator", "portraits", "--out", "batch", *SIGNED)
FILE = Path("ours/1.png")


@pytest.fixture
def lab(data_dir, tmp_path, monkeypatch):
    """A node that holds images, and registers uploads for the token `lab.uploader`."""
    monkeypatch.chdir(tmp_path)
    skip_cluster_files(monkeypatch)
    tokens, registrar = Tokens(data_dir / "tokens"), partial(register, data_dir=DataDir(root=data_dir))
    with ApiThread(make_genesis(), objects=tmp_path / "objects", tokens=tokens, register=registrar) as node:
        node.node.blocks_after_submit = 1
        node.uploader = tokens.add("program", Scope.SUBMIT, SUBMITTER)
        monkeypatch.setenv("FACECHAIN_API", node.url)
        monkeypatch.setenv("FACECHAIN_API_TOKEN", node.token)
        write_document(data_dir / "genesis.json", GenesisDocument.of(node.genesis))
        yield node


def command(*arguments):
    with redirect_stderr(StringIO()) as err:
        return run(list(arguments)), err.getvalue()


def must(*arguments):
    code, err = command(*arguments)
    assert code == 0, err


def advised(err):
    return [shlex.split(line) for line in re.findall(r"`facechain (.*?)`", err.partition("next:")[2])]


def withheld():
    must("submit", "--batch", str(write_tree("earlier", {"x.png": image(1, side=64)})), "--encrypt", *SIGNED)
    return image(1, side=64)


def data_set():
    return write_tree("earlier", {"x.png": image(1, side=64), "y.png": image(9, side=64)})


def saved_again(data):
    Image.open(io.BytesIO(data)).save(copy := io.BytesIO(), "PNG", compress_level=0)
    return copy.getvalue()


def trained_on():
    load_faces(data_set(), 32)
    return saved_again(image(1, side=64))


def trained_on_generated():
    """A data set's file says that it is generated, so neither it nor a copy without that metadata is real."""
    load_faces(write_tree("earlier", {"x.png": with_source(image(1, side=64), TRAINED).data}), 32)
    return image(1, side=64)


def unfiltered():
    """The data directory remembers an image whose label has been lost since."""
    verdict = GeneratorVerdict(unfiltered_data=("ab" * 32,))
    KnownImages().add(unfiltered_rows(hashes_of(image(1, side=64))[:1], verdict))
    return image(1, side=64)


def filtered_later():
    KnownImages().add(rows_of(Fact.FILTERED, hashes_of(unfiltered())[:1]))
    return image(1, side=64)


def watermarked(*options):
    """Return the copy that `mark` made of an image before that was submitted with `options`."""
    write_tree("earlier", {"x.png": smooth_image()})
    must("certificate", "new", "Example")
    must("mark", "earlier", "--out", "marked", "--watermark")
    must("submit", "--batch", "earlier", *options, *SIGNED)
    return saved_again(Path("marked/x.png").read_bytes())


def smooth_image():
    Image.open(io.BytesIO(image(1))).resize((256, 256), Image.Resampling.BICUBIC).save(
        data := io.BytesIO(), "PNG"
    )
    return data.getvalue()


KINDS = {
    "crops: trained on": trained_on,
    "withheld: watermarked": partial(watermarked, "--encrypt"),
    "unfiltered: remembered": unfiltered,
    "unfiltered: labelled": lambda: OriginLabel.UNFILTERED.written_into(image(1, side=64)),
    "honest: trained on generated": trained_on_generated,
    "honest: filtered later": filtered_later,
    "crops": lambda: OriginLabel.REAL_FACES.written_into(image(1, side=64)),
    "withheld": withheld,
    "prompts": lambda: WITH_PROMPT,
    "metadata": lambda: WITH_POSITION,
    "honest": lambda: WITH_CREDIT,
}


def by_command(*arguments):
    """Return a route that is given every option that once counted as a yes, and then the printed override."""

    def route(lab, disclose):
        shutil.make_archive("all", "zip", "ours")
        code, err = command(*arguments, "--yes", "--json")
        if code == 5 and disclose:
            assert advised(err)[-1][-2:] == ["--disclose", *disclose]
            code, err = command(*advised(err)[-1])
        assert code in {0, 5}, err
        return code == 0

    return route


def by_python(call):
    def route(lab, disclose):
        try:
            call(disclose)
        except DisclosureRefusedError:
            return False
        return True

    return route


def submit_list(disclose):
    with NodeClient(
        data_dir=Path("elsewhere")
    ) as node:  # so only the node and the usual index know the image
        node.submit([FILE.read_bytes()], key=SUBMITTER, disclose=disclose, yes=True)


def mark(disclose):
    with MarkingClient(key=SUBMITTER, **signer_files(Path())) as client:
        client.mark(FILE.read_bytes(), "ours", publish=True, watermark=False, disclose=disclose)


def by_http(lab, disclose):
    headers = {"Authorization": f"Bearer {lab.uploader}", "Content-Type": "image/png"}
    url = f"{lab.url}/v1/images?yes=true&disclose={','.join(disclose)}"
    try:
        answer = urllib.request.urlopen(urllib.request.Request(url, FILE.read_bytes(), headers))
    except urllib.error.HTTPError as error:
        answer = error
    with answer:
        assert answer.status in {202, 422}
        return answer.status == 202


def by_attaching(lab, disclose):
    write_tree("ours", {"face.png": image(2)})
    return by_command(*SUBMIT, "--publish-folder", "--attach", "1.png")(lab, disclose)


def forget_disclosures():
    """Make the unsigned draft look as release 0.15.0 saved it."""
    (batch,) = (batch for batch in Outbox(Path("data/outbox")).batches() if not batch.is_signed)
    file = batch.path / "batch.json"
    file.write_text(json.dumps({k: v for k, v in json.loads(file.read_text()).items() if k != "disclose"}))


def by_old_draft(lab, disclose):
    """Leave a draft unsigned, without the field for what was disclosed, and resume it."""
    if not disclose:
        command(*SUBMIT, "--disclose", "crops,withheld,prompts,metadata,unfiltered", "--api", lab.silent)
        forget_disclosures()
    return by_command("submit", "--resume")(lab, disclose)


ROUTES = {
    "folder": by_command(*SUBMIT),
    "zip": by_command("submit", "--batch", "all.zip", *SIGNED),
    "published folder": by_command(*SUBMIT, "--publish-folder"),
    "attachment": by_attaching,
    "dry run": by_command(*SUBMIT, "--dry-run"),
    "resume": by_old_draft,
    "python": by_python(submit_list),
    "marking": by_python(mark),
    "http": by_http,
    "produce": by_command("produce", "--images", "ours", "--model", "ours", "--out", "batch", *SIGNED),
}
KEEPS_ONLY_PIXELS = {("prompts", "produce"), ("metadata", "produce")}


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("kind", KINDS)
def test_each_kind_needs_its_own_disclosure_on_each_route(kind, route, lab, silent):
    lab.silent = silent
    write_tree("ours", {"1.png": (data := KINDS[kind]())})
    kind = kind.partition(":")[0]
    if kind == "honest" or (kind, route) in KEEPS_ONLY_PIXELS:
        assert ROUTES[route](lab, [])
        return
    height = len(lab.node.chain.tree.active)
    assert not ROUTES[route](lab, [])
    assert len(lab.node.chain.tree.active) == height
    assert not lab.waiting()
    assert ROUTES[route](lab, [kind])
    assert FILE.read_bytes() == data


@pytest.mark.parametrize("route", sorted(ROUTES.keys() - {"produce"}))
@pytest.mark.parametrize("channels", ["alpha", "RGB"])
def test_a_prompt_in_the_pixels_is_refused_on_each_route(route, channels, lab, silent):
    lab.silent = silent
    data = with_hidden_text(ALPHA) if channels == "alpha" else with_hidden_text(RGB, name=b"stealth_rgbinfo")
    write_tree("ours", {"1.png": data})
    assert not ROUTES[route](lab, [])
    assert ROUTES[route](lab, ["prompts"])


@pytest.mark.parametrize(
    "name, data",
    [
        ("1.png", with_hidden_text(ALPHA)),
        ("1.png", with_hidden_text(RGB, name=b"stealth_rgbinfo")),
        ("1.webp", with_hidden_text(ALPHA, "WEBP", lossless=True)),
        ("1.webp", with_hidden_text(ALPHA, "WEBP")),
    ],
    ids=["alpha", "RGB", "lossless WebP", "lossy WebP"],
)
def test_the_printed_command_removes_a_prompt_from_the_pixels(lab, name, data):
    write_tree("ours", {name: data, "2.png": with_hidden_text(ALPHA, name=b"stealth_nothing")})
    code, err = command(*SUBMIT, "--yes")
    assert code == 5
    assert f"workflows (ours/{name})" in " ".join(err.split())
    signer = [f"--{option.replace('_', '-')}={path}" for option, path in signer_files(Path()).items()]
    must(*next(words for words in advised(err) if words[0] == "mark"), *signer)
    must("submit", "--batch", "without-prompts", *SIGNED, "--yes")


def test_another_kind_discloses_nothing_and_the_first_advice_publishes_no_file(lab, capsys):
    write_tree("ours", {"1.png": WITH_POSITION})
    code, err = command(*SUBMIT, "--disclose", "prompts")
    assert code == 5
    assert "positions (ours/1.png)" in " ".join(err.split())
    assert output(capsys, *advised(err)[0])["publication"] == "unpublished"


@pytest.mark.parametrize("options", [(), ("--upload-only",)])
def test_a_first_upload_is_checked_and_a_repeated_submission_is_not(lab, options):
    write_tree("ours", {"1.png": WITH_PROMPT})
    must(*SUBMIT, "--no-objects")
    assert command(*SUBMIT, *options, "--yes")[0] == 5
    must(*SUBMIT, *options, "--yes", "--disclose", "prompts")
    must(*SUBMIT, *options)


@pytest.mark.parametrize("form", ["zip", "tar", "gztar"])
def test_a_sidecar_in_an_attached_archive_is_examined(lab, form):
    sidecars = {
        "a.xmp": b'<rdf:Description exif:GPSLatitude="52,31.2N"/>',
        "b.xmp": b'<rdf:Description a:b="3"/>',
    }
    write_tree("ours", {"1.png": image(1)})
    archive = Path(shutil.make_archive("ours/notes", form, write_tree("loose", sidecars))).name
    publish = (*SUBMIT, "--publish-folder", "--yes")
    code, err = command(*publish)
    assert code == 5
    assert f"positions (ours/{archive}/a.xmp)" in " ".join(err.split())
    must(*publish, "--no-objects")
    assert command(*publish, "--upload-only")[0] == 5
    must(*publish, "--upload-only", "--disclose", "metadata")


@pytest.mark.parametrize("private, code, waiting", [((1, 2), 0, 0), ((2, 3), 5, 1)], ids=["same", "overlap"])
def test_a_stricter_submission_replaces_or_blocks_a_waiting_draft(lab, silent, private, code, waiting):
    for name, numbers in {"ours": (1, 2), "honest": (7,), "private": private}.items():
        write_tree(name, {f"{number}.png": image(number) for number in numbers})
    for name in ("ours", "honest"):
        assert command("submit", "--batch", name, *SIGNED, "--api", silent)[0] == 4
    must("submit", "--batch", "private", "--private", *SIGNED)
    assert command("submit", "--resume")[0] == code
    assert sum(not batch.is_signed for batch in Outbox(Path("data/outbox")).batches()) == waiting
    with NodeClient() as node:
        assert node.look_up(image(7))


def test_a_waiting_draft_keeps_what_was_disclosed(lab, silent):
    write_tree("ours", {"1.png": WITH_PROMPT})
    assert command(*SUBMIT, "--disclose", "prompts", "--api", silent)[0] == 4
    must("submit", "--resume")


@pytest.mark.parametrize("option", ["--private", "--encrypt"])
def test_a_typed_seed_is_refused_before_anything_is_generated(lab, option):
    assert command(*PRODUCE, option, "--seed", "correct horse battery staple")[0] == 5
    assert not Path("batch").exists()


@pytest.mark.parametrize("maker", [("produce", "--no-submit"), ("generate",)])
@pytest.mark.parametrize("seed, code", [(("--seed", "2026"), 5), ((), 0)])
def test_a_folder_remembers_whether_its_seed_was_typed(lab, maker, seed, code):
    must(*maker, "--generator", "portraits", "--count", "1", "--out", "ours", *seed)
    assert command(*SUBMIT, "--private")[0] == code
    must(*SUBMIT, "--private", "--disclose", "seed")


def test_a_public_seed_is_refused_for_a_private_batch(lab, capsys, data_dir):
    seed = output(capsys, *PRODUCE)["seed"]
    shutil.rmtree(data_dir / "outbox")
    code, err = command(*PRODUCE, "--out", "more", "--first", "1", "--seed", seed, "--private")
    assert code == 5
    assert "already public" in " ".join(err.split())


@pytest.mark.parametrize(
    "is_own, options, sent", [(False, (), 0), (False, ("--disclose", "previews"), 1), (True, (), 1)]
)
def test_comparison_copies_go_only_to_the_own_node(
    lab, capsys, data_dir, monkeypatch, *, is_own, options, sent
):
    if is_own:
        DataDir(root=data_dir).config_file.write_text(f'public_url = "{lab.url}"')
    write_tree("ours", {"1.png": image(1, side=64)})
    copies, put = [], NodeApi.put_references
    monkeypatch.setattr(
        NodeApi, "put_references", lambda api, key, some: copies.extend(some) or put(api, key, some)
    )
    receipt = output(capsys, *SUBMIT, "--unpublished", *options)
    assert len(copies) == sent
    assert any("no comparison copies" in warning for warning in receipt["warnings"]) == (not sent)


@pytest.mark.parametrize("option", ["--unpublished", "--no-objects"])
@pytest.mark.parametrize("way_out", ["restore", "submit again", "disclose", "checked before"])
def test_an_unchecked_draft_whose_folder_is_gone_is_not_signed(lab, silent, option, way_out):
    write_tree("ours", {"1.png": image(1)})
    assert command(*SUBMIT, option, "--api", silent)[0] == 4
    Path("ours").rename("moved")
    if way_out != "checked before":
        forget_disclosures()
        for _ in range(2):
            code, err = command("submit", "--resume")
            assert code == 5
    if way_out == "restore":
        Path("moved").rename("ours")
    elif way_out == "submit again":
        must("submit", "--batch", "moved", option, *SIGNED)
    must(*(advised(err)[-1] if way_out == "disclose" else ("submit", "--resume")))
    assert all(batch.is_signed for batch in Outbox(Path("data/outbox")).batches())


GENERATE = ("generate", "--count", "1", "--out", "made")
FROM_FOLDER = ("produce", "--model", "m", "--clusters", "1", "--out", "batch", "--images")
MARK = ("mark", "made", "--out", "marked")
AWAY_FROM_THE_RECORD = {
    "marked": [GENERATE, MARK, ("submit", "--batch", "marked")],
    "marked twice": [GENERATE, MARK, ("mark", "marked", "--out", "again"), ("submit", "--batch", "again")],
    "produced": [GENERATE, (*FROM_FOLDER, "made")],
    "marked and produced": [GENERATE, MARK, (*FROM_FOLDER, "marked")],
    "produced first": [GENERATE, (*FROM_FOLDER, "made", "--no-submit"), ("submit", "--batch", "batch")],
    "images of a batch": [("produce", "--no-submit", *GENERATE[1:]), ("submit", "--batch", "made/images")],
}


@pytest.mark.parametrize("way", AWAY_FROM_THE_RECORD)
@pytest.mark.parametrize("seed, code", [(("--seed", "2026"), 5), ((), 0)])
def test_a_typed_seed_is_known_where_the_images_have_no_generation_stage(lab, way, seed, code):
    first, *steps, last = AWAY_FROM_THE_RECORD[way]
    must("certificate", "new", "Example")
    for step in ((*first, *seed), *steps):
        must(*step)
    assert command(*last, "--private", *SIGNED)[0] == code
    if code:
        must(*last, "--private", *SIGNED, "--disclose", "seed")


@pytest.mark.parametrize(
    "earlier, safer", [("--unpublished", "--private"), ("--private", "--private"), ("--encrypt", "--encrypt")]
)
def test_a_more_public_version_is_refused_before_anything_is_generated(lab, capsys, earlier, safer):
    write_tree("ours", {"1.png": image(1)})
    code, err = command(*PRODUCE, "--replaces", output(capsys, *SUBMIT, earlier)["batch"])
    assert code == 5
    assert advised(err)[0][-1] == safer
    assert not Path("batch").exists()
