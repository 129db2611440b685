"""`facechain forget` corrects the memory of real faces for images that turn out to be synthetic."""

from pathlib import Path

import click

from facechain.cli.common.options import data_dir_option, examples, json_option
from facechain.cli.common.output import emit
from facechain.cli.common.path_types import PathType
from facechain.cli.errors import RefusedError
from facechain.system.data_dir import DataDir


@click.command(epilog=examples("facechain forget photos/generated-1.png photos/generated-2.png"))
@click.argument(
    "files", metavar="FILE...", nargs=-1, required=True, type=PathType(exists=True, dir_okay=False)
)
@data_dir_option
@json_option
def forget(*, files: tuple[Path, ...], data_dir: DataDir, as_json: bool) -> None:
    """Stop treating synthetic images as real faces.

    Commands such as `crop`, `train` and `anonymize` remember the faces that you give them as real, and `submit` then
    refuses them. If some of those images are synthetic, name them here. All other real faces stay refused.

    The images are forgotten in this data directory and in your default one. If you give them to such a command
    again, they are remembered again.
    """
    from facechain.media.files.image_finder import join_names
    from facechain.media.privacy.image_hashes import ImageHashes
    from facechain.media.privacy.known_images import KnownImages

    memory, images = KnownImages(data_dir.root), [ImageHashes.of_file(file.read_bytes()) for file in files]
    cleared = memory.forget(images)
    refused = {at for at, known in memory.look_up(images).items() if known.is_real}
    content = {
        "forgotten": [str(files[at]) for at in sorted(cleared)],
        "unknown": [str(file) for at, file in enumerate(files) if at not in cleared and at not in refused],
    }
    lines = [f"Forgot {name}" for name in content["forgotten"]]
    lines += [f"{name} was not known as a real face" for name in content["unknown"]]
    emit(content, as_json=as_json, lines=lines)
    if refused:
        names = join_names([str(files[at]) for at in sorted(refused)])
        raise RefusedError(
            f"these images stay refused, because they are nearly the same as another that is known as real: {names}",
            advice="if that one is synthetic too, name the file that you gave to `crop`, `train` or `anonymize`",
        )
