"""A new private folder is closed to other users, and to the group unless the umask favours it."""

import os
import stat

import pytest

from facechain.system.files.synced import make_private_folder


@pytest.mark.parametrize(
    "umask, mode", [(0o022, 0o700), (0o000, 0o700), (0o002, 0o770), (0o007, 0o770), (0o027, 0o750)]
)
def test_the_group_keeps_its_rights_only_if_it_has_more_than_others(tmp_path, umask, mode):
    earlier = os.umask(umask)
    try:
        make_private_folder(tmp_path / "new")
    finally:
        os.umask(earlier)
    assert stat.S_IMODE((tmp_path / "new").stat().st_mode) == mode


def test_a_folder_in_use_keeps_its_rights(tmp_path):
    (tmp_path / "file").touch()
    tmp_path.chmod(0o755)
    make_private_folder(tmp_path)
    assert stat.S_IMODE(tmp_path.stat().st_mode) == 0o755
