"""Turn a generator, or a folder of faces that another program made (`image_folder`), into a batch folder.

`producer` is the entry point. It takes a `description` of the batch, keeps a private seed in a `SeedStore`, and
continues an `unfinished_run`. `produce` renders the generator's images number 0, 1, 2 and so on as candidates, and
`selection` keeps those that pass the release filter and are not duplicates. A GAN can memorise its training
images, so the release filter (`release_filter`, `face_recognition_filter`, `recognizer_filter`) rejects every
candidate that is too similar to a training face. Its threshold is calibrated on held-out people.

The remaining images are clustered, optionally watermarked, encoded as PNG and hashed. `folder` writes them
with the records that go on the chain, `provenance` adds a stage record for each step, `data_set` makes the folder a data
set, and `imagestore` can copy the files to a folder or bucket. Meanwhile the pixels wait in `image_spool`.

Every generated image keeps its generator index, so anyone with the generator and the seed can render it again.
Floating-point results depend on the batch shape and the number of threads. The work is therefore cut into
fixed micro-batches of one thread each, and one process (`engine`) gives the same bytes as a Ray cluster
(`ray_engine`).
"""
