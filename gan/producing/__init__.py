"""Turn a generator, or a folder of faces that another program made, into a batch folder.

`producer` is the entry point, and `produce` has the steps. ``gan/README.md`` follows a batch through the modules.

Every generated image keeps its generator index, so anyone with the generator and the seed can render it again.
Floating-point results depend on the batch shape and the number of threads. The work is therefore cut into
fixed micro-batches of one thread each, and one process (`engine`) gives the same bytes as a Ray cluster
(`ray_engine`).
"""
