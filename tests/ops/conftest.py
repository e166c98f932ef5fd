import pytest

from .clusters import small_cluster


@pytest.fixture(autouse=True)
def own_configuration(monkeypatch, tmp_path):
    """Keeps the key that signs models out of the user's home directory."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))


@pytest.fixture
def node(lab):
    """The only node of a sharded cluster."""
    return small_cluster(lab, size=1)[0]
