"""cashews: a cached function, `set_many` and tags. It only logs errors, so every write is read back."""

import rounds
from cashews import cache

calls: list[int] = []


@cache(ttl="10m", key="square:{number}", tags=["squares"])
async def square(number: int) -> int:
    """Records each call that the cache did not serve."""
    calls.append(number)
    return number * number


async def job(number: int) -> None:
    """Runs one round."""
    values = {f"item:{number}:{index}": [index] for index in range(20)}
    await cache.set_many(values, expire=600)
    rounds.expect("get_many", list(await cache.get_many(*values)), list(values.values()))

    calls.clear()
    rounds.expect("results", [await square(number), await square(number)], [number * number] * 2)
    rounds.expect("calls", calls, [number])
    await cache.delete_tags("squares")
    await square(number)
    rounds.expect("calls after delete_tags", calls, [number, number])


if __name__ == "__main__":
    cache.setup(rounds.URL)
    rounds.run_async(job)
