"""Copies the benchmarks' 60 photographs out of WIDER FACE's validation set (Yang et al. 2016), and writes `boxes.json`.

Run: python tests/bench/select_wider.py WIDER_val/images wider_face_val_bbx_gt.txt OUT
"""

import argparse
import json
import shutil
from pathlib import Path

CHOSEN = (
    *(944, 840, 795, 1338, 1144, 703, 1389, 1086, 1722, 1767, 1830, 1743, 1486, 1429, 838),
    *(1754, 58, 803, 2790, 1822, 2096, 259, 1845, 1280, 1307, 832, 476, 2119, 915, 2145),
    *(2223, 2212, 974, 991, 2390, 2437, 338, 1983, 1539, 527, 2383, 2678, 2970, 2750, 2954),
    *(2921, 2892, 651, 2938, 2610, 2476, 1202, 3187, 614, 3147, 693, 864, 1635, 2717, 2735),
)
"""Positions among the annotated photographs, from 0. The order matters, because detection is measured on every second."""
PHOTOGRAPHS = 3226
INVALID = 7
"""The column in which the annotators flagged a box as invalid."""


def read_annotations(path):
    """Yield each photograph's path, and its valid faces as [left, top, width, height]."""
    lines = path.read_text().splitlines()
    for at, line in enumerate(lines):
        if line.endswith(".jpg"):
            rows = [list(map(int, row.split())) for row in lines[at + 2 : at + 2 + int(lines[at + 1])]]
            yield Path(line), [row[:4] for row in rows if not row[INVALID]]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    for name in ("images", "annotations", "out"):
        parser.add_argument(name, type=Path)
    options = parser.parse_args()
    listed, boxes = list(read_annotations(options.annotations)), {}
    if len(listed) != PHOTOGRAPHS:
        parser.error(f"{options.annotations} lists {len(listed)} photographs instead of {PHOTOGRAPHS}")
    options.out.mkdir(parents=True, exist_ok=True)
    for number, position in enumerate(CHOSEN):
        path, faces = listed[position]
        name = f"{number:02d}-{path.name}"
        shutil.copyfile(options.images / path, options.out / name)
        boxes[name] = faces
    (options.out / "boxes.json").write_text(json.dumps(boxes))


if __name__ == "__main__":
    main()
