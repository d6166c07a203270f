"""The analyzer "code" splits identifiers."""

import pytest

from rayft.graph.storage.index.analyzers import ANALYZERS, find_analyzer


@pytest.mark.parametrize(
    ("text", "terms"),
    [
        ("JSONDecoder", "json decoder jsondecoder"),
        ("json.decoder.raw_decode()", "json decoder raw decode rawdecode"),
        ("MAX_SIZE __init__ _", "max size maxsize init"),
        ("std::vec<T> a/b-c", "std vec t a b c"),
        ("base64Encode", "base 64 encode base64encode"),
        ("getURLsById", "get urls by id geturlsbyid"),
        ("URLIsValid APIs", "url is valid urlisvalid apis"),
        ("größeÄndern", "größe ändern größeändern"),
        ("E\u0301tatCivil", "e\u0301tat civil e\u0301tatcivil"),
        ("東京Tower", "東 京 tower"),
        ("", ""),
    ],
)
def test_terms(text: str, terms: str) -> None:
    assert find_analyzer("code")(text) == terms.split()


def test_a_prefix_is_spelled_like_a_whole_identifier() -> None:
    assert ANALYZERS["code"].normalize("Raw_dec") == "rawdec"
