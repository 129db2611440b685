"""Remembers the results of slow, pure functions, because many tests give them the same images again and again.

Each result comes from the real function, the first time that this process has its arguments. A test that changes the
insides of one of these functions must not run where they are replaced. Child processes compute everything themselves.
"""

import hashlib
import pickle
import sys
from collections.abc import Callable
from functools import cache, wraps
from pathlib import Path

import pytest

RESULTS_MAX = 4_096
"""How many results of each function are kept. The largest, the face scores of an image, have 47 kB."""
CHARTS_MAX = 64


def _digest(*values: object) -> bytes:
    return hashlib.blake2b(pickle.dumps(values)).digest()


@cache
def _remembering[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Return a replacement for a function whose results nobody changes."""
    results: dict[bytes, T] = {}

    @wraps(function)
    def remembered(*arguments: P.args, **options: P.kwargs) -> T:
        return _looked_up(
            results, RESULTS_MAX, _digest(arguments, options), lambda: function(*arguments, **options)
        )

    return remembered


@cache
def _remembering_chart(draw: Callable[..., None]) -> Callable[..., None]:
    """Return a replacement for a function that writes a chart to the one path among its arguments."""
    charts: dict[bytes, bytes] = {}

    @wraps(draw)
    def remembered(*arguments: object, **options: object) -> None:
        (path,) = (value for value in arguments if isinstance(value, Path))

        def drawn() -> bytes:
            draw(*arguments, **options)
            return path.read_bytes()

        resolution = sys.modules[draw.__module__].DPI
        key = _digest([value for value in arguments if value is not path], options, resolution)
        path.write_bytes(_looked_up(charts, CHARTS_MAX, key, drawn))

    return remembered


def _looked_up[T](results: dict[bytes, T], most: int, key: bytes, compute: Callable[[], T]) -> T:
    try:
        return results[key]
    except KeyError:
        pass
    result = compute()
    if len(results) >= most:
        results.clear()
    results[key] = result
    return result


FUNCTIONS = (
    ("facechain.gan.real_faces.framing_check", "face_scores", _remembering),
    ("facechain.media.matching.comparison", "_compare", _remembering),
    ("facechain.media.watermark.several_watermarks", "read_all", _remembering),
    ("facechain.gan.producing.clusters.files", "cluster_scatter", _remembering_chart),
    ("facechain.gan.producing.clusters.files", "cluster_composition", _remembering_chart),
    ("facechain.gan.producing.clusters.files", "size_histogram", _remembering_chart),
    ("opacus.accountants.analysis.rdp", "_compute_rdp", _remembering),
)


def compute_once(patch: pytest.MonkeyPatch) -> None:
    """Replace the functions in the modules that are imported already. After collecting all tests, those are all."""
    for name, attribute, replacement in FUNCTIONS:
        if module := sys.modules.get(name):
            patch.setattr(module, attribute, replacement(getattr(module, attribute)))
