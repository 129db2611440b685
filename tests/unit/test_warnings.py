"""Which warnings fail a test: those that our code causes, and none that comes with another release of a package."""

import asyncio
import warnings

import pytest

CLUSTERS = "facechain.gan.producing.clusters.files"


def warn(category: type[Warning], module: str, text: str = "as a package would") -> None:
    warnings.warn_explicit(text, category, f"{module}.py", 1, module=module, registry={})


@pytest.mark.parametrize(
    "category, module",
    [
        (
            FutureWarning,
            CLUSTERS,
        ),  # umap-learn 0.6, at our call: "In a future release the default will change"
        (DeprecationWarning, "facechain.node.api.server"),
        (PendingDeprecationWarning, "tests.unit.test_warnings"),
        (UserWarning, "umap.umap_"),
        (RuntimeWarning, "sklearn.cluster"),
        (SyntaxWarning, "prdc.prdc"),
    ],
)
def test_what_a_package_says_of_itself_or_announces_fails_no_test(
    category: type[Warning], module: str
) -> None:
    with warnings.catch_warnings(record=True) as told:
        warn(category, module)
    assert [warning.category for warning in told] == [category]


@pytest.mark.parametrize(
    "category, module",
    [
        (RuntimeWarning, CLUSTERS),  # NumPy, at our line: "invalid value encountered in divide"
        (UserWarning, "facechain.node.api.server"),
        (SyntaxWarning, "facechain.consensus.proof_of_work"),
        (UserWarning, "support.ports"),
        (UserWarning, "tests.unit.test_warnings"),
        (ResourceWarning, "asyncio.selector_events"),
        (pytest.PytestUnraisableExceptionWarning, "_pytest.unraisableexception"),
    ],
)
def test_what_our_code_causes_fails_the_test(category: type[Warning], module: str) -> None:
    with pytest.raises(category, match="as a package would"):
        warn(category, module)


def test_a_coroutine_that_nobody_awaits_fails_the_test_wherever_it_is_noticed() -> None:
    with pytest.raises(RuntimeWarning, match="never awaited"):
        warn(RuntimeWarning, asyncio.__name__, "coroutine 'Node.close' was never awaited")


def test_this_module_has_the_name_that_the_filters_look_for() -> None:
    assert __name__.startswith("tests.")
