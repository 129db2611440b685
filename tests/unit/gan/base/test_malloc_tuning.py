import platform
import subprocess
import sys

import pytest

KEPT_MIB = """
import sys
from facechain.gan.base import malloc_tuning

def resident():
    return next(int(line.split()[1]) for line in open("/proc/self/status") if line.startswith("RssAnon")) // 1024

getattr(malloc_tuning, sys.argv[1])()
before = resident()
block = b"x" * (int(sys.argv[2]) << 20)
del block
print(resident() - before)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="the settings are those of glibc")
@pytest.mark.parametrize(
    "setting, freed, kept",
    [("keep_freed_memory", 16, 16), ("keep_freed_memory", 64, 0), ("keep_large_blocks", 64, 64)],
)
def test_what_stays_with_the_process(setting, freed, kept):
    printed = subprocess.check_output([sys.executable, "-c", KEPT_MIB, setting, str(freed)])
    assert int(printed) == pytest.approx(kept, abs=4)
