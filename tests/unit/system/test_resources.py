"""The CPU quota of a container or service, as both versions of Linux's control groups state it."""

import pytest

from facechain.system.resources import usable_cores

SERVICE = "0::/system.slice/photos.service\n"


@pytest.mark.parametrize(
    "own, files, cores",
    [
        ("0::/\n", {}, 64),
        ("0::/\n", {"cpu.max": "max 100000"}, 64),
        ("0::/\n", {"cpu.max": "200000 100000"}, 2),
        ("0::/\n", {"cpu.max": "25000 50000"}, 1),
        ("0::/\n", {"cpu.max": "9900000 100000"}, 64),
        ("damaged", {"cpu.max": "250000 100000"}, 3),
        (SERVICE, {"system.slice/cpu.max": "400000 100000", "system.slice/photos.service/cpu.max": "800000 100000"}, 4),
        ("3:cpu,cpuacct:/docker/1f\n", {"cpu/cpu.cfs_quota_us": "300000", "cpu/cpu.cfs_period_us": "100000"}, 3),
        ("3:cpu,cpuacct:/job\n", {"cpu/job/cpu.cfs_quota_us": "500000", "cpu/job/cpu.cfs_period_us": "100000"}, 5),
        ("3:cpu,cpuacct:/\n", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, 64),
    ],
)  # fmt: skip
def test_a_quota_limits_the_cores(tmp_path, monkeypatch, own, files, cores):
    monkeypatch.setattr("os.sched_getaffinity", lambda _: set(range(64)), raising=False)
    texts = {"proc/self/cgroup": own} | {f"sys/fs/cgroup/{name}": text + "\n" for name, text in files.items()}
    for name, text in texts.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert usable_cores(tmp_path) == cores
