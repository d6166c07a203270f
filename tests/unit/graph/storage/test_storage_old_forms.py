"""Bytes that older releases wrote, as they wrote them: logs and snapshots outlive a version."""

import struct
import zlib
from base64 import b64decode
from io import BytesIO

import zstandard

from rayft.graph.storage.digest import digest
from rayft.graph.storage.schema import ConstraintInfo
from rayft.graph.storage.snapshot import read_snapshot
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import decode, encode
from rayft.graph.values.vector import Vector
from tests.unit.graph.storage.test_storage_snapshot import framed

# Every schema operation that there was when uniqueness of nodes was the only constraint.
SCHEMA = """
UlcBAAYAAAAJAQQAbWluZQUAcmFuZ2UEAG5vZGUEAFVzZXICAAQAbmFtZQMAYWdlCQAKAGluZGV4X0NpdHkFAGxh
YmVsBABub2RlBABDaXR5AAAJAA8AaW5kZXhfQ2l0eV9uYW1lBQByYW5nZQQAbm9kZQQAQ2l0eQEABABuYW1lCwAS
AGNvbnN0cmFpbnRfVXNlcl9pZAYAdW5pcXVlBABub2RlBABVc2VyAQACAGlkCgEEAG1pbmUMAQQAZ29uZShG4sg="""

# The graph that came of it, with two users who know one another: the image and the digest.
IMAGE = """
UkFZRlRHUkYCAAAAAQQeAQAAoAAAANSrngYotS/9YB4AtQQAIkocHWBFqzFQRnKCya98En62BV3cWoiiKArRQVIy
GkkBTn/0n5dwMQC6zC9wyl7CxeJqexHucvyFXx1k2/tVKm0ZId2yf0py0ZJfNVENFpBu9R/86liFv3L6o0TaH0il
bUooEAfDr/7TRDX+9BKuP/3oMwoNAFMVsiPOQ4xxW2Ew1fXgsNVhe4ywMNAr5x0iKhMw2gDaAgQMAgAAFwAAALx0
890otS/9YAwBbQAAIAAAwAACAPtAYRhgAQMEDAIAABcAAABP5AHrKLUv/WAMAW0AACAAAMAAAgD7QGEYYAEEBCwQ
AAAyAAAAQQE4aCi1L/1gLA9FAQDIAAAAAAEABAQAAgAAAAUBAAAAYWIAAAAAAAQALWkq4LRa/8APGBQBBAQoEAAA
JwAAADuhCwkotS/9YCgP7QAAmAIAAAABAAICAAEAAgAAAAAAAAADEAADFoA+4CIFBCIAAAAeAAAAFPl8SSi1L/0g
Iq0AAHAAAAEAAQABAAAAAAAAAANQAgBrhwYEIBAAACMAAACurjaXKLUv/WAgD80AAIADAAAAAQACAOQHAAAAAAAA
AgADADqGQREHAAgAAAAIAAAAgSXv+QcAAAAAAAAA"""
DIGEST = "478bc1e898ada3f01565416f801a06a3"


def load() -> Root:
    root = Root.empty()
    root.apply(decode(b64decode(SCHEMA)))
    write_set = WriteSet()
    names = {"id": Vector.from_values([1, 2]), "name": Vector.from_values(["a", "b"])}
    write_set.create_nodes([0, 1], ("User",), names)
    write_set.create_relationships([0], "KNOWS", [0], [1], {"since": Vector.from_values([2020])})
    root.apply(write_set)
    return root


def test_schema_operations_are_read_and_written_as_ever() -> None:
    write_set = decode(b64decode(SCHEMA))
    assert encode(write_set) == b64decode(SCHEMA)
    assert digest(load()).hex() == DIGEST


def test_a_snapshot_is_read() -> None:
    root = read_snapshot([b64decode(IMAGE)])
    assert digest(root).hex() == DIGEST
    assert [index.name for index in root.indexes()] == [
        "index_City",
        "index_City_name",
        "constraint_User_id",
    ]
    assert root.constraints() == [
        ConstraintInfo("constraint_User_id", "unique", "node", "User", ("id",))
    ]
    index = root.find_index("User", ("id",))
    assert index is not None
    assert root.index_lookup_one(index, (2,)) == [1]


def test_an_image_of_version_1_is_read() -> None:
    """It had zlib's compression, under another flag; nothing else differed from version 2."""
    image = BytesIO(b64decode(IMAGE))
    old = [image.read(12)[:8] + struct.pack("<HH", 1, 0)]
    while head := image.read(14):
        tag, flags, raw_length, length = struct.unpack_from("<BBII", head)
        stored = image.read(length)
        packed = zlib.compress(zstandard.decompress(stored) if flags & 4 else stored)
        old.append(framed(tag, 1, raw_length, packed))
    assert digest(read_snapshot(old)).hex() == DIGEST
