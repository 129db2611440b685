"""Trains the networks with which `facechain anonymize` replaces faces. `media.anonymization` runs them, without torch.

`training_data` aligns and labels a data set. `training` then runs three stages. The probe learns to estimate the steering values
of a real face: pose, smile, sex, glasses and age group. The painter learns to draw a small face from those values and a
code, as the decoder of a variational autoencoder. The enlarger learns, against a critic, to fit that face into its
surroundings and to give it three times the resolution. `exported_generator` and `export` turn the result into a model folder.
"""
