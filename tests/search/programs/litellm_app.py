"""LiteLLM's semantic cache, in front of a provider that numbers its completions."""

import itertools
import os

import litellm
from minilm import PARAPHRASE, QUESTION, UNRELATED, embed

NUMBERS = itertools.count(1)


class Provider(litellm.CustomLLM):
    def completion(self, *_, **__):
        return litellm.ModelResponse(choices=[{"message": {"role": "assistant", "content": str(next(NUMBERS))}}])

    def embedding(self, *_, **request):
        text = "".join(request["input"])
        return litellm.EmbeddingResponse(data=[{"object": "embedding", "index": 0, "embedding": embed(text)}])


def ask(prompt):
    return litellm.completion("own/counter", [{"role": "user", "content": prompt}]).choices[0].message.content


litellm.custom_provider_map = [{"provider": "own", "custom_handler": Provider()}]
litellm.cache = litellm.Cache(
    type="redis-semantic",
    redis_url=os.environ["REDIS_URL"],
    similarity_threshold=0.8,
    redis_semantic_cache_embedding_model="own/minilm",
)
answers = [ask(prompt) for prompt in (QUESTION, QUESTION, PARAPHRASE, UNRELATED)]
assert answers == ["1", "1", "1", "2"], answers
