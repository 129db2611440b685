"""Runs the built-in generator `portraits` to regenerate registered images, for an auditor or a node.

Its sums are exact, so every processor gives the same pixels. The package `node` may not import `gan`, so this module
reads the generator's file as data, and runs it only if it has the known hash.
"""

from collections.abc import Sequence
from functools import cache
from itertools import count, islice
from typing import Final

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.hashing import sha256
from facechain.media.built_in_generators import (
    PORTRAITS,
    built_in_generator,
)
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.portraits.codes import portrait_codes
from facechain.media.portraits.recipe import CannotRegenerate, PortraitRecipe
from facechain.system.errors import MissingPackageError
from facechain.system.processes import process_wide_lock

from .onnx_network import OnnxNetwork

IMAGES_PER_CALL: Final = 4
"""Four images in one call of the network save a tenth of its time. Each costs memory on every core."""
UNOPTIMIZED_IMAGES: Final = 8
"""Optimising the network costs about as much as it saves on this many images, so a single audit goes without."""
_RENDERED: Final = count()
_LOADING: Final = process_wide_lock()
_HALF_RANGE: Final = np.float32(127.5)


@cache
def load_portraits(*, optimize: bool = False) -> OnnxNetwork:
    """Load the generator, once in each process. Raise `CannotRegenerate` if this installation cannot run it."""
    try:
        content = PORTRAITS.file.read_bytes()
        if built_in_generator(sha256(content)) is not PORTRAITS:
            raise ValueError("its file is damaged")
        return OnnxNetwork(content, threads=1, optimize=optimize)
    except MissingPackageError as error:
        raise CannotRegenerate("ONNX Runtime is not installed", advice=advice_of(error) or "") from error
    except (ImportError, OSError, ValueError) as error:
        raise CannotRegenerate(
            f"cannot load the built-in generator: {error!s:.200}", advice="reinstall facechain"
        ) from error


def render_portrait(recipe: PortraitRecipe, index: int) -> Pixels:
    """Generate the portrait with this generator index, on the calling thread."""
    return render_portrait_group(recipe, [index])[0]


def render_portrait_group(recipe: PortraitRecipe, indices: Sequence[int]) -> list[Pixels]:
    """Generate a few portraits on the calling thread, which is faster than one by one."""
    with _LOADING:
        is_early = max(islice(_RENDERED, len(indices))) < UNOPTIMIZED_IMAGES
        network = load_portraits() if is_early else load_portraits(optimize=True)
    codes, _ = portrait_codes(recipe.seed, indices, recipe.options)
    name, starts = network.inputs[0].name, range(0, len(codes), IMAGES_PER_CALL)
    calls = (network(**{name: codes[start : start + IMAGES_PER_CALL]}) for start in starts)
    return [Pixels.from_array(image) for planes in calls for image in _to_rgb(planes)]


def _to_rgb(planes: NDArray[np.float32]) -> NDArray[np.uint8]:
    """Convert the network's output to 8-bit images. It overwrites `planes`."""
    planes += np.float32(1)
    planes *= _HALF_RANGE
    levels = np.rint(planes, out=planes).clip(0, 255, out=planes).astype(np.uint8)
    return np.stack(list(levels.swapaxes(0, 1)), axis=-1)
