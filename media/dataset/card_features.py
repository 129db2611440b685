"""Checks the features that a card declares, by which `datasets` turns a text into an image and a number into a class."""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from .columnar_files import ColumnarFile

_OPENS_FILES: Final = re.compile(r"'(image|video|pdf)'", re.IGNORECASE)


def check_features(
    features: Any, label_columns: Collection[str], columnar: Collection[ColumnarFile]
) -> Iterator[str]:
    """Yield what is wrong with features, which are a list as in a card, or a mapping as in `dataset_info.json`."""
    if isinstance(features, list):
        features = {
            item["name"]: {key: value for key, value in item.items() if key != "name"} for item in features
        }
    for column, kind in features.items():
        if (names := _class_names(kind)) is not None:
            if any(list(map(str, file.classes.get(column, names))) != names for file in columnar):
                yield f"the class names declared for {column!s:.80} do not match those in its table"
        elif column in label_columns and _OPENS_FILES.search(repr(kind)):
            yield f"the column {column:.80} is declared as an image column, so `datasets` would open the files that it refers to"


def _class_names(kind: Any) -> list[str] | None:
    for key in ("dtype", "class_label"):
        kind = kind.get(key, kind) if isinstance(kind, Mapping) else None
    if not isinstance(kind, Mapping) or "names" not in kind:
        return None
    names = kind["names"]
    return list(
        map(str, [names[key] for key in sorted(names, key=int)] if isinstance(names, Mapping) else names)
    )
