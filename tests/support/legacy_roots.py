"""Writes a root as release 0.3.0 stored it, for the tests of ``actors/upgrade/roots``."""

from collections import defaultdict
from itertools import chain

import numpy as np

from rayft.actors.upgrade.roots.adjacency import _PATCH_HEAD, _TAIL_BIT
from rayft.actors.upgrade.roots.cells import _first_places
from rayft.actors.upgrade.roots.reader import OLD_VERSION
from rayft.graph.storage.adjacency.runs import TYPE_BITS, TYPE_MASK, offsets_of, ordered, taken
from rayft.graph.storage.base.blocks import Block, DirectoryWriter, put
from rayft.graph.storage.projections.catalog import catalog_parts
from rayft.graph.storage.snapshot import describe
from rayft.graph.storage.stored.cells import arrays_of, write_array
from rayft.graph.storage.stored.chunk_directories import write_directories
from rayft.graph.storage.stored.index_runs import write_entries
from rayft.graph.storage.stored.roots import _write_changes
from rayft.graph.storage.writes.repacking import _relocate

TAIL_MAX = 1_024
PATCH_ENTRIES_MAX = 16


def write_legacy_root(root, sink):
    """Like ``write_root``. It unpacks ``root``, because that release had no packs."""
    for of_nodes, entities in ((True, root.alive), (False, root.table)):
        for pack in entities.packing.packs.values():
            _relocate(root, of_nodes, range(pack.first, pack.last + 1), [])
    for array in arrays_of(root):
        array.is_stored |= bool(array.chunks)
    top, sides = DirectoryWriter(), stored_sides(root, sink)
    top.numbers(OLD_VERSION)
    top.data(describe(root))
    tallies = root.topology.tallies(len(root.type_names))
    top.numbers(root.alive.count, root.table.count, *tallies.flat)
    yield from write_arrays(root, len(sides), sink, top)
    for place in sorted(sides):
        top.numbers(place)
        yield from write_directories(sides[place], lambda part: part, sink, top)
    for index in root.schema.ordered:
        entries = root.ranges[index.info.name]
        top.numbers(index.distinct_keys(entries))
        top.directories.append((yield from write_entries(entries, sink)))
    yield from _write_changes(root.changes, sink, top)
    if root.triggers.by_name:
        top.numbers(len(root.triggers.by_name))
    for part in chain(root.triggers.parts(), catalog_parts(root.projections)):
        top.leaves.append(put(sink, part))
    return top.put(sink)


def write_arrays(root, side_count, sink, top):
    entities = {0: root.alive, len(root.label_names) + 1: root.table}
    arrays = {place: array for place, array in entities.items() if array.chunks}
    for first, table in _first_places(root):
        arrays |= {first + name: table.as_array(name) for name in table.used()}
    top.numbers(*map(root.labels_members.count, range(len(root.label_names))))
    top.numbers(len(arrays), side_count)
    for place in sorted(arrays):
        top.numbers(place)
        yield from write_array(arrays[place], sink, top)


def stored_sides(root, sink):
    """The stored parts by adjacency and group. The incoming adjacencies follow the outgoing."""
    sides = defaultdict(dict)
    for direction, side in enumerate(root.topology.sides()):
        for number, group in side.groups.copy().items():
            entries = keys, relationships, _ = group.entries(None, root.table)
            by_type = keys & TYPE_MASK, relationships, np.arange(len(keys))
            types, _, order = ordered(by_type, merges=False)
            for kind in np.unique(types).tolist():
                own = order[types == kind]
                middle = len(own) - len(own) % TAIL_MAX
                run, tail = taken(entries, np.sort(own[:middle])), taken(entries, own[middle:])
                sides[direction * len(root.type_names) + kind][number] = part_of(run, tail, sink)
    return sides


def part_of(run, tail, sink):
    blocks = []
    if size := len(run[0]):
        numbers = np.concatenate((offsets_of(run[0]), np.stack(run[1:], 1).ravel()), dtype=np.int64)
        blocks.append((Block(put(sink, numbers.tobytes())), size))
    size, data = len(tail[0]), np.array((tail[0] >> TYPE_BITS, *tail[1:]), np.int64).tobytes()
    if size > PATCH_ENTRIES_MAX:
        return (*blocks, (Block(put(sink, data)), size | _TAIL_BIT)), b""
    return tuple(blocks), _PATCH_HEAD.pack(0, size) + data if size else b""
