"""Makes a copy of an image with a border, in another size, or both.

A portrait's face fills its image. Detectors that were trained on whole photographs, such as SCRFD, do not look for so
large a face, and find it only with a border. A copy has other pixels than its original, so it is no portrait that an
audit could regenerate.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.system.errors import check_range

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

GROUND: Final = (128, 128, 128)
"""The colour of the border."""
MAX_SIZE: Final = 4096


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyOptions:
    """How a copy differs from its original. With the defaults it does not."""

    border: bool = False
    """Whether the image is centred on a plain ground of twice its width and height."""
    size: int | None = None
    """The longer side of the result in pixels, border included."""

    def __post_init__(self) -> None:
        if self.size is not None:
            check_range("the size", self.size, 1, MAX_SIZE)

    def shape(self, width: int, height: int) -> tuple[int, int]:
        """Return the width and height of the copy of an image with this width and height."""
        if self.size is None:
            return (2 * width, 2 * height) if self.border else (width, height)
        longer = max(width, height)
        return max(1, round(width * self.size / longer)), max(1, round(height * self.size / longer))

    def changes(self, width: int, height: int) -> bool:
        """Return whether the copy of an image with this width and height has other pixels than the image."""
        return self.border or self.shape(width, height) != (width, height)


UNCHANGED: Final = CopyOptions()


def make_copy(pixels: NDArray[np.uint8], *, options: CopyOptions) -> NDArray[np.uint8]:
    """Return the copy of an RGB image (H, W, 3) as a new array."""
    import numpy as np
    from PIL import Image

    image = Image.fromarray(pixels)
    width, height = options.shape(*image.size)
    if not options.border:
        return np.array(image.resize((width, height), Image.Resampling.LANCZOS))
    # The image is scaled before it gets its border, so that a large one needs no ground of four times its memory.
    inner = image.resize(((width + 1) // 2, (height + 1) // 2), Image.Resampling.LANCZOS)
    ground = Image.new("RGB", (width, height), GROUND)
    ground.paste(inner, ((width - inner.width) // 2, (height - inner.height) // 2))
    return np.array(ground)
