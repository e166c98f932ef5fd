import pytest

from .running import Program


@pytest.fixture
def program(lab, library):
    """The program for the test's parameter `library`."""
    return Program(lab, library)
