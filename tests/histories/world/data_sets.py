"""The folders that authors publish. A set's number decides its own images, so that it stays the same in a shorter history."""

import io
import tarfile
from dataclasses import dataclass
from functools import cache
from hashlib import sha256
from pathlib import Path

from PIL import Image

from support.pictures import describe, make_picture

OPTIONS = {
    "plain": "",
    "model": "--model sdxl",
    "folder": "--publish-folder",
    "parts": "",
    "folder-in-parts": "--publish-folder",
    "attaching": "--publish-folder --attach 0.png",
    "shards": "--publish-folder --no-objects",
    "gated": "--publish-folder --no-objects",
    "unpublished": "--unpublished",
    "private": "--private",
    "encrypted": "--encrypt",
    "encrypted-in-parts": "--encrypt",
}
TITLED = ("model", "folder", "attaching")
INHERITING = {"attaching": "--publish-folder"}
"""The options of a version that leaves its choice of attachments to the earlier one."""
PRODUCED = {
    "portraits": "--generator portraits --count 3 --seed {number}",
    "labelled": "--images {source} --folders-are-people --model labeller --publish-labels",
}
UPLOADED_FOLDERS = ("plain", "model", "folder", "parts", "folder-in-parts", "attaching")
UPLOADED = (*UPLOADED_FOLDERS, *PRODUCED)
PUBLIC = (*UPLOADED, "gated", "shards")


@dataclass(frozen=True)
class DataSet:
    number: int
    kind: str
    author: str
    images: tuple
    """The last image is in no other set."""

    @property
    def folder(self):
        return Path(f"set-{self.number}")

    @property
    def attached(self):
        """The images that the set has, but does not register."""
        return self.images[:1] if self.kind == "attaching" else ()

    @property
    def is_encrypted(self):
        return OPTIONS.get(self.kind) == "--encrypt"

    @property
    def has_attachments(self):
        return self.kind == "labelled" or "--publish-folder" in OPTIONS.get(self.kind, "")

    @property
    def openness(self):
        """How much is public: 2 for the files, 1 for only the perceptual hashes, and otherwise 0."""
        return 2 if self.kind in {*PUBLIC, "marked"} else int(self.kind == "unpublished")

    def sharing(self, sets):
        """Return the other sets that have the pixels of one of its images."""
        pixels = {image.pixel_hash for image in self.images}
        others = (other for other in sets.values() if other.number != self.number)
        return [other for other in others if any(image.pixel_hash in pixels for image in other.images)]

    def holder(self, signer):
        """Return who signs as this set's `author`, as the `other` author, or as `admin`."""
        return {"author": self.author, "other": "ben" if self.author == "ann" else "ann"}.get(signer, signer)

    def write(self):
        self.folder.mkdir()
        if "--publish-folder" in OPTIONS[self.kind]:
            (self.folder / "README.md").write_text(f"Set {self.number}\n")
        if self.kind == "shards":
            with tarfile.open(self.folder / "faces-0.tar", "w") as shard:
                for number, image in enumerate(self.images):
                    shard.add(path_of(image), f"{number}.png")
            return
        for number, image in enumerate(self.images):
            (self.folder / f"{number}.png").write_bytes(image.data)

    def own_claim(self, chain):
        return next(iter(chain.of_pixels(self.images[-1].pixel_hash)), None)

    def batch_on(self, chain):
        """Return the id of the first part, if the chain has the set's own image."""
        claim = self.own_claim(chain)
        return claim and chain.sets[claim.batch][0].batch


@cache
def own_images(number, kind="plain"):
    sides = (16, 16, 20 if "parts" in kind else 16)  # each size needs a part of its own
    return tuple(make_picture(3 * number + position, side=side) for position, side in enumerate(sides))


@cache
def with_same_pixels(image, number):
    file = io.BytesIO()
    Image.open(io.BytesIO(image.data)).save(file, "PNG", dpi=(number, number))
    return describe(file.getvalue())


def path_of(image):
    path = Path(f"{image.file_hash.hex()[:8]}.png")
    path.write_bytes(image.data)
    return path


def hashes_of(paths):
    return {sha256(path.read_bytes()).digest() for path in paths}
