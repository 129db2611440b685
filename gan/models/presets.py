"""The presets: named configurations for training a generator.

The preset `ppsa-paper` follows the PPSA-GAN paper that this project implements. This module also lists where
that preset has to deviate from the paper.
"""

from dataclasses import replace

from facechain.gan.base.errors import ConfigError
from facechain.media.portraits.codes import DIMENSION

from .config import (
    DiscriminatorConfig,
    Family,
    GeneratorConfig,
    Init,
    LossConfig,
    LossKind,
    Norm,
    OptimizerConfig,
    TrainingConfig,
)
from .portrait_code import SIDE

CELEBA_IMAGES = 202_599
PAPER_EPOCHS = 30
PAPER_FIRST_FACES_IMAGES = 150_000
"""`ppsa-paper` drew recognisable faces after this many images of CelebA, in the run of docs/paper.md."""

PPSA_PAPER = TrainingConfig(
    preset="ppsa-paper",
    generator=GeneratorConfig(
        resolution=32,
        latent_dimension=100,
        widths=(512, 256, 128),
        attention=(8, 16),
        norm=Norm.BATCH,
        init=Init.DCGAN,
    ),
    discriminator=DiscriminatorConfig(resolution=32, widths=(32, 64, 128), leak=0.2, init=Init.DCGAN),
    loss=LossConfig(kind=LossKind.BCE),
    optimizer=OptimizerConfig(learning_rate=2e-4, learning_rate_end=2e-4, beta1=0.5, beta2=0.999),
    batch=128,
    total_images=CELEBA_IMAGES * PAPER_EPOCHS,
    flip=False,
    ema_half_life_images=0,
    ema_ramp=0.0,
    bf16=False,
    seed=0,
)

PPSA_PLUS = TrainingConfig(
    preset="ppsa-plus",
    generator=replace(PPSA_PAPER.generator, norm=Norm.GROUP),
    discriminator=DiscriminatorConfig(resolution=32, widths=(96, 192, 384), leak=0.2, init=Init.HE),
    loss=LossConfig(kind=LossKind.RPGAN, penalty_start=0.1, penalty_end=0.01, penalty_interval=4),
    optimizer=OptimizerConfig(learning_rate=2e-4, learning_rate_end=5e-5, beta1=0.0, beta2=0.99),
    batch=64,
    total_images=800_000,
    flip=True,
    ema_half_life_images=30_000,
    ema_ramp=0.05,
    bf16=True,
    seed=0,
)
"""A preset for training on a CPU. Its gradient penalty and discriminator width were chosen by experiment.

The gradient penalty's weight falls from 0.1 to 0.01 during training. With a weight that fell from 0.5 to 0.1,
the discriminator scored real and fake faces almost alike, and the faces were worse. After 49,920 training
images, their Fréchet distance (`fd_efficientnet_lite0`, on 1,000 faces) was 150 instead of 124. Real faces
score 13.

This preset's wide discriminator makes training a fifth slower than one with 64, 128 and 256 channels.
"""

PPSA_PERCEPTUAL = replace(
    PPSA_PLUS,
    preset="ppsa-perceptual",
    discriminator=DiscriminatorConfig(
        resolution=32, widths=(48, 96, 192), leak=0.2, init=Init.HE, family=Family.PERCEPTUAL
    ),
    loss=LossConfig(kind=LossKind.RPGAN, single_pass=True),
    optimizer=OptimizerConfig(
        learning_rate=1e-3, learning_rate_end=1e-4, beta1=0.0, beta2=0.99, generator_share=0.05
    ),
    total_images=88_000,
    ema_half_life_images=20_000,
    ema_ramp=0.3,
    bf16=False,
    shift=3,
)
"""A preset that continues training a `ppsa-plus` generator against a perceptual discriminator.

Such a discriminator judges images by the features of a pretrained network.

Doubling the generator's learning rate brought no clear gain in an experiment. Faces became more realistic as
measured by EfficientNet-Lite0, but less so as measured by dlib's face embedding.
"""

PPSA_MATCHING = replace(
    PPSA_PERCEPTUAL,
    preset="ppsa-matching",
    optimizer=OptimizerConfig(
        learning_rate=1e-3, learning_rate_end=3e-4, beta1=0.5, beta2=0.99, generator_share=0.04
    ),
    batch=16,
    total_images=7_200,
    ema_ramp=0.12,
    shift=0,
    matching_side=224,
)
"""A preset that fine-tunes a generator by moment matching, once adversarial training no longer improves it.

The generator learns to reproduce the mean and covariance of real faces' features in pretrained networks. The
features come from several layers. An experiment used only the last layer, with 128-pixel input. Its faces
scored better in the network that they were trained against, but in no other.
"""

PPSA_ADAPT = replace(
    PPSA_MATCHING,
    preset="ppsa-adapt",
    discriminator=replace(PPSA_PAPER.discriminator, widths=(8, 8, 8)),
    loss=LossConfig(kind=LossKind.BCE),
    optimizer=OptimizerConfig(learning_rate=5e-5, learning_rate_end=3e-5, beta1=0.5, beta2=0.99),
    total_images=3_200,
    flip=False,
    matching_side=128,
    adapt=True,
)
"""A preset that adapts a public generator to other faces, optionally with differential privacy.

The generator learns to reproduce statistics of the faces' features in pretrained networks, but not statistics
of their pixels. Experiments that included pixel statistics, at two and eight times this learning rate,
destroyed the faces.

The feature network sees the faces at 128 pixels. That takes twice as long on a CPU as 64 pixels, but brings the
result closer to the real faces. The features are bounded at any size, so the privacy guarantee is the same.
"""

R3_ATTN_32 = TrainingConfig(
    preset="r3-attn-32",
    generator=GeneratorConfig(
        resolution=32,
        latent_dimension=100,
        widths=(320, 256, 128, 64),
        attention=(16,),
        norm=Norm.NONE,
        init=Init.HE,
        family=Family.RESIDUAL,
        depth=2,
    ),
    discriminator=DiscriminatorConfig(
        resolution=32,
        widths=(64, 128, 256, 320),
        leak=0.2,
        init=Init.HE,
        family=Family.RESIDUAL,
        depth=2,
        attention=(16,),
    ),
    loss=LossConfig(kind=LossKind.RPGAN, penalty_start=2.0, penalty_end=0.2, penalty_interval=1),
    optimizer=OptimizerConfig(
        learning_rate=2e-4, learning_rate_end=5e-5, beta1=0.0, beta2=0.9, beta2_end=0.99
    ),
    batch=256,
    total_images=10_000_000,
    schedule_images=4_000_000,
    flip=True,
    ema_half_life_images=500_000,
    ema_ramp=0.125,
    bf16=True,
    seed=0,
)

R3_ATTN_64 = replace(
    R3_ATTN_32,
    preset="r3-attn-64",
    generator=replace(R3_ATTN_32.generator, resolution=64, widths=(320, 256, 128, 96, 64)),
    discriminator=replace(R3_ATTN_32.discriminator, resolution=64, widths=(64, 96, 128, 256, 320)),
)

PORTRAITS = TrainingConfig(
    preset="portraits",
    generator=GeneratorConfig(
        resolution=SIDE,
        latent_dimension=DIMENSION,
        widths=(256, 224, 144, 80, 32),
        attention=(16,),
        norm=Norm.NONE,
        init=Init.HE,
        family=Family.PORTRAIT,
    ),
    discriminator=DiscriminatorConfig(
        resolution=SIDE, widths=(16, 32, 48, 64, 96), leak=0.2, init=Init.HE, family=Family.PORTRAIT
    ),
    loss=LossConfig(kind=LossKind.RPGAN),
    optimizer=OptimizerConfig(
        learning_rate=6e-4, learning_rate_end=6e-5, beta1=0.7, beta2=0.99, generator_share=0.8
    ),
    batch=16,
    total_images=400_000,
    flip=True,
    ema_half_life_images=4_000,
    ema_ramp=0.04,
    bf16=True,
    seed=0,
)
"""The preset of the built-in generator `portraits`. The package `portrait_training` describes its method."""

TINY = TrainingConfig(
    preset="tiny",
    generator=GeneratorConfig(
        resolution=16,
        latent_dimension=8,
        widths=(16, 8),
        attention=(8,),
        norm=Norm.GROUP,
        init=Init.DCGAN,
    ),
    discriminator=DiscriminatorConfig(resolution=16, widths=(8, 16), leak=0.2, init=Init.HE),
    loss=LossConfig(kind=LossKind.RPGAN, penalty_start=0.5, penalty_end=0.1, penalty_interval=2),
    optimizer=OptimizerConfig(learning_rate=1e-3, learning_rate_end=1e-3, beta1=0.0, beta2=0.99),
    batch=8,
    total_images=64,
    flip=True,
    ema_half_life_images=64,
    ema_ramp=0.5,
    bf16=False,
    seed=0,
)

PRESETS = {
    config.preset: config
    for config in (
        PPSA_PAPER,
        PPSA_PLUS,
        PPSA_PERCEPTUAL,
        PPSA_MATCHING,
        PPSA_ADAPT,
        R3_ATTN_32,
        R3_ATTN_64,
        PORTRAITS,
        TINY,
    )
}

PAPER_DEVIATIONS = (
    "upsampling: the paper's strides would produce 28x28 images, so we use 4x4 kernels with stride 2 and padding 1 to get 32x32",
    "generator loss: the loss in Algorithm 1 has the wrong sign, so we minimise the non-saturating loss instead",
    "smoothed labels: Algorithm 1 defines them but never uses them. We draw the discriminator's labels from U(0.9, 1) for real images and U(0, 0.1) for generated ones; the generator's target is 1",
    "initialisation: the paper does not specify one, so we draw the weights from normal(0, 0.02), as DCGAN does",
    "attention: the paper uses several heads, but does not say where the layer goes. We use SAGAN's layer at 8x8 and 16x16, with a single head, a learned gate and unscaled scores",
    "optimiser: the paper does not specify Adam's parameters, so we use DCGAN's (a learning rate of 0.0002, and betas of 0.5 and 0.999)",
    "noise: Algorithm 1 draws new noise for the generator's update, whereas we use the same generated images for both updates",
    "clustering: Algorithm 2 clusters the real images, whereas we cluster the generated ones",
    "mining: the string that Algorithm 3 hashes omits the previous block's hash, whereas our block header includes it",
    "data: an epoch is always 202,599 images (the size of CelebA), whichever data set you train on",
)


def deviations(preset: str) -> tuple[str, ...]:
    """Return the ways in which `preset` deviates from the PPSA-GAN paper that this project implements.

    The result is empty for every preset except `ppsa-paper`, the one that aims to follow the paper.
    """
    return PAPER_DEVIATIONS if preset == PPSA_PAPER.preset else ()


def slow_start_notice(config: TrainingConfig) -> str:
    """Return a notice that the run's preset needs many images before faces appear, or an empty string.

    There is one for DP-SGD, and one for `ppsa-paper` if it starts from random weights.
    """
    if config.privacy.active and not config.adapt:
        return (
            "private training from random weights does not produce usable faces on a CPU. Published runs "
            "took hundreds of thousands of steps with batches of 2,048 on GPUs. To adapt a public generator "
            f"instead, use --preset {PPSA_ADAPT.preset} --from celeba-32"
        )
    if config.preset != PPSA_PAPER.preset or config.start_sha256:
        return ""
    too_short = f", and this run has only {config.total_images:,}"
    return (
        f"{PPSA_PAPER.preset} needs about {PAPER_FIRST_FACES_IMAGES:,} images before rough faces appear"
        f"{too_short if config.total_images < PAPER_FIRST_FACES_IMAGES else ''}. "
        f"--preset {PPSA_PLUS.preset} needs far fewer images"
    )


def find_preset(name: str) -> TrainingConfig:
    """Return the preset with this name, or raise `ConfigError`."""
    if name not in PRESETS:
        raise ConfigError(f"unknown preset {name}", advice=f"choose one of {', '.join(sorted(PRESETS))}")
    return PRESETS[name]
