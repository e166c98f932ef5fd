"""The image takes the place of Redis's in a compose file. The containers have no network, so they reach nothing else."""

import json
import os
import uuid

import pytest

from harness import wait_until
from harness.tools import require_program

from .customer import call
from .images import build_from_source

pytestmark = [pytest.mark.docker, pytest.mark.root, pytest.mark.xdist_group("image")]

REDIS_USER, OUR_USER = 999, 65532


@pytest.fixture(scope="module")
def image(module_lab):
    if call(require_program("docker"), "ps", codes=()).returncode:
        pytest.skip("needs a running Docker engine")
    tag = f"predis-test:{uuid.uuid4().hex[:8]}"
    build_from_source(module_lab.cleanup, module_lab.binary, tag)
    return tag


class Container:
    def __init__(self, lab, image, *command, flags=()):
        self.id = call(
            "docker", "run", "--detach", "--network", "none", "--health-interval", "1s", *flags, image, *command
        ).stdout.strip()
        lab.cleanup.callback(call, "docker", "rm", "--force", "--volumes", self.id)

    def execute(self, *command):
        return call("docker", "exec", self.id, *command, codes=())

    def state(self):
        return json.loads(call("docker", "inspect", self.id).stdout)[0]["State"]

    def wait_healthy(self):
        wait_until(
            lambda: not self.state()["Running"] or self.state()["Health"]["Status"] == "healthy", "it is healthy", interval=0.3
        )
        assert self.state()["Running"], self.logs()
        return self

    def logs(self):
        result = call("docker", "logs", self.id)
        return result.stdout + result.stderr

    def server_users(self):
        """Returns the real, effective and saved user ids of all threads of the container's first process."""
        lines = self.execute("sh", "-c", "grep -h ^Uid: /proc/1/task/*/status").stdout.split()
        return {int(word) for word in lines if word.isdigit()}

    def stop(self):
        call("docker", "stop", self.id)
        assert self.state()["ExitCode"] == 0, self.logs()


def test_health_checks_for_redis_work_and_fail_when_the_server_is_down(lab, image):
    container = Container(
        lab, image, "redis-server", "--requirepass", "secret", flags=["--env", "PASSWORD=secret"]
    ).wait_healthy()
    checks = [
        ["redis-cli", "ping"],
        ["redis-cli", "-a", "secret", "ping"],
        ["valkey-cli", "--pass", "secret", "--raw", "incr", "ping"],
    ]
    checks += [
        ["/bin/sh", "-c", line]
        for line in [
            "redis-cli ping || exit 1",
            'redis-cli -a "$PASSWORD" ping | grep -q PONG',
            "[ $(valkey-cli --pass $PASSWORD ping) = 'PONG' ]",
            'REDISCLI_AUTH=secret timeout -s 15 5 redis-cli -h localhost role | sed "1!d" | grep master',
        ]
    ]
    assert [container.execute(*check).returncode for check in checks] == [0] * len(checks)
    # With another port, nothing listens where the checks connect.
    assert container.execute("redis-cli", "-a", "secret", "config", "set", "port", "6400").stdout == "OK\n"
    assert all(container.execute(*check).returncode for check in checks)


@pytest.mark.parametrize(
    ("owner", "file_owner", "user"),
    [(REDIS_USER,) * 3, (OUR_USER,) * 3, (0, 0, OUR_USER), (0, REDIS_USER, OUR_USER), (REDIS_USER, 0, REDIS_USER)],
)
def test_a_volume_opens_whoever_owns_it(lab, image, peer, owner, file_owner, user):
    volume = lab.directory / "volume"
    volume.mkdir(0o700)
    peer.client.set("kept", "yes")
    peer.client.save()
    (lab.directory / "dump.rdb").rename(volume / "dump.rdb").chmod(0o600)
    (volume / "notes.txt").touch()
    os.chown(volume, owner, owner)
    os.chown(volume / "dump.rdb", file_owner, file_owner)

    for expected in ("1", "2"):
        container = Container(lab, image, "--appendonly", "yes", flags=["--volume", f"{volume}:/data"]).wait_healthy()
        assert container.server_users() == {user}
        assert container.execute("redis-cli", "get", "kept").stdout == "yes\n"
        assert container.execute("redis-cli", "incr", "starts").stdout.strip() == expected
        container.stop()
    assert {path.name for path in volume.rglob("*") if path.stat().st_uid != user} == {"notes.txt"}


@pytest.mark.parametrize(
    ("flags", "command", "user"),
    [
        ([], ["sh", "-c", "echo 'requirepass secret' > /redis.conf && exec redis-server /redis.conf"], OUR_USER),
        (["--user", "redis", "--volume", "/data"], ["redis-server"], REDIS_USER),
        (["--read-only"], ["--save", "", "--appendonly", "no"], OUR_USER),
        (["--read-only", "--cap-drop", "ALL", "--user", "999"], ["--save", ""], REDIS_USER),
        (["--volume", "/data"], ["server", "--bootstrap"], OUR_USER),
        (["--volume", "/other"], ["server", "--bootstrap", "--data-dir", "/other"], OUR_USER),
    ],
)
def test_the_images_own_check_passes_and_the_server_is_not_root(lab, image, flags, command, user):
    assert Container(lab, image, *command, flags=flags).wait_healthy().server_users() == {user}


def test_a_container_that_cannot_give_up_root_says_what_to_do(lab, image):
    container = Container(lab, image, flags=["--cap-drop", "ALL"])
    assert call("docker", "wait", container.id).stdout.strip() == "1"
    assert "--user 65532:65532" in container.logs()


def test_a_configuration_file_with_the_mode_of_a_program_is_not_executed(lab, image):
    path = lab.directory / "redis.cfg"
    path.write_text("maxmemory 1mb\n")
    path.chmod(0o755)
    flags = ["--volume", f"{path}:/redis.cfg", "--entrypoint", "redis-server"]
    container = Container(lab, image, "/redis.cfg", flags=flags).wait_healthy()
    assert container.execute("redis-cli", "config", "get", "maxmemory").stdout.split() == ["maxmemory", "1048576"]
