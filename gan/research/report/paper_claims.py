"""List the PPSA-GAN paper's claims, with a comment on each and the metrics that the report shows next to it."""

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True, kw_only=True)
class PaperClaim:
    """One claim of the PPSA-GAN paper, which the report compares with this run's measurements."""

    topic: str
    paper: str
    """The result as reported in the PPSA-GAN paper, which this project implements."""
    remark: str
    """A comment on why the PPSA-GAN paper's result is implausible, or on how to interpret it. May be empty."""
    figures: tuple[str, ...] = ()
    """Names of the measured metrics that the report shows next to the paper's claim. A trailing * matches any suffix."""


CLAIMS: Final = (
    PaperClaim(
        topic="Inception score",
        paper="13.99",
        remark="Other CelebA models score 1.7 to 3.9, and CIFAR-10's own images score 11.24, so a data set "
        "without ImageNet's classes cannot reach this figure. Compare this run's score only with "
        "that of the real faces.",
        figures=("inception_score", "is_*"),
    ),
    PaperClaim(
        topic="Fréchet distance",
        paper="35.50, described as the state of the art",
        remark="SNGAN scores 5.71 and diffusion GANs 1.69 on CelebA at 64x64. The paper does not state the "
        "number of images, the resizing method or the weights, and its formula is missing a square. "
        "Distances measured with a different feature network are not comparable.",
        figures=("fid", "fd_*"),
    ),
    PaperClaim(
        topic="Kernel distance, precision, recall, density, coverage",
        paper="none",
        remark="Precision measures how many generated faces look real, and recall how many real faces have "
        "a generated counterpart.",
        figures=("kid", "kd_*", "precision_*", "recall_*", "density_*", "coverage_*"),
    ),
    PaperClaim(
        topic="The discriminator's accuracy, precision, recall and F1 (figure 8, table 4)",
        paper="accuracy .947, precision .948, recall .938, F1 .943; matrix 99,120 / 1,240 / 101,359 / 880",
        remark="The paper's matrix gives .9895, .9879, .9914 and .9897 rather than the printed values, and adds up to 202,599 "
        "images as if all were real. If a discriminator recognises fakes so well, the generator is "
        "poor. This run's figures all come from one matrix.",
        figures=("discriminator",),
    ),
    PaperClaim(
        topic="UACI of generated and real images",
        paper=".345, “high similarity”",
        remark="Two images of independent noise also score a third (33.5 in percent, the unit used here). An "
        "unconditional generator has no corresponding real image, so three kinds of random pairs are "
        "shown for comparison.",
        figures=("uaci", "effect_uaci"),
    ),
    PaperClaim(
        topic="Entropy of the images",
        paper="7.28 ± .17 against 7.31 ± .19, p > .05",
        remark="With 202,599 images in each set, that is t = 53, so the difference is significant. An effect "
        "size shows whether it is large.",
        figures=("pixel_entropy", "effect_entropy"),
    ),
    PaperClaim(
        topic="Moments of the histogram",
        paper="close",
        remark="Matching moments do not show that faces are realistic: even the mean face matches them. "
        "Kurtosis here is excess kurtosis.",
        figures=("effect_mean", "effect_deviation", "effect_skewness", "effect_kurtosis"),
    ),
    PaperClaim(
        topic="Reconstruction error, time to encode and decode",
        paper="MSE .0037; 11.6 and 18.2 ms",
        remark="Neither can be measured, because there is no encoder and there are no image pairs. The "
        "times to encode an image as PNG and to compute its commitment are shown instead.",
        figures=("codec",),
    ),
    PaperClaim(
        topic="Training",
        paper="8 h 27 min, 200 images per second on an RTX 3090",
        remark="At .77 GFLOP per image, that is 0.4% of the GPU's capacity, so loading the data was the "
        "bottleneck.",
        figures=("training",),
    ),
    PaperClaim(
        topic="Generation",
        paper="24.8 ms per image",
        remark="The paper's figure is for one image at a time. In a larger batch, each image takes a fraction of that time.",
        figures=("speed",),
    ),
    PaperClaim(
        topic="Clustering into 125 clusters",
        paper="32 min for 202,599 images",
        remark="The paper's algorithm clusters the real images; here the generated ones are clustered. "
        "Clusters group similar faces and do not anonymise anyone.",
        figures=("clustering",),
    ),
    PaperClaim(
        topic="Mining",
        paper="1 h 14 min with four leading zeros",
        remark="For all images, that would be 3 million hashes per second, which the paper's code does not "
        "reach. The hashed string in the paper also omits the previous hash, so its blocks do not "
        "form a chain.",
        figures=("mining",),
    ),
    PaperClaim(
        topic="“Privacy-preserving”, “anonymised”",
        paper="claimed",
        remark="The paper describes no noise, bound, filter or test. See the Privacy section.",
        figures=("privacy",),
    ),
    PaperClaim(
        topic="Seven expressions",
        paper="described, but no result is given",
        remark="A generated face has no true expression, so accuracy cannot be measured.",
        figures=("expression",),
    ),
)
