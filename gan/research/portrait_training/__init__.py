"""Trains a portrait generator (`facechain train --preset portraits`), and exports it as an ONNX file.

At the budget of a CPU, a GAN on random vectors alone draws distorted faces, or always the same one. So every
training face gets a code, and the generator learns to redraw the face from it while a discriminator judges the result.

- `measuring.portraits` chooses the good photographs of a data set, and labels them.
- `codes` derives each face's code. Over the data set, person and scene are uncorrelated numbers of variance 1,
  so random numbers give a new person.
- `trainer` has the training step, which uses `views`, `losses` and `variety`.
- `run` fits it into the run folder and the loop that all generators share.
- `export` writes the generator with `exact_graph`, so that every machine computes the same pixels.

The labels, the codes and the way from a face to its code stay in the run folder. The generator's file has none of them.
"""
