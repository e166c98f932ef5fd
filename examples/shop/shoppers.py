"""The generated visitors of the shop."""

import random
from collections.abc import Iterator
from itertools import accumulate

import database

HOME_SHARE = 0.05
CATEGORY_SHARE = 0.04

# The popularity of a product falls with its rank to this power.
SKEW = 0.6


def paths(seed: int) -> Iterator[str]:
    """Yields the paths that visitors request. A category's page is less popular than most of the cached products."""
    chance = random.Random(seed)
    products = range(database.PRODUCTS)
    weights = list(accumulate((rank + 1) ** -SKEW for rank in products))
    while True:
        draw = chance.random()
        if draw < HOME_SHARE:
            yield "/"
        elif draw < HOME_SHARE + CATEGORY_SHARE:
            yield f"/category/{chance.randrange(database.CATEGORIES)}"
        else:
            yield f"/product/{chance.choices(products, cum_weights=weights)[0]}"
