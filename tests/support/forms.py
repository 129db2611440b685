"""Packs the images and the table of a fetched folder into the forms in which data sets travel."""

import csv
import io
import json
import shutil
from pathlib import Path

from facechain.media.dataset.table import read_metadata
from support.smuggling import as_parquet, tarred, zipped


def samples(folder):
    """Return each image's name, bytes and labels."""
    rows = list(read_metadata(folder))
    return [(Path(name := row.pop("file_name")).name, (folder / name).read_bytes(), row) for row in rows]


def files_of(folder, prefix=""):
    return {
        f"{prefix}{path.relative_to(folder)}": path.read_bytes()
        for path in folder.rglob("*")
        if path.is_file()
    }


def written(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    return path


def rows_of(items):
    return [{"image": {"bytes": data, "path": name}, **labels} for name, data, labels in items]


def shard_of(items):
    files = {name: data for name, data, _ in items}
    return files | {f"{Path(name).stem}.json": json.dumps(labels).encode() for name, _, labels in items}


def as_arrow(rows):
    import pyarrow as pa

    table = pa.Table.from_pylist(rows)
    with pa.ipc.new_stream(file := io.BytesIO(), table.schema) as writer:
        writer.write_table(table)
    return file.getvalue()


def renamed_with_csv(folder, out):
    """Save the images under other names, with a table as a spreadsheet in Europe saves it."""
    items, text = samples(folder), io.StringIO()
    writer = csv.writer(text, delimiter=";")
    writer.writerows([["Our faces"], [], ["File Name", *(name.upper() for name in items[0][2])]])
    for number, (_, data, labels) in enumerate(reversed(items)):
        written(out / f"all/face {number}.png", data)
        writer.writerow([f"all\\face {number}.png", *labels.values()])
    written(out / "labels.csv", text.getvalue().encode("utf-8-sig"))
    return out


def as_hub_repository(folder, out):
    written(out / "data/train-00000-of-00001.parquet", as_parquet(rows_of(samples(folder))))
    card = "---\nconfigs:\n- config_name: default\n  data_files:\n  - split: train\n    path: data/train-*\n---\n"
    written(out / "README.md", card.encode())
    for name in ("registration.json", "batch.fcproof"):
        shutil.copy(folder / name, out)
    return out


def as_shards_in_the_folder(folder, out):
    items = samples(folder)
    for number, shard in enumerate((items[:1], items[1:])):
        written(out / f"shard-{number}.tar", tarred(shard_of(shard)))
    return Path(shutil.copy(folder / "registration.json", out)).parent


NAMED_FORMS = {
    "folder": lambda folder, _: folder,
    "deep folder": lambda folder, out: shutil.copytree(folder, out / "a/b") and out,
    "zip": lambda folder, out: written(out / "a.zip", zipped(files_of(folder, "faces/"))),
    "flat zip": lambda folder, out: written(out / "a.zip", zipped(files_of(folder))),
    "tar.gz": lambda folder, out: written(out / "a.tar.gz", tarred(files_of(folder, "./faces/"), "w:gz")),
    "tar in a zip": lambda folder, out: written(out / "a.zip", zipped({"a.tar": tarred(files_of(folder))})),
    "Hub repository": as_hub_repository,
    "shards in the folder": as_shards_in_the_folder,
}
"""The forms that keep the registration file. Each takes a fetched folder and a new folder, and returns the result."""
LOOSE_FORMS = {
    "Parquet": lambda folder, out: written(out / "a.parquet", as_parquet(rows_of(samples(folder)))),
    "Parquet in a zip": lambda folder, out: written(
        out / "a.zip", zipped({"a.parquet": as_parquet(rows_of(samples(folder)))})
    ),
    "Arrow": lambda folder, out: written(out / "data.arrow", as_arrow(rows_of(samples(folder)))),
    "WebDataset": lambda folder, out: written(out / "a.tar", tarred(shard_of(samples(folder)))),
    "renamed, with CSV": renamed_with_csv,
}
FORMS = NAMED_FORMS | LOOSE_FORMS
