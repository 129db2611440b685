"""Compares `submit`, `fetch` and `verify` of small JPEG files with DVC, and with a loop that decodes and hashes them.

    python -m venv /tmp/dvc && /tmp/dvc/bin/pip install dvc
    make bench BENCH=dvc ARGS="/tmp/dvc/bin/dvc"

DVC's remote is a local folder. Its analytics and update checks are off, and it runs without a network, which needs
`unshare`. Our processor times include those of the node, a single server that has registered one batch before.
Each round prints a line of JSON, and the last line has the medians. A `ratio` compares processor times.
"""

import argparse
import json
import os
import shutil
import sys
import tempfile
from pathlib import Path

from lab_server import single_server, timed, write_faces
from rounds import medians

from facechain.cli.testnet.process import facechain_command

SIDE_PIXELS = 112
FORMS = {"batch": (), "folder": ("--publish-folder",)}
SETTINGS = "[core]\nanalytics = false\ncheck_update = false\nremote = store\n['remote \"store\"']\nurl = {}\n"


def measure_dvc(program, faces, work):
    ours, theirs, settings = work / "ours", work / "theirs", work / "settings"
    settings.mkdir(parents=True)
    (settings / "config").write_text(SETTINGS.format(work / "remote"))
    variables = {"DVC_NO_ANALYTICS": "1", "DVC_GLOBAL_CONFIG_DIR": str(settings)}

    def dvc(folder, *arguments):
        command = ["unshare", "--map-root-user", "--net", program, *arguments]
        return timed(command, cwd=folder, variables=variables | {"DVC_SITE_CACHE_DIR": f"{folder}-state"})[1]

    for folder in (ours, theirs):
        folder.mkdir()
        dvc(folder, "init", "--no-scm")
    shutil.copytree(faces, ours / "faces")
    added, pushed = dvc(ours, "add", "faces"), dvc(ours, "push")
    shutil.copy(ours / "faces.dvc", theirs)
    pulled = dvc(theirs, "pull")
    assert count_images(theirs / "faces") == count_images(faces)
    return {"submit": {name: round(added[name] + pushed[name], 2) for name in added}, "fetch": pulled}


def measure_facechain(faces, work, options):
    lab, out, reader, found = work / "lab", work / "theirs", f"--data-dir={work / 'reader'}", {}
    submit = facechain_command("submit", "--wait", "final", "--json", f"--data-dir={lab}", "--batch")
    with single_server(lab) as node:
        timed([*submit, write_faces(work / "first", 1, SIDE_PIXELS)], node)
        printed, found["submit"] = timed([*submit, faces, *options], node)
        link = json.loads(printed)["link"]
        _, found["fetch"] = timed(facechain_command("fetch", link, "--out", str(out), reader), node)
    assert count_images(out) == count_images(faces)
    _, found["verify"] = timed(facechain_command("verify", str(out), reader))
    return found


def count_images(folder):
    return sum(1 for _ in folder.rglob("*.jpg"))


def measure(program, faces, work):
    others = measure_dvc(program, faces, work / "dvc")
    _, others["verify"] = timed(
        [sys.executable, Path(__file__).with_name("dataset_floors.py"), "check", faces]
    )
    found = {"others": others}
    for form, options in FORMS.items():
        os.sync()  # or our syncs would write the earlier files too
        found[form] = measure_facechain(faces, work / form, options)
        for step, figures in found[form].items():
            figures["ratio"] = round(figures["cpu_seconds"] / others[step]["cpu_seconds"], 2)
    return found


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("dvc", type=Path, help="the program, in an environment of its own")
    parser.add_argument("--files", type=int, default=20_000)
    parser.add_argument("--rounds", type=int, default=3)
    given, rounds = parser.parse_args(), []
    with tempfile.TemporaryDirectory(prefix="facechain-dvc-") as work:
        faces = write_faces(Path(work, "faces"), given.files, SIDE_PIXELS)
        size_bytes = sum(path.stat().st_size for path in faces.rglob("*.jpg"))
        for number in range(given.rounds):
            rounds.append(measure(given.dvc.absolute(), faces, Path(work, str(number))))
            print(json.dumps(rounds[-1]), flush=True)
    print(json.dumps({"bench": "dvc", "files": given.files, "bytes": size_bytes, **medians(rounds)}))


if __name__ == "__main__":
    main()
