"""An index of generated products, and the results that it must return."""

import numpy as np

DIMENSIONS = 64
WORDS = ["red", "green", "tea", "cup", "running", "shoe", "map"]


def create(client, algorithm="HNSW"):
    vector_field = f"v VECTOR {algorithm} 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC L2"
    return client.execute_command(f"FT.CREATE products PREFIX 1 product: SCHEMA title TEXT kind TAG n NUMERIC {vector_field}")


def vector(number):
    return np.random.default_rng(number).random(DIMENSIONS, dtype=np.float32)


def product(number):
    title = " ".join(WORDS[number // divisor % len(WORDS)] for divisor in range(1, 2 + number % 4))
    return {"title": title, "kind": number % 3, "n": number, "v": vector(number).tobytes()}


def add(client, numbers):
    pipeline = client.pipeline(transaction=False)
    for number in numbers:
        pipeline.hset(f"product:{number}", mapping=product(number))
    pipeline.execute()


def search(client, query, *options):
    return client.execute_command("FT.SEARCH", "products", query, *options, "DIALECT", 2)


def numbers(client, query="*", *options):
    """Returns the numbers in the keys of all matches, in their order."""
    reply = search(client, query, "NOCONTENT", "LIMIT", 0, 100_000, *(options or ("SORTBY", "n")))
    assert reply["total_results"] == len(reply["results"])
    return [int(result["id"].split(":")[1]) for result in reply["results"]]


def nearest(client, number, count=1, within="*"):
    return numbers(client, f"{within}=>[KNN {count} @v $v]", "PARAMS", 2, "v", vector(number).tobytes())


def info(client):
    return client.execute_command("FT.INFO", "products")


def stored(client):
    return sorted(int(key.split(":")[1]) for key in client.keys("product:*"))
