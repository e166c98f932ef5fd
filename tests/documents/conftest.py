import pytest

from harness.tools import require_path
from moving.peers import Server


@pytest.fixture
def start_redis(lab):
    """Returns a function that starts a Redis with its JSON module."""
    module = require_path("REDIS_JSON_MODULE", "the JSON module of Redis 8.8")
    return lambda *flags, **options: Server(lab, "redis", "--loadmodule", module, *flags, **options)


@pytest.fixture(scope="module", params=["standalone", "proxy"])
def shared_node(request, module_lab):
    return module_lab.standalone() if request.param == "standalone" else module_lab.cluster()[0]


@pytest.fixture
def node(shared_node):
    """An empty standalone server, or the proxy endpoint of three empty nodes."""
    shared_node.client.flushall()
    return shared_node
