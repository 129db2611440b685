"""Trains the networks with which `facechain anonymize` replaces faces. `media.anonymization` runs them, without torch.

`training_data` aligns and labels a data set. `training` then trains three networks in turn:

- The *probe* estimates a real face's pose, smile, sex, glasses and age group. These attributes are called
  *steering values*, because they steer what the replacement face looks like.
- The *painter* draws a small face from the steering values and a latent vector. It is the decoder of a
  variational autoencoder.
- The *enlarger* fits that face into its surroundings and triples its resolution. It is trained with a
  perceptual loss and a discriminator.

`latent_prior` then learns which latent vectors real faces have, and how far new faces may vary.
`export` turns the result into a model folder.
"""
