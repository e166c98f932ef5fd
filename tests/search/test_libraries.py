"""The libraries of AI applications work with their default settings. They use a real embedding model from Hugging Face."""

import os
import subprocess
from pathlib import Path

import pytest

from compat.libraries import python

PROGRAMS = Path(__file__).parent / "programs"
PACKAGES = [
    "redisvl==0.30.0",
    "langchain-redis==0.2.6",
    "langgraph==1.3.6",
    "langgraph-checkpoint-redis==0.5.2",
    "redis-om==1.2.0",
    "litellm==1.106.12",
    "onnxruntime==1.32.0",
    # LiteLLM imports these at a cache hit.
    "fastapi==0.170.4",
    "soundfile==0.14.0",
]


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("library", ["redisvl", "langchain", "langgraph", "litellm", "redis_om"])
def test_a_library_works(node, library):
    url = f"redis://127.0.0.1:{node.port}"
    # LiteLLM would download a price list otherwise.
    variables = {"REDIS_URL": url, "REDIS_OM_URL": url, "LITELLM_LOCAL_MODEL_COST_MAP": "true"}
    subprocess.check_call([*python(PACKAGES), PROGRAMS / f"{library}_app.py"], env=os.environ | variables)
