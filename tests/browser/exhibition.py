"""A live network for whoever looks at its pages: a few hundred faces, some withdrawn, attested or private."""

import json
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path
from urllib.request import urlopen

from facechain.media.pixels.pixel_hashing import decode_image, pixel_hash
from support.pictures import make_picture

FACES = 300
FEW = 12
PEOPLE = 12
COMMAND = (sys.executable, "-m", "facechain")
WAIT_SECONDS = 600
README = f"""# Folder

Patterns for *testing*, by [a lab](https://lab.example). See [how to use them](#usage), or [the cats](cats/).

## Splits

{"| column " * 20}|
{"|---" * 20}|
{"| value " * 20}|

## Usage

    load({"argument, " * 20})

> A quotation.

## Contact

{"LongWord" * 20}
"""
"""A README with everything that could be wider than the window."""


class Exhibition:
    """A network of two nodes, and what was registered there."""

    def __init__(self, root, network):
        self.root = root
        self.url = network["nodes"][0]["api"]
        self._options = ("--api", self.url, "--data-dir", network["wallet"])

    def fill(self):
        """Register six batches, then withdraw some of it and attest one face."""
        faces = self._produce("faces", FACES)
        people = ("--generator=portraits", "--per-person=4", "--title=Test <people>, four times each")
        self._produce("people", PEOPLE * 4, *people)
        gone = self._submit("gone", range(FEW))
        self._submit("hidden", range(FEW, 2 * FEW), "--private")
        self._submit(
            "folder",
            range(2 * FEW, 3 * FEW),
            "--publish-folder",
            "--title=Folder",
            "--yes",
            "--terms=CC0",
            readme=README,
            folders=("cats", "dogs", f"other animals/{'LongWord' * 6}"),
        )
        self._publish_labels()
        self.run("retract", self.batch_of(faces[0]), "--record", "1", "--reason", "Looks like a <person>")
        self.run("retract", self.batch_of(gone[0]), "--reason", "The wrong model")
        self.run("attest", str(faces[0]), "--note", "cpu", key="submitter")

    def _produce(self, name, count, *options):
        """Make and register faces; return their files in order."""
        self.run(
            "produce", f"--count={count}", f"--clusters={count // 12}", f"--out={self.root / name}", *options
        )
        return sorted((self.root / name / "images").iterdir())

    def _publish_labels(self):
        """Register pictures with a table of the author's own labels."""
        folder = self.root / "theirs"
        folder.mkdir()
        rows = [f"file_name,mood,{'LongWord' * 9}"]
        for number in range(3 * FEW, 4 * FEW):
            (folder / f"{number}.png").write_bytes(make_picture(number).data)
            rows.append(
                f"{number}.png,{('calm', 'سعيد', '<b>')[number % 3]},{'LongValue' * 8 * (number % 2)}"
            )
        (folder / "metadata.csv").write_text("\n".join(rows), encoding="utf-8")
        options = (
            "--model=other",
            "--title=Labelled",
            "--terms=CC0",
            "--publish-labels",
            "--clusters=2",
            "--yes",
        )
        self.run("produce", f"--images={folder}", f"--out={self.root / 'labelled'}", *options)

    def _submit(self, name, numbers, *options, readme=None, folders=("",)):
        """Register pictures that no model made; return their files in order."""
        folder = self.root / name
        folder.mkdir()
        for number in numbers:
            file = folder / folders[number % len(folders)] / f"{number:02}.png"
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(make_picture(number).data)
        if readme is not None:
            (folder / "README.md").write_text(readme)
        self.run("submit", "--batch", str(folder), *options)
        return sorted(folder.iterdir())

    def run(self, *words, key="producer"):
        """Run a command with a key, and wait until a block confirms what it says."""
        run(*words, "--key", key, "--wait", "1", *self._options)

    def batch_of(self, file):
        """Return the id of the batch that registers a file."""
        pixels = pixel_hash(decode_image(file.read_bytes()))
        with urlopen(f"{self.url}/v1/images/{pixels.hex()}", timeout=WAIT_SECONDS) as answer:
            return json.load(answer)["claims"][0]["batch"]


def run(*words):
    """Run a command and return what it printed."""
    sys.stderr.write(f"== facechain {' '.join(words)}\n")
    done = subprocess.run([*COMMAND, *words], stdout=subprocess.PIPE, timeout=WAIT_SECONDS, check=True)
    return done.stdout


@contextmanager
def exhibition():
    """Run the network until the context ends."""
    with tempfile.TemporaryDirectory(prefix="facechain-ui-") as folder:
        root = Path(folder)
        network = root / "network"
        made = json.loads(
            run("testnet", "up", "--nodes", "2", "--mine", "--keep", "--json", "--dir", str(network))
        )
        try:
            shown = Exhibition(root, made)
            shown.fill()
            yield shown
        finally:
            run("testnet", "down", "--dir", str(network))
