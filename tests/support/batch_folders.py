"""Makes batch folders: through the whole pipeline, or by its last stages from images that a test supplies."""

from dataclasses import replace

from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing import stages
from facechain.gan.producing.chunk import Chunk
from facechain.gan.producing.folder import building_folder, write_records
from facechain.gan.producing.options import BatchOptions, ProducerSettings
from facechain.media.pixels.png_encoding import PngEncoding
from facechain.system.data_dir import DataDir


def encode_images(indices, pixels, *, mark=None):
    """Return the chunk of these images with their files and hashes."""
    chunk = Chunk(indices=list(indices), pixels=pixels)
    steps = (stages.encode(PngEncoding.STANDARD), stages.sign(mark), stages.hash_images(perceptual=True))
    for stage in filter(None, steps):
        chunk = stage.work(chunk)
    return chunk


def write_batch_folder(path, encoded, *, labels, facts, fill=lambda _: None):
    """Write the images and their records. `fill` may add files to the unfinished folder."""
    with building_folder(path) as folder:
        stages.write(folder / "images").work(encoded)
        write_records(folder, encoded, encoded.manifest(), labels=labels, facts=facts)
        fill(folder)
    return path


def make_producer(source, options, data_dir, *, device="cpu", **parts):
    """Return a producer with the `parts` that a test supplies, such as its own `release_filter` or `store`.

    `source` is a `BatchSource`, or a generator's name or path.
    """
    from facechain.gan.producing.producer import Producer
    from facechain.gan.producing.source import BatchSource

    if not isinstance(source, BatchSource):
        source = BatchSource.of_generator(*open_any_generator(source))
    return Producer(
        options=replace(options, micro_batch=options.micro_batch or 64),
        settings=ProducerSettings(data_dir=DataDir(root=data_dir), device=device, notes_seed_use=False),
        source=source,
        **parts,
    )


def make_batch(out, source, options: BatchOptions, *, on_progress=lambda *_: None, **parts):
    """Produce the batch `out` with the producer of `make_producer`, whose data directory is beside it."""
    from facechain.gan.producing.batch_run import produce_batch

    with produce_batch(
        make_producer(source, options, out.with_name("data"), **parts), out, on_progress
    ) as batch:
        return batch
