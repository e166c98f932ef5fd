"""channels_redis: direct and group messages between the channel layers of two servers."""

import asyncio
from typing import Any

import rounds
from channels_redis.core import RedisChannelLayer

layers = [RedisChannelLayer(hosts=[rounds.URL]) for _ in range(2)]


async def receive(layer: Any, channel: str) -> Any:
    """Returns the channel's next message."""
    return await asyncio.wait_for(layer.receive(channel), rounds.JOB_TIMEOUT_S)


async def job(number: int) -> None:
    """Runs one round."""
    group = f"room-{rounds.INSTANCE}-{number}"
    members = [(layer, await layer.new_channel()) for layer in layers]
    for layer, channel in members:
        await layer.group_add(group, channel)
    message = {"type": "chat.message", "text": f"to everyone in {number}"}
    await layers[0].group_send(group, message)
    for layer, channel in members:
        rounds.expect("group message", await receive(layer, channel), message)

    # The second member leaves, so its next message must be the direct one.
    layer, channel = members[1]
    await layer.group_discard(group, channel)
    await layers[0].group_send(group, message)
    direct = {"type": "chat.message", "text": f"to one in {number}"}
    await layers[0].send(channel, direct)
    rounds.expect("direct message", await receive(layer, channel), direct)
    rounds.expect("second group message", await receive(*members[0]), message)


if __name__ == "__main__":
    rounds.run_async(job)
