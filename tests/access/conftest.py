import pytest

from harness.peers import Peer


@pytest.fixture(scope="module", params=["standalone", "server"])
def nodes(request, module_lab):
    """Three nodes in either mode, shared by the tests of a module. Most commands are forwarded by at least two of them."""
    return module_lab.cluster(mode=request.param)


@pytest.fixture
def redis_8(lab):
    peer = Peer(lab, programs=("redis-server",))
    if tuple(map(int, peer.client.info()["redis_version"].split(".")[:2])) < (8, 8):
        pytest.skip("needs Redis 8.8")
    return peer
