"""The options that choose whether a command computes on this machine or on a Ray cluster."""

from collections.abc import Callable
from dataclasses import dataclass

import click

from .options import add_options, bundle_options


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineOptions:
    """The values of `--engine`, `--workers` and `--ray-address`."""

    engine: str
    workers: int | None
    ray_address: str | None


def engine_options(
    workers_help: str, *, note: str = ""
) -> Callable[[Callable[..., object]], Callable[..., object]]:
    """Add `--engine`, `--workers` and `--ray-address`. The command receives them as `cluster: EngineOptions`.

    `note` is appended to the help of `--engine`.
    """

    def add(command: Callable[..., object]) -> Callable[..., object]:
        return add_options(
            bundle_options("cluster", EngineOptions)(command),
            click.option(
                "--engine",
                type=click.Choice(("local", "ray")),
                default="local",
                help=f"Run on this machine, or on the workers of a Ray cluster (needs the 'ray' extra).{note}",
            ),
            click.option("--workers", type=click.IntRange(1), help=workers_help),
            click.option(
                "--ray-address",
                help="Ray cluster to join: HOST:PORT on one of its nodes, ray://HOST:PORT from outside, or 'local'. [default: RAY_ADDRESS, or a new local cluster]",
            ),
        )

    return add
