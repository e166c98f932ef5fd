"""mem0's Valkey store."""

import os

from mem0.vector_stores.valkey import ValkeyDB
from minilm import DIMENSIONS, PARAPHRASE, QUESTION, UNRELATED, embed

URL = os.environ["REDIS_URL"]
USER = {"user_id": "u-1@example.com"}

texts = [QUESTION, UNRELATED]
payloads = [{"data": text, "hash": str(len(text)), **USER} for text in texts]
ValkeyDB(URL, "memories", DIMENSIONS).insert([embed(text) for text in texts], payloads, ["first", "second"])
# A second start finds the index.
store = ValkeyDB(URL, "memories", DIMENSIONS)
assert [hit.payload["data"] for hit in store.search(PARAPHRASE, embed(PARAPHRASE), filters=USER)] == texts
assert not store.search(PARAPHRASE, embed(PARAPHRASE), filters={"user_id": "u-2"})
store.update("second", embed(PARAPHRASE), {"data": PARAPHRASE, "hash": "3", **USER})
assert store.search(PARAPHRASE, embed(PARAPHRASE), top_k=1)[0].id == "second"
store.delete("second")
assert [memory.id for memory in store.list(USER)[0]] == ["first"]
store.reset()
store.delete_col()
