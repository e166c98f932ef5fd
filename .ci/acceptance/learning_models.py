"""Models, experiments and hints, by hand. Part of learning.py."""

import json
import time

import lab
import redis
from learning_lab import VALUE, Load, Place

SPREAD_S = 5


def models(place: Place) -> None:
    """All that operators do, under a load that must not notice."""
    nodes = place.cluster()
    place.refuses("no traffic", "not enough training data", "ctl", *place.addr(), "models", "train")
    with Load(nodes[0].proxy) as load:
        for check in (life, endings, bad_models, bad_terms, signers, shadows):
            check(place)
    place.checks.that(load.reads and not load.errors, f"clients meanwhile: {load.errors[:3]}")


def timed(place: Place, words: list[str], production: str | None) -> None:
    """From the start of a command until all nodes go by a model."""
    began = time.monotonic()
    place.ctl(*words, node=1)
    place.everywhere(production=production, trial=None)
    took = time.monotonic() - began
    print(f"  {words[1]} to all nodes: {took:.2f} s")
    place.checks.that(took <= SPREAD_S, f"{words[1]} took {took:.1f} s")


def life(place: Place) -> None:
    """Two models are promoted, and both taken back."""
    ids = []
    for seed in (1, 2):
        ids.append(model := place.add(seed))
        place.everywhere(candidate=model)
        for share, points in (("0.01%", 1), ("50%", 5000)):
            place.ctl("experiments", "start", model[:8], "--share", share)
            place.everywhere(trial=model, share=points)
        timed(place, ["experiments", "promote", model], model)
    place.nodes[2].terminate()
    place.nodes[2].start()
    lab.await_cluster(place.predis, place.nodes)
    place.everywhere(production=ids[1])
    for model, before in ((ids[1], ids[0]), (ids[0], None)):
        timed(place, ["models", "roll-back", model, "--reason", "a drill"], before)
        seen = place.listed()[model]
        place.checks.that((seen["status"], seen["reason"]) == ("rolled_back", "a drill"), f"rolled back: {seen}")
    audit = place.run("ctl", *place.addr(2), "audit").splitlines()
    for action in ("add_model", "try_model", "promote_model", "roll_back_model"):
        place.checks.that(any(action in line and ids[1][:12] in line for line in audit), f"audit lacks {action}")
    place.refuses("a trial after a rollback", "rolled", "ctl", *place.addr(), "experiments", "start", ids[0])


def endings(place: Place) -> None:
    """A trial ends by a command, and by itself without a trainer."""
    stopped = place.add(3)
    place.ctl("experiments", "start", stopped)
    place.ctl("experiments", "stop", stopped)
    place.checks.that(place.listed()[stopped]["status"] == "refused", "a stopped trial is not refused")
    model, began = place.add(4), time.monotonic()
    place.ctl("experiments", "start", model, "--longest", "3s")
    place.everywhere(trial=model)
    lab.until("the trial ends", 20, lambda: place.listed()[model]["status"] == "refused", 0.1)
    place.everywhere(trial=None, share=0)
    took = time.monotonic() - began
    print(f"  a trial of 3 s ends after {took:.1f} s")
    place.checks.that(3 <= took <= 3 + SPREAD_S, f"a trial of 3 s ends after {took:.1f} s")


def bad_models(place: Place) -> None:
    """Files that are no good, and leave no trace."""
    text, before = place.model(5).read_text(), place.listed()
    good, other = json.loads(text), json.loads(place.model(6).read_text())
    for what, cause, content in (
        ("cut off", "truncated", text[: len(text) // 2]),
        ("foreign", "not a Predis model", json.dumps({"weights": [1, 2]})),
        ("unsigned", "not signed", json.dumps({name: value for name, value in good.items() if not name.startswith("sign")})),
        ("another version", "version", json.dumps({**good, "version": 99})),
        ("another's table", "corrupt", json.dumps({**good, "table": other["table"]})),
        ("another's signature", "sign", json.dumps({**good, "signature": other["signature"]})),
    ):
        (place.folder / "bad.json").write_text(content)
        place.refuses(what, cause, "ctl", *place.addr(), "models", "add", place.folder / "bad.json")
    place.checks.that(place.listed() == before, "a bad file changed the list of models")


def bad_terms(place: Place) -> None:
    """Experiments and thresholds that make no sense."""
    ctl, model = ["ctl", *place.addr()], place.add(7)
    for share in ("120%", "100%", "0%", "nan%"):
        place.refuses(f"share {share}", "50%", *ctl, "experiments", "start", model, "--share", share)
    place.refuses("promotion without a trial", "candidate", *ctl, "experiments", "promote", model)
    place.refuses("rollback of a candidate", "candidate", *ctl, "models", "roll-back", model)
    place.refuses("an unknown id", "no model", *ctl, "experiments", "start", "0" * 12)
    place.ctl("experiments", "stop", model)
    place.ctl("tenants", "create", "plain", "--policy", "lru", "--memory", "1mb")
    place.refuses("a tenant under lru", "learned", *ctl, "experiments", "start", place.add(8, "--tenant", "plain"))
    for value in ("distance=2", "loss=0", "votes=6", "votes=1.5", "stability=nan", "colour=1", "distance"):
        place.refuses(value, "drift-thresholds", *ctl, "config", "set", "drift-thresholds", value)
    place.ctl("config", "set", "drift-thresholds", "distance=0.2,votes=3")


def signers(place: Place) -> None:
    """Only those who are named may sign."""
    ctl = ["ctl", *place.addr()]
    own, strange = place.model(9), place.model(10, "--key", place.folder / "strange.key")
    place.refuses("a short key", "64 hex", *ctl, "config", "set", "model-signers", "abc")
    place.ctl("config", "set", "model-signers", json.loads(own.read_text())["signer"])
    place.refuses("a stranger's model", "model-signers", *ctl, "models", "add", strange)
    model = place.ctl("models", "add", own)["model"]
    place.everywhere(candidate=model)
    place.ctl("experiments", "stop", model)


def shadows(place: Place) -> None:
    """What nodes have learned, and what their shadows say in three places."""
    that, out = place.checks.that, place.folder / "learned.json"
    lab.until("nodes have learned enough", 60, lambda: place.ctl("models", "learn", "--out", out), 1)
    place.run("replay", place.folder / "1.csv", "--cache-size", "10%", "--policy", "learned", "--model", out)
    place.everywhere(candidate=place.ctl("models", "train")["model"])
    for number, node in enumerate(place.nodes):
        (tenant,) = [of for of in place.ctl("models", "shadows", node=number)["tenants"] if of["tenant"] == "default"]
        ratios = {shadow["policy"]: shadow["hit_ratio"] for shadow in tenant["shadows"]}
        with redis.Redis("127.0.0.1", node.resp) as client:
            info = client.info("shadows")
        page = dict(line.rsplit(" ", 1) for line in lab.http(node.metrics, "/metrics")[1].splitlines() if " " in line)
        for policy in ("lru", "lfu", "s3fifo", "learned"):
            metric = float(page[f'predis_shadow_hit_ratio{{tenant="default",policy="{policy}"}}'])
            seen = [ratios[policy], info[f"shadow_{policy}"]["hit_ratio"], metric]
            that(min(seen) > 0 and max(seen) - min(seen) < 0.05, f"{policy} by ctl, INFO and metrics: {seen}")


def hints(place: Place) -> None:
    """The same by a cluster client and by a plain one."""
    node = place.cluster("512kb")[0]
    with redis.RedisCluster("127.0.0.1", node.resp) as cluster, redis.Redis("127.0.0.1", node.proxy) as proxy:
        hinted(place, cluster, "cluster")
        hinted(place, proxy, "proxy")
        place.ctl("tenants", "update", "default", "--policy", "lru")
        proxy.set("plain", VALUE)
        lab.until("lru ignores hints", 5, lambda: proxy.execute_command("PREDIS.HINT", "plain", "KEEP") == b"ignored")


def hinted(place: Place, client: redis.Redis | redis.RedisCluster, way: str) -> None:
    """Each reply, and who is left after a flood."""
    that = place.checks.that

    def hint(*words: object) -> str:
        try:
            return client.execute_command("PREDIS.HINT", *words).decode()
        except redis.ResponseError as error:
            return f"error: {error}"

    client.flushall()
    that(hint("absent", "KEEP") == "missing", f"{way}: a hint for no key")
    client.set("timed", VALUE, ex=100)
    that(hint("timed", "KEEP", 86400) == "kept" and 90 < client.ttl("timed") <= 100, f"{way}: a hint changes an expiry")
    for words in ((), ("LATER",), ("KEEP", -1), ("KEEP", 86401), ("KEEP", "x"), ("KEEP", 1, 1)):
        that((said := hint("timed", *words)).startswith("error"), f"{way}: {words} gets {said}")
    kinds = (("keep", "kept", 30), ("SOON", "expected", 30), ("DROP", "demoted", 0))
    for kind, reply, _ in kinds:
        replies = {client.set(f"{kind}:{n}", VALUE) and hint(f"{kind}:{n}", kind) for n in range(30)}
        that(replies == {reply}, f"{way}: {kind} gets {replies}")
    for batch in range(100):
        pipeline = client.pipeline(transaction=False)
        for n in range(150):
            pipeline.set(f"flood:{batch}:{n}", VALUE).get(f"flood:{batch}:{n}")
        pipeline.execute()
    for kind, _, wanted in kinds:
        left = sum(client.exists(f"{kind}:{n}") for n in range(30))
        that(left == wanted, f"{way}: {left} of 30 keys with {kind} outlast a flood")
    client.flushall()
    many = [client.set(f"{{one}}{n}", "v") and hint(f"{{one}}{n}", "KEEP") for n in range(20)]
    that(many == ["kept"] * 16 + ["full"] * 4, f"{way}: 20 hints in one partition get {many}")
