"""Ask documents: passages with embeddings in a graph, found by meaning and by what they refer to.

    python examples/documents.py "Who mends the machine that helps in mist?"

It needs a database (``rayft``, or its address in RAYFT_ADDRESS) and

    pip install 'ray[data]' onnxruntime 'tokenizers>=1' huggingface_hub

The first run downloads a model of 90 MB (all-MiniLM-L6-v2) from Hugging Face. Texts are cut into
passages and embedded by Ray Data. The graph has

    (:Document {title}) -[:HAS]-> (:Passage {text, number, embedding}) -[:MENTIONS]-> (:Document)

A question finds the nearest passages by a vector index. Then it follows MENTIONS to the documents
that they speak of. So it also finds what the question has no word for. Give what is printed to a
language model, as context for its answer.
"""

import re
import sys
from collections.abc import Iterator
from typing import Any

import numpy as np

import rayft

PACKAGES = "'ray[data]' onnxruntime 'tokenizers>=1' huggingface_hub"

MODEL, DIMENSIONS, TOKENS_MAX = "Xenova/all-MiniLM-L6-v2", 384, 256
SENTENCES = 2  # in a passage

# Written for this example.
DOCUMENTS = {
    "Lighthouse": """The tower on the cape shows a white flash every ten seconds. Crews see it from
        twenty miles away and know where the coast begins. In thick weather the light is of little
        use. The keepers then start the Foghorn.""",
    "Foghorn": """Two long tones sound each minute while the mist lasts. The machine runs on
        compressed air from a tank in the cellar. Anna Berg repaired it after the great storm and
        has looked after it since.""",
    "Pilot boat": """Large vessels stop outside the reef and wait for a pilot. He climbs up a rope
        ladder and guides them through the narrow channel. The boat leaves the Harbour whatever the
        hour.""",
    "Harbour": """Forty fishing boats have their place behind the stone wall. The market opens at
        six in the morning. Its best customers are the cooks of the town.""",
    "Bakery": """The oven is lit at three o'clock. Rye bread takes an hour, and rolls take twelve
        minutes. The first loaves go to the crews at the Harbour.""",
}

INDEX = f"""
CREATE VECTOR INDEX passages IF NOT EXISTS FOR (p:Passage) ON (p.embedding) OPTIONS {{indexConfig:
  {{`vector.dimensions`: {DIMENSIONS}, `vector.similarity_function`: 'cosine'}}
}}
"""
WRITE = """
MERGE (d:Document {title: row.title})
MERGE (d)-[:HAS]->(p:Passage {number: row.number})
SET p.text = row.text, p.embedding = row.embedding
"""
LINK = """
MATCH (d:Document)-[:HAS]->(p:Passage), (other:Document)
WHERE other <> d AND p.text CONTAINS other.title
MERGE (p)-[:MENTIONS]->(other)
"""
ASK = """
CALL db.index.vector.queryNodes('passages', $count, $question) YIELD node, score
MATCH (d:Document)-[:HAS]->(node)
OPTIONAL MATCH (node)-[:MENTIONS]->(other:Document)-[:HAS]->(further:Passage)
WITH d, node, score, other, further ORDER BY further.number
RETURN d.title AS title, node.text AS text, score,
       other.title AS mentioned, collect(further.text) AS further
ORDER BY score DESC, mentioned
"""


def passages(title: str, text: str) -> Iterator[dict[str, Any]]:
    """Some sentences each."""
    sentences = re.split(r"(?<=[.!?])\s+", " ".join(text.split()))
    for number, start in enumerate(range(0, len(sentences), SENTENCES)):
        part = " ".join(sentences[start : start + SENTENCES])
        yield {"title": title, "number": number, "text": part}


class Embedder:
    """The model. Ray makes one for each of its processes that embed."""

    def __init__(self) -> None:
        import onnxruntime
        from huggingface_hub import hf_hub_download
        from tokenizers import Tokenizer

        self._tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json")).compile()
        self._model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"))

    def embed(self, texts: list[str]) -> np.ndarray:
        """One row of length 1 for each text: the mean of its tokens' vectors."""
        found = self._tokenizer.encode_batch(texts, padding=None, truncation=None)
        tokens = [list(one.ids)[:TOKENS_MAX] for one in found]
        width = max(map(len, tokens))
        ids = np.array([one + [0] * (width - len(one)) for one in tokens], np.int64)
        mask = np.array([[i < len(one) for i in range(width)] for one in tokens], np.int64)
        inputs = {"input_ids": ids, "attention_mask": mask, "token_type_ids": np.zeros_like(ids)}
        (states, *_) = self._model.run(None, inputs)
        vectors = (states * mask[:, :, None]).sum(1) / mask.sum(1, keepdims=True)
        return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)

    def __call__(self, batch: dict[str, Any]) -> dict[str, Any]:
        return {**batch, "embedding": self.embed(list(batch["text"]))}


def main(question: str) -> None:
    try:
        import ray.data

        embedder = Embedder()  # downloads the model
    except ImportError as error:
        sys.exit(f"{error}. This program needs: pip install {PACKAGES}")
    texts = ray.data.from_items([{"title": t, "text": text} for t, text in DOCUMENTS.items()])
    cut = texts.flat_map(lambda row: list(passages(row["title"], row["text"])))
    embedded = cut.map_batches(Embedder, concurrency=1, batch_size=32)
    with rayft.connect() as db:
        db.run(INDEX)
        db.write(embedded, WRITE)
        db.run(LINK)
        vector = embedder.embed([question])[0]
        for found in db.run(ASK, question=vector, count=2):
            print(f"{found['score']:.2f}  {found['title']}: {found['text']}")
            for text in found["further"]:
                print(f"      -> {found['mentioned']}: {text}")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(f'usage: python {sys.argv[0]} "a question"')
    main(sys.argv[1])
