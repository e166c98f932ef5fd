"""LangGraph's checkpointers and its store."""

import asyncio
import operator
import os
import uuid
from typing import Annotated, TypedDict

from langgraph.checkpoint.redis import AsyncRedisSaver, AsyncShallowRedisSaver, RedisSaver, ShallowRedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore
from langgraph.types import Command, interrupt
from minilm import DIMENSIONS, PARAPHRASE, QUESTION, UNRELATED, embed_all

URL = os.environ["REDIS_URL"]


class State(TypedDict):
    steps: Annotated[list, operator.add]


def compile_graph(saver):
    builder = StateGraph(State)
    builder.add_sequence([("plan", lambda _: {"steps": ["plan"]}), ("ask", lambda _: {"steps": [interrupt("go on?")]})])
    return builder.add_edge(START, "plan").compile(checkpointer=saver)


def new_thread():
    return {"configurable": {"thread_id": str(uuid.uuid4())}}


async def resume_asynchronously(saver_type):
    async with saver_type.from_conn_string(URL) as saver:
        await saver.asetup()
        thread = new_thread()
        await compile_graph(saver).ainvoke({"steps": []}, thread)
        assert await compile_graph(saver).ainvoke(Command(resume="yes"), thread) == {"steps": ["plan", "yes"]}


for saver_type, kept in [(RedisSaver, [2, 1, 0, -1]), (ShallowRedisSaver, [2])]:
    thread = new_thread()
    for request in ({"steps": []}, Command(resume="yes")):
        with saver_type.from_conn_string(URL) as saver:
            saver.setup()
            state = compile_graph(saver).invoke(request, thread)
            steps = [checkpoint.metadata["step"] for checkpoint in saver.list(thread)]
    assert state == {"steps": ["plan", "yes"]}
    assert steps == kept, steps
    with saver_type.from_conn_string(URL) as saver:
        saver.setup()
        saver.delete_thread(thread["configurable"]["thread_id"])
        assert not list(saver.list(thread))

for saver_type in (AsyncRedisSaver, AsyncShallowRedisSaver):
    asyncio.run(resume_asynchronously(saver_type))

index = {"dims": DIMENSIONS, "embed": lambda texts: embed_all(list(texts)).tolist(), "fields": ["text"]}
with RedisStore.from_conn_string(URL, index=index) as store:
    store.setup()
    memories = ("memories", "user-1")
    store.put(memories, "first-note", {"text": QUESTION, "topic": "cities"})
    store.put(memories, "second-note", {"text": UNRELATED, "topic": "food"})
    store.put(("memories", "user-2"), "first-note", {"text": PARAPHRASE})
    assert store.get(memories, "first-note").value["text"] == QUESTION
    assert [item.value["text"] for item in store.search(memories, query=PARAPHRASE)] == [QUESTION, UNRELATED]
    assert [item.key for item in store.search(memories, filter={"topic": "food"})] == ["second-note"]
    assert sorted(store.list_namespaces()) == [memories, ("memories", "user-2")]
    store.delete(memories, "first-note")
    assert store.get(memories, "first-note") is None
