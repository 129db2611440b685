"""The networks that the producer runs, with their configuration, presets and checkpoint files.

This folder has the GAN and the pretrained networks that judge its images. `generators` turns any generator, a seed
and an index into pixels. `recognition` runs the user's face recogniser, and `expression` the classifier of expressions.
"""
