"""Turns a generator, or a folder of faces that another program made, into a batch folder.

`pipeline.write_batch` shows the order of the steps, and ``gan/README.md`` follows a batch through the modules.

Every generated image keeps its generator index, so anyone with the generator and the seed can render it again.
Floating-point results depend on the batch shape and the number of threads. The generator therefore computes
fixed micro-batches on one thread each, and one process gives the same bytes as a Ray cluster.
"""
