"""Published results of other face generators, which the report quotes with their sources."""

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishedResult:
    """The published scores of one model on one data set."""

    model: str
    data: str
    fid: str
    """Fréchet Inception distance."""
    score: str
    """The model's Inception score, or an empty string if the source gives none."""
    source: str


PUBLISHED: Final = (
    PublishedResult(model="PPSA-GAN", data="CelebA 32", fid="35.50", score="13.99", source="the paper"),
    PublishedResult(
        model="StyleGAN", data="as reported in the paper", fid="44.11", score="", source="the paper"
    ),
    PublishedResult(
        model="ProGAN", data="as reported in the paper", fid="45.42", score="", source="the paper"
    ),
    PublishedResult(
        model="SNGAN", data="CelebA 64", fid="5.71 ± .02", score="2.68", source="kwotsin/mimicry, README"
    ),
    PublishedResult(
        model="SSGAN", data="CelebA 64", fid="6.03", score="2.67", source="kwotsin/mimicry, README"
    ),
    PublishedResult(
        model="InfoMax-GAN", data="CelebA 64", fid="5.71", score="2.68", source="kwotsin/mimicry, README"
    ),
    PublishedResult(
        model="Diffusion-StyleGAN2",
        data="CelebA 64",
        fid="1.69",
        score="",
        source="Zhendong-Wang/Diffusion-GAN, README",
    ),
    PublishedResult(
        model="Soft Truncation DDPM++", data="CelebA 64", fid="1.90", score="", source="sotaverified.org"
    ),
    PublishedResult(model="R3GAN", data="FFHQ 64", fid="1.95", score="", source="brownvc/R3GAN"),
    PublishedResult(
        model="DP-GAN, ε = 10",
        data="CelebA 32",
        fid="31.7",
        score="2.28",
        source="2019ChenGong/DPImageBench, README",
    ),
    PublishedResult(
        model="DPDM, ε = 10",
        data="CelebA 32",
        fid="28.8",
        score="",
        source="2019ChenGong/DPImageBench, README",
    ),
    PublishedResult(
        model="DP-FETA, ε = 10",
        data="CelebA 32",
        fid="24.8",
        score="",
        source="2019ChenGong/DPImageBench, README",
    ),
    PublishedResult(
        model="CIFAR-10's own training images",
        data="CIFAR-10",
        fid="",
        score="11.24",
        source="toshas/torch-fidelity, README",
    ),
)
"""Published scores of other generators, for comparison with the PPSA-GAN paper.

On CelebA, three of these generators have an FID six times lower (better) than the paper's. Three generators
trained with differential privacy also have a lower FID than the paper's.
"""
