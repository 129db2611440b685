"""The options that choose whether a command computes on this machine or on a Ray cluster."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

import click

from .options import bundle_options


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
        command = bundle_options("cluster", EngineOptions, "engine", "workers", "ray_address")(command)
        for option in (
            click.option("--ray-address", help="Ray cluster to join. [default: one on this machine]"),
            click.option("--workers", type=click.IntRange(1), help=workers_help),
            click.option(
                "--engine",
                type=click.Choice(("local", "ray")),
                default="local",
                help=f"Compute here, or on the workers of a Ray cluster (extra 'ray').{note}",
            ),
        ):
            command = option(command)
        return command

    return add
