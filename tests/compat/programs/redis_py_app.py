"""redis-py's `pipeline()`, which is a transaction by default, with and without WATCH."""

import concurrent.futures
from typing import Any

import rounds
from redis import Redis, WatchError

ACCOUNTS = 4
TRANSFERS = 10
OPENING_BALANCE = 100

client = Redis.from_url(rounds.URL, decode_responses=True)


def mixed_commands(number: int) -> None:
    """The replies come back in the order of the commands, and later commands see earlier writes."""
    name, visits, profile, log = (f"{kind}:{number}" for kind in ("name", "visits", "profile", "log"))
    pipe = client.pipeline()
    pipe.set(name, "ada").incr(visits).hset(profile, "city", "London").rpush(log, "a", "b").expire(log, 600)
    pipe.mget(name, visits).hgetall(profile).delete(name, visits).get(name)
    rounds.expect("replies", pipe.execute(), [True, 1, 1, 2, True, ["ada", "1"], {"city": "London"}, 2, None])


def watch_conflict(number: int) -> None:
    """A write to any one of the watched keys aborts the whole transaction."""
    watched = [f"watched:{number}:{index}" for index in range(4)]
    written = [f"written:{number}:{index}" for index in range(4)]
    for changed in watched:
        with client.pipeline() as pipe:
            pipe.watch(*watched)
            client.incr(changed)
            pipe.multi()
            for key in written:
                pipe.set(key, 1)
            try:
                pipe.execute()
            except WatchError:
                rounds.expect("keys written by an aborted transaction", client.exists(*written), 0)
            else:
                raise rounds.WrongResult(f"EXEC succeeded although {changed} had changed")


def transfers(number: int) -> None:
    """Concurrent optimistic transfers lose no update, and a reading transaction always sees the same total."""
    accounts = [f"account:{number}:{index}" for index in range(ACCOUNTS)]
    client.mset(dict.fromkeys(accounts, OPENING_BALANCE))

    def balances() -> list[int]:
        pipe = client.pipeline()
        for account in accounts:
            pipe.get(account)
        return [int(balance) for balance in pipe.execute()]

    def pay_first_account(payer: str) -> None:
        def transfer(pipe: Any) -> None:
            source, target = int(pipe.get(payer)), int(pipe.get(accounts[0]))
            pipe.multi()
            pipe.set(payer, source - 1).set(accounts[0], target + 1)

        for _ in range(TRANSFERS):
            client.transaction(transfer, payer, accounts[0])
            rounds.expect("total", sum(balances()), ACCOUNTS * OPENING_BALANCE)

    payers = accounts[1:]
    with concurrent.futures.ThreadPoolExecutor(len(payers)) as pool:
        list(pool.map(pay_first_account, payers))
    expected = [OPENING_BALANCE + TRANSFERS * len(payers)] + [OPENING_BALANCE - TRANSFERS] * len(payers)
    rounds.expect("balances", balances(), expected)


def job(number: int) -> None:
    """Runs one round."""
    mixed_commands(number)
    watch_conflict(number)
    transfers(number)


if __name__ == "__main__":
    rounds.run(job)
