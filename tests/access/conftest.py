import pytest


@pytest.fixture(scope="module", params=["standalone", "server"])
def nodes(request, module_lab):
    """Three nodes in either mode, shared by the tests of a module. Most commands are forwarded by at least two of them."""
    return module_lab.cluster(mode=request.param)
