"""Embeds sentences with sentence-transformers/all-MiniLM-L6-v2. Its ONNX export needs no PyTorch."""

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
DIMENSIONS = 384

QUESTION = "What is the capital of France?"
PARAPHRASE = "Which city is the capital of France?"
UNRELATED = "How do I bake sourdough bread?"

onnxruntime.disable_telemetry_events()
options = onnxruntime.SessionOptions()
options.add_session_config_entry("session.intra_op.allow_spinning", "0")
session = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options, ["CPUExecutionProvider"])
tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
tokenizer.enable_padding()


def embed_all(sentences):
    """Returns a matrix with a unit vector for each sentence."""
    encodings = tokenizer.encode_batch(sentences)
    ids = np.array([encoding.ids for encoding in encodings])
    mask = np.array([encoding.attention_mask for encoding in encodings])
    tokens = session.run(None, {"input_ids": ids, "attention_mask": mask, "token_type_ids": np.zeros_like(ids)})[0]
    sums = np.einsum("btd,bt->bd", tokens, mask.astype(np.float32))
    return sums / np.linalg.norm(sums, axis=1, keepdims=True)


def embed(sentence, **_):
    return embed_all([sentence])[0].tolist()
