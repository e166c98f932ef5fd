"""The caches, the chat history and the vector store of langchain-redis."""

import os

from langchain_core.embeddings import Embeddings
from langchain_core.outputs import Generation
from langchain_redis import RedisCache, RedisChatMessageHistory, RedisSemanticCache, RedisVectorStore
from minilm import PARAPHRASE, QUESTION, UNRELATED, embed, embed_all
from redisvl.query.filter import Tag

URL = os.environ["REDIS_URL"]


class MiniLM(Embeddings):
    def embed_documents(self, texts):
        return embed_all(texts).tolist()

    def embed_query(self, text):
        return embed(text)


for cache, prompt in [(RedisCache(URL), QUESTION), (RedisSemanticCache(MiniLM(), URL), PARAPHRASE)]:
    cache.update(QUESTION, "model", [Generation(text="Paris")])
    assert cache.lookup(prompt, "model")[0].text == "Paris"
    assert not cache.lookup(UNRELATED, "model")
    cache.clear()
    assert not cache.lookup(prompt, "model")

history = RedisChatMessageHistory("session-1", URL)
history.add_user_message(QUESTION)
history.add_ai_message("Paris")
# The index exists by now, so this history reads its definition from FT.INFO.
RedisChatMessageHistory("session-2", URL).add_user_message("The capital of Peru")
assert [message.content for message in history.messages] == [QUESTION, "Paris"]
assert [message["content"] for message in history.search_messages("capital")] == [QUESTION]
history.clear()
assert len(history) == 0

for storage in ("hash", "json"):
    schema = [{"name": "topic", "type": "tag"}]
    store = RedisVectorStore(MiniLM(), redis_url=URL, index_name=storage, storage_type=storage, metadata_schema=schema)
    store.add_texts([QUESTION, UNRELATED], [{"topic": "cities"}, {"topic": "food"}], keys=["first", "second"])
    [(document, distance)] = store.similarity_search_with_score(PARAPHRASE, k=1)
    assert (document.page_content, document.metadata["topic"], distance < 0.1) == (QUESTION, "cities", True)
    assert store.similarity_search(PARAPHRASE, filter=Tag("topic") == "food")[0].page_content == UNRELATED
    assert len(store.max_marginal_relevance_search(PARAPHRASE, k=2)) == 2
    store.delete(["first"])
    assert [document.page_content for document in store.similarity_search(PARAPHRASE)] == [UNRELATED]
