"""RedisVL's semantic cache, message histories and router."""

import asyncio
import os

from minilm import PARAPHRASE, QUESTION, UNRELATED, embed
from redisvl.extensions.cache.llm import SemanticCache
from redisvl.extensions.message_history import MessageHistory, SemanticMessageHistory
from redisvl.extensions.router import Route, SemanticRouter
from redisvl.query.filter import Num, Tag
from redisvl.utils.vectorize import CustomVectorizer

URL = os.environ["REDIS_URL"]
VECTORIZER = CustomVectorizer(embed)


def open_cache():
    fields = [{"name": "user", "type": "tag"}, {"name": "age", "type": "numeric"}]
    return SemanticCache(redis_url=URL, vectorizer=VECTORIZER, ttl=60, filterable_fields=fields)


key = open_cache().store(QUESTION, "Paris", metadata={"tokens": 3}, filters={"user": "u-1@example.com", "age": 4})
# A second start compares FT.INFO with the schema.
cache = open_cache()
assert [(hit["response"], hit["metadata"]) for hit in cache.check(PARAPHRASE)] == [("Paris", {"tokens": 3})]
assert not cache.check(UNRELATED)
assert cache.check(PARAPHRASE, filter_expression=(Tag("user") == "u-1@example.com") & (Num("age") > 3))
assert not cache.check(PARAPHRASE, filter_expression=Tag("user") == "u-2@example.com")
cache.update(key, response="It is Paris")
assert asyncio.run(cache.acheck(vector=embed(QUESTION)))[0]["response"] == "It is Paris"
cache.clear()
assert not cache.check(QUESTION)
cache.delete()

semantic = SemanticMessageHistory("semantic", redis_url=URL, vectorizer=VECTORIZER)
for history in (MessageHistory("plain", redis_url=URL), semantic):
    history.store(QUESTION, "Paris")
    history.store(UNRELATED, "Slowly")
    history.add_message({"role": "user", "content": "Elsewhere"}, session_tag="other-session")
    assert history.get_recent(top_k=3, as_text=True) == ["Paris", UNRELATED, "Slowly"]
    history.drop()
    assert len(history.messages) == 3
assert semantic.get_relevant(PARAPHRASE, as_text=True)[0] == QUESTION
semantic.clear()
assert not semantic.messages

routes = [Route(name="geography", references=[QUESTION, "Where is Peru?"]), Route(name="baking", references=[UNRELATED])]
router = SemanticRouter("topics", routes, vectorizer=VECTORIZER, redis_url=URL)
assert router(PARAPHRASE).name == "geography"
router.delete()
