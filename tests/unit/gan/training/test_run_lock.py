import subprocess
import sys
from pathlib import Path

from facechain.gan.training.run_lock import lock_run_folder

HOLD = "import sys; from pathlib import Path; from facechain.gan.training.run_lock import lock_run_folder\nwith lock_run_folder(Path(sys.argv[1])): "


def test_it_ends_with_the_process_that_held_it(tmp_path: Path) -> None:
    died = subprocess.run([sys.executable, "-c", HOLD + "import os; os._exit(7)", str(tmp_path)], check=False)
    assert died.returncode == 7
    with lock_run_folder(tmp_path):
        again = subprocess.run(
            [sys.executable, "-c", HOLD + "pass", str(tmp_path)], check=False, capture_output=True
        )
    assert b"is in use by another training process" in again.stderr
