"""Train a generator on a data set of faces.

`train_generator.TrainingRun` is the entry point. It holds out a share of the people, picks a trainer, and keeps the
configuration, statistics and checkpoints in a run folder. `loop` calls the trainer's step and decides when to
log and save. All randomness of step k derives from (seed, k), so a resumed run takes exactly the steps of an
uninterrupted one. Under `torchrun`, the processes share each batch (`distributed`).

There are three trainers, each a subclass of the one before. `step.Trainer` is ordinary adversarial training,
with a moving average of the generator as its result. `moment_matching.MatchingTrainer` fine-tunes a generator by
matching the mean and covariance of real faces' features in frozen networks. `fine_tune_on_feature_sums.AdaptingTrainer` does
the same from bounded sums over the data, which it reads only once.

`dp` adds differential privacy in two ways: DP-SGD on the discriminator, or noise that is added once to
the sums of an adaptation. Its randomness comes from a secret key instead of the seed.

A run ends by writing `generator.safetensors` and the stage records of its data set and training. Those
contain the generator's hash, which links every generated image to this run.
"""
