"""The libraries of AI applications work with their default settings. They use a real embedding model from Hugging Face."""

import os
import subprocess
from pathlib import Path

import pytest

from compat import libraries

PROGRAMS = Path(__file__).parent / "programs"
PACKAGES = [
    "redisvl==0.30.0",
    "langchain-redis==0.2.6",
    "langgraph==1.3.6",
    "langgraph-checkpoint-redis==0.5.2",
    "redis-om==1.2.0",
    "litellm==1.106.12",
    "mem0ai==2.2.1",
    "valkey==6.2.0",
    "onnxruntime==1.32.0",
    "tokenizers==0.23.3",
    # LiteLLM imports these at a cache hit.
    "fastapi==0.170.4",
    "soundfile==0.14.0",
]


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("library", ["redisvl", "langchain", "langgraph", "litellm", "mem0", "redis_om"])
def test_a_library_works(node, library, tmp_path):
    url = f"redis://127.0.0.1:{node.port}"
    # LiteLLM would download a price list otherwise.
    variables = {"REDIS_URL": url, "REDIS_OM_URL": url, "LITELLM_LOCAL_MODEL_COST_MAP": "true"}
    variables |= {"MEM0_TELEMETRY": "false", "MEM0_DIR": str(tmp_path)}
    subprocess.check_call([*libraries.python(PACKAGES), PROGRAMS / f"{library}_app.py"], env=os.environ | variables)


@pytest.mark.slow
def test_the_vector_store_of_langchain_js_works(node):
    command = libraries.node(["@langchain/redis@1.1.2", "@langchain/core@1.5.7"])
    subprocess.check_call([*command, PROGRAMS / "langchain_app.js", f"redis://127.0.0.1:{node.port}"])
