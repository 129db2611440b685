"""Open files of a process, and how many of them the HTTP API may take."""

import resource

import pytest

from facechain.node.base.open_file_limit import RESERVED_DESCRIPTORS, api_connections_max, raise_limit


@pytest.fixture
def hard():
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    yield before[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


def test_connections_leave_files_for_everything_else(hard):
    resource.setrlimit(resource.RLIMIT_NOFILE, (RESERVED_DESCRIPTORS + 100, hard))
    assert api_connections_max() == 100


def test_the_soft_limit_is_raised_and_never_lowered(hard):
    resource.setrlimit(resource.RLIMIT_NOFILE, (RESERVED_DESCRIPTORS + 100, hard))
    raised = raise_limit()
    assert raised > RESERVED_DESCRIPTORS + 100
    assert raise_limit() == raised == resource.getrlimit(resource.RLIMIT_NOFILE)[0]
