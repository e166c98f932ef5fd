"""Runs every `predis ctl` command from the host, with only the variables that ONBOARDING.md exports.

The commands that connect to each member must succeed. Those that need a disaster or an experiment must get as far as the
cluster's own refusal.
"""

import re
from dataclasses import dataclass

import pytest

from .customer import EVERY_NODE, call

# An RDB file with the one key `imported`. A checksum of zero is not verified.
RDB = b"REDIS0009\xfe\x00\x00\x08imported\x03yes\xff" + bytes(8)
# The exit status of `timeout` when it has ended a command that was still running.
STILL_RUNNING = 124


@dataclass(frozen=True)
class Case:
    """A command line, its exit status, and a pattern for its output."""

    line: str
    output: str = ""
    code: int = 0


CASES = [
    Case("predis ctl whoami", "admin"),
    Case("predis ctl cluster status --partitions", "blue-3"),
    Case("timeout 2 predis ctl cluster watch", code=STILL_RUNNING),
    # The cache is full, so the other nodes must evict keys to take those of the drained node.
    Case("predis ctl config set evict-for-moves yes"),
    Case("predis ctl cluster drain blue-3", "blue-3"),
    Case("predis ctl cluster activate blue-3"),
    Case("predis ctl cluster weight blue-2 100"),
    Case("predis ctl cluster wait --timeout 2m", "in place"),
    Case("predis ctl config unset evict-for-moves"),
    Case("predis ctl cluster leave blue-9", "no node", 1),
    Case("predis ctl cluster shrink --keep blue-1,blue-2,blue-3", "no node has to leave"),
    Case("predis ctl cluster forget blue-2", "up", 1),
    Case("predis ctl cluster accept-loss"),
    Case("predis ctl cluster recover us --lost blue-2", "blue-2|region|up", 1),
    Case("predis ctl cluster recover-majority --lost blue-2", "majority|leader|blue-2", 1),
    Case("predis ctl nodes blue-2", "blue-2:7379"),
    Case("predis ctl partitions --node blue-2"),
    Case("predis ctl topology", "blue-2"),
    Case("predis ctl tenants create shop --memory 1mb"),
    Case("predis ctl tenants update shop --memory 2mb"),
    Case("predis ctl tenants list", "shop"),
    Case("predis ctl users create ann --tenant shop --token-out $WORK/ann.token"),
    Case("predis ctl users update ann --disable"),
    Case("predis ctl users rotate ann --token-out $WORK/ann.next"),
    Case("predis ctl users token add ann --token-id spare --token-out $WORK/ann.spare"),
    Case("predis ctl users token revoke ann spare"),
    Case("predis ctl users list", "trainer"),
    Case("predis ctl users remove ann"),
    Case("predis ctl tenants remove shop"),
    Case("predis ctl config get model-signers", "[0-9a-f]{64}"),
    Case("predis ctl models list"),
    Case("predis ctl models status", EVERY_NODE),
    Case("predis ctl models shadows", "lru"),
    Case("predis ctl models learn --out $WORK/model.json"),
    Case("predis ctl models add $WORK/model.json"),
    Case("predis ctl models train"),
    Case("predis ctl models roll-back ffffffffffff --reason test", "no model", 1),
    Case("predis ctl experiments list"),
    Case("predis ctl experiments show ffffffffffff", "no model", 1),
    Case("predis ctl experiments start ffffffffffff", "no model", 1),
    Case("predis ctl experiments promote ffffffffffff", "no model", 1),
    Case("predis ctl experiments stop ffffffffffff", "no model", 1),
    Case("predis ctl rollouts status"),
    Case("predis ctl rollouts start --from blue --to green", "green", 1),
    Case("predis ctl rollouts wait", "no rollout"),
    Case("predis ctl rollouts pause", "rollout", 1),
    Case("predis ctl rollouts resume", "rollout", 1),
    Case("predis ctl rollouts back", "rollout", 1),
    Case("predis ctl rollouts finish", "rollout", 1),
    Case("predis ctl metrics memory"),
    Case("predis ctl hotkeys"),
    Case("predis ctl audit", "admin"),
    Case("timeout 2 predis ctl watch", code=STILL_RUNNING),
    Case("predis ctl import $WORK/dump.rdb", "imported 1 keys"),
    Case("predis ctl export $WORK/exported.rdb", "exported"),
    Case("predis ctl backup create --to $WORK/backup"),
    Case("predis ctl backup verify $WORK/backup"),
    Case("predis ctl backup show $WORK/backup"),
    Case("predis ctl backup restore --from $WORK/backup --overwrite"),
    Case("timeout 30 predis ctl backup schedule --to $WORK/scheduled", "verified", STILL_RUNNING),
    Case("predis ctl backup list $WORK/scheduled", "complete"),
    Case("predis ctl context add acme"),
    Case("predis ctl context use acme"),
    Case("predis ctl context ls", "acme"),
    Case("predis ctl context show", "addresses/host.txt"),
    Case("env -u PREDIS_ADDR -u PREDIS_ADDRESS_MAP predis ctl models status", EVERY_NODE),
    Case("predis ctl context rm acme"),
    Case("predis evidence --out $WORK/evidence"),
    Case("predis deploy advise"),
    Case("timeout 5 predis collect --root $WORK", code=STILL_RUNNING),
]


def subcommands(predis, *words):
    """Returns the commands at and below `words` that have no subcommands, as the help lists them."""
    listing = re.search(r"^Commands:\n(.*?)\n\n", call(predis, *words, "--help").stdout, re.MULTILINE | re.DOTALL)
    if listing is None:
        return [" ".join(words)]
    names = [name for name in re.findall(r"^  (\S+)", listing[1], re.MULTILINE) if name != "help"]
    return [leaf for name in names for leaf in subcommands(predis, *words, name)]


def test_every_command_has_a_case(predis):
    assert not [command for command in subcommands(predis, "ctl") if not any(command in case.line for case in CASES)]


@pytest.mark.docker
@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_every_command_works_from_the_host(customer, full_cache, tmp_path, subtests):
    work = tmp_path / "work"
    work.mkdir()
    (work / "dump.rdb").write_bytes(RDB)
    customer.environment["WORK"] = str(work)
    for case in CASES:
        with subtests.test(case.line):
            output = customer.shell(case.line, codes=[case.code])
            assert re.search(case.output, output)
            assert not re.search("cannot connect|lookup address|certificate is", output)

    assert "PREDIS_ADDRESS_MAP" in customer.shell("env -u PREDIS_ADDRESS_MAP predis ctl models status", codes=())
