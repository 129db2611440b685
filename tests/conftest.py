"""What holds for every test: no user's settings leak in, nothing is written to the user's folders."""

import atexit
import fcntl
import gc
import logging
import os
import signal
import tempfile
from collections.abc import Generator, Iterator
from importlib import import_module
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from facechain.cli.main import _GC_THRESHOLDS
from facechain.client.auditing.trust import cut_off
from facechain.node.keys import pkcs8
from facechain.system.data_dir import DataDir, default_data_dir
from support import hung_processes, light_installation, machine_needs, run_report
from support.computed_once import compute_once
from support.warm_start import use_real_program, warm_facechain

# Before anything loads OpenMP, and for child processes, too: threads that wait for each other on cores that other work
# holds make tiny matrices take minutes. Numba, which UMAP uses, would raise OpenMP's number of threads for torch as well.
os.environ.update(OMP_NUM_THREADS="1", NUMBA_NUM_THREADS="1", OPENCV_FOR_THREADS_NUM="1")
os.environ["OMP_WAIT_POLICY"] = "passive"  # for tests that ask for more threads
# Ray gives its workers a low priority. Beside the other tests, they would take minutes to start.
os.environ["RAY_worker_niceness"] = "0"  # noqa: SIM112 - Ray's spelling

# urllib, curl and boto would send requests for the tests' own servers to the user's proxy. Downloads still need it.
if (exceptions := os.environ.get("no_proxy") or os.environ.get("NO_PROXY", "")) != "*":
    exceptions = f"{exceptions},localhost,127.0.0.1,::1".lstrip(",")
    os.environ.update(no_proxy=exceptions, NO_PROXY=exceptions)

MEMORY_FOLDER = Path("/dev/shm")
MEMORY_BYTES_MIN = 6 * 2**30
"""A whole run leaves about 4 GiB, pytest keeps the last run, and a node wants 1 GiB free."""


def has_room_in_memory() -> bool:
    if not os.access(MEMORY_FOLDER, os.W_OK):
        return False
    found = os.statvfs(MEMORY_FOLDER)
    return found.f_bavail * found.f_frsize >= MEMORY_BYTES_MIN and not found.f_flag & os.ST_NOEXEC


# In memory, fsync does not wait for a disk. No test cuts the power, so none can tell the difference.
if "TMPDIR" not in os.environ and has_room_in_memory():
    os.environ["TMPDIR"] = tempfile.tempdir = str(MEMORY_FOLDER)

settings.register_profile(
    "facechain",
    deadline=None,
    max_examples=50,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("facechain")

SEEDS_DEFAULT = 3


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--seeds", type=int, default=SEEDS_DEFAULT, help="runs of each simulation (tests/simulation)"
    )
    parser.addoption(
        "--real-program",
        action="store_true",
        help="start the real facechain for every command, instead of a warm one (support/warm_start.py)",
    )
    parser.addoption(
        "--facechain", help="virtual environment whose facechain tests/released checks (default: this one)"
    )


USER_FOLDERS = ("XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME")


def pytest_configure(config: pytest.Config) -> None:
    """Let Ctrl-C reach what the tests start, even where a shell runs the tests in the background.

    Such a shell has its children ignore SIGINT, and they hand that on to their own.
    """
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for plugin in (hung_processes, machine_needs, run_report):
        config.pluginmanager.register(plugin)
    if light_installation.is_light() and not config.pluginmanager.is_registered(light_installation):
        config.pluginmanager.register(light_installation)
    if config.getoption("real_program"):
        use_real_program()
    elif config.getoption("numprocesses", None):
        warm_facechain()  # before xdist starts its workers, so that they share it


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector away from the million objects that imports and collected tests leave for good.

    Afterwards it runs as seldom as in the program.
    """
    atexit.register(gc.unfreeze)  # Triton would report its frozen objects as leaks
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(*_GC_THRESHOLDS)
        gc.enable()


def pytest_collection_finish() -> None:
    """Let torch's loggers propagate. pytest would otherwise add and remove handlers on each of them, for every test."""
    for name, logger in logging.root.manager.loggerDict.items():
        if name.startswith("torch") and isinstance(logger, logging.Logger):
            logger.propagate = True


TESTS = Path(__file__).parent
MOSTLY_WAITING = ("browser", "functional", "hostile", "netns", "released")
REPEATING_WORK = ("browser", "functional", "histories", "unit/gan")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """With several workers, run the cheap files before the expensive ones, so that most failures show early.

    Among the cheap files, those that wait for processes are spread among those that compute. The most expensive file
    starts at once, and the others run in falling order of cost, so that no worker is left alone with a long one.
    """
    if not hasattr(config, "workerinput"):
        return
    paths, places = list(dict.fromkeys(item.path for item in items)), {}
    for waits in (True, False):
        group = [path for path in paths if is_mostly_waiting(path) == waits]
        places |= {path: number / len(group) for number, path in enumerate(group)}
    lines = (TESTS / "expensive_files.txt").read_text().splitlines()
    longest, *expensive = (TESTS / line for line in lines if not line.startswith("#"))
    places |= {path: number for number, path in enumerate(expensive, start=1)} | {longest: -1}
    items.sort(key=lambda item: places[item.path])


def is_mostly_waiting(path: Path) -> bool:
    return any(path.is_relative_to(TESTS / name) for name in MOSTLY_WAITING)


@pytest.fixture(autouse=True, scope="module")
def _no_public_authorities(request: pytest.FixtureRequest) -> Iterator[None]:
    """Spare child processes the loading of public certificate authorities. They talk only to local servers."""
    with pytest.MonkeyPatch.context() as patch:
        if is_mostly_waiting(request.path):
            patch.setenv("SSL_CERT_FILE", os.devnull)
        yield


@pytest.fixture(autouse=True, scope="module")
def _results_computed_once(request: pytest.FixtureRequest) -> Iterator[None]:
    """Spare the tests that run whole commands some repeated work. The tests of `media` always compute afresh."""
    with pytest.MonkeyPatch.context() as patch:
        if any(request.path.is_relative_to(TESTS / name) for name in REPEATING_WORK):
            compute_once(patch)
        yield


@pytest.fixture(autouse=True, scope="session")
def _cheap_passphrases() -> Iterator[None]:
    """Encrypt keys in this process at a low scrypt cost, instead of 0.2 s. Commands in child processes pay in full."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pkcs8, "SCRYPT_N", 16)
        yield


@pytest.fixture(autouse=True, scope="session")
def _no_wait_for_blocks() -> Iterator[None]:
    """Ask a node that lacks blocks again at once. Commands in child processes wait in full."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cut_off, "RETRY_DELAYS_SECONDS", (0.0, 0.1))
        yield


@pytest.fixture(autouse=True, scope="session")
def _own_folders_and_settings(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Point the user's folders to a temporary one and drop `FACECHAIN_*` variables, for child processes too."""
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith("FACECHAIN_")]:
            patch.delenv(name)
        home: Path = tmp_path_factory.mktemp("user")
        for name in USER_FOLDERS:
            patch.setenv(name, str(home / name.lower()))
        yield


@pytest.fixture(autouse=True)
def _no_images_of_other_tests(_own_folders_and_settings: None) -> Iterator[None]:
    """Forget the images that other tests and shared fixtures show to the default data directory, which every gate consults."""
    (file := DataDir(root=default_data_dir()).known_images).unlink(missing_ok=True)
    yield
    file.unlink(missing_ok=True)


@pytest.fixture(scope="module")
def small_charts() -> Iterator[None]:
    """Draw charts with a ninth of their pixels, for tests that need the files but do not look at them."""
    import_module(
        "facechain.gan.producing.clusters.member_sheet"
    )  # it reads the resolution when it is imported
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("facechain.gan.base.plots.DPI", 100)
        yield


@pytest.fixture
def _machine_interfaces() -> Iterator[None]:
    """Make tests that change or compare the machine's network interfaces take turns, across all workers."""
    with Path(__file__).open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
