"""LiteLLM: two gateways share the rate limit of an API key that belongs to a team. The model's reply is LiteLLM's mock."""

import json
import os
import secrets
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import urlparse

import rounds

LIMIT = 5
CLIENTS = 8
START_TIMEOUT_S = 300

AUTHENTICATION = f"""
from litellm.proxy._types import UserAPIKeyAuth

async def check(request, api_key):
    return UserAPIKeyAuth(api_key=api_key, rpm_limit={LIMIT}, team_id="team", team_rpm_limit=1_000_000)
"""


def start_gateway(config: Path) -> int:
    """Starts a gateway, and returns its port."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port: int = probe.getsockname()[1]
    command = [Path(sys.executable).with_name("litellm"), "--config", config, "--host", "127.0.0.1", "--port", str(port)]
    # It would otherwise download its table of prices.
    variables = {"LITELLM_LOCAL_MODEL_COST_MAP": "True", "LITELLM_MASTER_KEY": f"sk-{secrets.token_hex(32)}"}
    subprocess.Popen(command, env=os.environ | variables)
    return port


def wait_until_listening(port: int) -> None:
    """Waits for a gateway to start."""
    deadline = time.monotonic() + START_TIMEOUT_S
    while True:
        try:
            socket.create_connection(("127.0.0.1", port)).close()
            return
        except ConnectionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def complete(port: int, api_key: str) -> int:
    """Requests a completion, and returns the HTTP status."""
    body = json.dumps({"model": "mock", "messages": [{"role": "user", "content": "Hello"}]}).encode()
    headers = {"Authorization": f"Bearer {api_key}", "Content-Type": "application/json"}
    request = urllib.request.Request(f"http://127.0.0.1:{port}/v1/chat/completions", body, headers)
    try:
        with urllib.request.urlopen(request, timeout=rounds.JOB_TIMEOUT_S) as response:
            return int(response.status)
    except urllib.error.HTTPError as error:
        return error.code


def write_config() -> Path:
    """Writes the gateways' files, and returns the path of their configuration."""
    server = urlparse(rounds.URL)
    config: dict[str, Any] = {
        "model_list": [{"model_name": "mock", "litellm_params": {"model": "openai/mock", "mock_response": "Hi"}}],
        "general_settings": {"custom_auth": "authentication.check"},
        "litellm_settings": {"cache": True, "cache_params": {"type": "redis", "host": server.hostname, "port": server.port}},
    }
    Path("authentication.py").write_text(AUTHENTICATION)
    path = Path("gateway.yaml").resolve()
    path.write_text(json.dumps(config))
    return path


def job(number: int) -> None:
    """Runs one round."""
    with ThreadPoolExecutor(CLIENTS) as pool:
        statuses = pool.map(lambda index: complete(ports[index % 2], f"sk-round-{number}"), range(3 * LIMIT))
        rounds.expect("statuses", sorted(statuses), [200] * LIMIT + [429] * (2 * LIMIT))


if __name__ == "__main__":
    config_path = write_config()
    ports = [start_gateway(config_path) for _ in range(2)]
    for gateway_port in ports:
        wait_until_listening(gateway_port)
    rounds.run(job)
