"""Makes the images of the README and the guides with facechain itself. `make images` runs it.

    python docs/site/readme_images.py [faces] [varieties] [explorer] [anonymized] [answer]

Without arguments, it makes all of them. Every face in them is generated, and nothing is downloaded.
`explorer` and `answer` need Chromium, and `answer` the extra `c2pa`.
"""

import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import numpy as np
from PIL import Image
from playwright.sync_api import Page, sync_playwright

from facechain.gan import Portraits
from facechain.media.anonymization import ALIGNED, anonymize_image

IMAGES: Final = Path(__file__).parents[1] / "img"
SEED: Final = "readme"
FACES: Final = 24
PORTRAITS: Final = ("--generator=portraits", "--variety=studio", "--with=age=adult")
GENERATORS: Final = {"anonymized": ("--generator=celeba-32",), "answer": ("--generator=portraits",)}
"""The images that show other faces. The anonymiser needs CelebA's framing to work without a detector."""
BROWSERS: Final = ("chromium", "chromium-browser", "google-chrome")


def facechain(*words: str | Path) -> bytes:
    """Run a command of facechain, and return its output."""
    return subprocess.run(
        [sys.executable, "-m", "facechain", *words], stdout=subprocess.PIPE, check=True
    ).stdout


@contextmanager
def running_node(folder: Path) -> Iterator[tuple[str, str]]:
    """Run a test network of one node. Yield its URL, and the option that names its keys."""
    started = json.loads(
        facechain("testnet", "up", "--nodes=1", "--mine", "--keep", "--json", "--dir", folder)
    )
    try:
        yield started["nodes"][0]["api"], f"--data-dir={started['wallet']}"
    finally:
        facechain("testnet", "down", "--dir", folder)


@contextmanager
def open_page(url: str, *, width: int) -> Iterator[Page]:
    """Open a page in Chromium."""
    with sync_playwright() as playwright:
        path = next(filter(None, map(shutil.which, BROWSERS)), None)
        with playwright.chromium.launch(executable_path=path, args=["--no-sandbox"]) as browser:
            page = browser.new_page(viewport={"width": width, "height": 1400})
            page.goto(url)
            yield page


def grid(images: Sequence[Image.Image], *, columns: int, side: int, gap: int = 4) -> Image.Image:
    """Arrange images in rows on white, each scaled to `side` pixels."""
    step = side + gap
    sheet = Image.new("RGB", (columns * step - gap, len(images) // columns * step - gap), "white")
    for place, image in enumerate(images):
        scaled = image.resize((side, side), Image.Resampling.LANCZOS)
        sheet.paste(scaled, (place % columns * step, place // columns * step))
    return sheet


def generated(faces: Sequence[Image.Image], _work: Path) -> Image.Image:
    """Return the first adults of the generator `portraits`, in their order and at their own size."""
    return grid(faces, columns=8, side=faces[0].width)


def varieties(_faces: Sequence[Image.Image], _work: Path) -> Image.Image:
    """Return the first four people, twice each, with a row for each variety."""
    names = ("studio", "low", "normal", "high")
    rows = (Portraits(SEED, count=8, per_person=2, variety=variety) for variety in names)
    return grid([Image.fromarray(image) for row in rows for image, _ in row], columns=8, side=128)


def explorer(_faces: Sequence[Image.Image], work: Path) -> Image.Image:
    """Register the README's batch, and return its page in the explorer, down to its clusters."""
    with running_node(work / "explorer") as (url, wallet):
        people = (*PORTRAITS, f"--count={FACES}", f"--seed={SEED}", f"--out={work / 'batch'}")
        printed = facechain(
            "produce",
            *people,
            "--title=Test people",
            "--key=producer",
            f"--api={url}",
            wallet,
            "--wait=2",
            "--json",
        )
        (batch,) = json.loads(printed)["receipt"]["batches"]
        with open_page(f"{url}/statement/{batch}", width=1200) as page:
            page.wait_for_function("() => [...document.images].every(image => image.complete)")
            boxes = (page.locator(name).first.bounding_box() for name in (".narrow .card", "ul.clusters"))
            bottom = max(box["y"] + box["height"] for box in boxes)
            clip = {"x": 0, "y": 0, "width": 1200, "height": bottom + 3}
            page.screenshot(path=work / "explorer.png", clip=clip)
    return Image.open(work / "explorer.png").convert("RGB")


def anonymized(faces: Sequence[Image.Image], work: Path) -> Image.Image:
    """Return a row of generated faces, and below each what the anonymiser makes of it."""
    originals, results = [face.resize((192, 192), Image.Resampling.LANCZOS) for face in faces[7:14]], []
    for place, original in enumerate(originals):
        original.save(file := work / f"original-{place}.png")
        file.write_bytes(anonymize_image(file.read_bytes(), ALIGNED, rng=np.random.default_rng(place)).data)
        results.append(Image.open(file))
    return grid([*originals, *results], columns=len(originals), side=112)


def answer(faces: Sequence[Image.Image], work: Path) -> Image.Image:
    """Register a marked sheet of faces, and return a node's answer about a copy in which one face is swapped."""
    original, marked, edited, network = (
        work / name for name in ("faces.png", "marked", "copy.jpg", "network")
    )
    grid(faces[7:23], columns=4, side=128, gap=0).save(original)
    with running_node(network) as (url, wallet):
        on_node = (f"--api={url}", wallet, "--wait=2")
        facechain("key", "new", "lab", "--no-passphrase", wallet)
        key = facechain("key", "show", "lab", wallet).decode().strip()
        facechain(
            "role", "propose", "submitter", key, "--grant", "--name=Example Lab", "--key=admin", *on_node
        )
        facechain("certificate", "new", "Example Lab", wallet)
        facechain(
            "mark", original, "--out", marked, "--watermark", "--model=faces-v1", "--author=lab", wallet
        )
        facechain("submit", "--batch", marked, "--key=lab", *on_node)
        copy = Image.open(marked / original.name).convert("RGB")
        copy.paste(faces[1].resize((128, 128), Image.Resampling.LANCZOS), (256, 128))
        copy.resize((448, 448)).save(edited, quality=85)
        return _screenshot(url, edited, work / "page.png")


def _screenshot(url: str, upload: Path, file: Path) -> Image.Image:
    """Upload an image on a node's page `/detect`, and return the answer down to the compared images."""
    with open_page(f"{url}/detect", width=1000) as page:
        page.set_input_files("#picture", upload)
        page.click("form[data-detect] button")
        page.wait_for_selector("svg.regions rect")
        page.wait_for_load_state("networkidle")
        box, evidence = (page.locator(name).bounding_box() for name in ("section.verdict", ".evidence"))
        height = evidence["y"] + evidence["height"] - box["y"] + 8
        page.screenshot(path=file, clip=box | {"height": height})
    return Image.open(file).convert("RGB")


MAKERS: Final[dict[str, Callable[[Sequence[Image.Image], Path], Image.Image]]] = {
    "faces": generated,
    "varieties": varieties,
    "explorer": explorer,
    "anonymized": anonymized,
    "answer": answer,
}


def main(names: Sequence[str]) -> None:
    """Write `docs/img/readme-NAME.webp` for each name."""
    if unknown := set(names) - set(MAKERS):
        sys.exit(f"There is no image {', '.join(sorted(unknown))}. Choose from {', '.join(MAKERS)}.")
    with TemporaryDirectory(prefix="facechain-images-") as folder:
        work = Path(folder)
        for name in names:
            generator, out = GENERATORS.get(name, PORTRAITS), work / f"faces-{name}"
            facechain("generate", *generator, f"--count={FACES}", f"--seed={SEED}", "--out", out)
            faces = [Image.open(file).convert("RGB") for file in sorted(out.glob("*.png"))]
            MAKERS[name](faces, work).save(IMAGES / f"readme-{name}.webp", quality=88, method=6)


if __name__ == "__main__":
    main(sys.argv[1:] or list(MAKERS))
