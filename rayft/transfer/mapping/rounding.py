"""Finds the decimals that a saved mapping would round although nobody has chosen that.

The type ``double`` of a mapping is mostly a guess from earlier rows. So it rounds only if its entry
says ``round: true``, which a saved mapping has where a flag or a header has named the type.
"""

from collections.abc import Collection
from dataclasses import replace

from rayft.transfer.entities import FileProblem
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.sources.cells import DECIMAL
from rayft.transfer.sources.spool import SpooledTable
from rayft.transfer.sources.sql_tables import SqlTable
from rayft.transfer.tables.csv_columns import NATIVE
from rayft.transfer.tables.footers import without_footers
from rayft.transfer.tables.table import Table
from rayft.transfer.tables.type_guess import TypeGuess


def exact_columns(table: Table, mapping: TableMapping, chosen: Collection[str]) -> list[str]:
    """The columns that are stored as floats and must not be rounded: all but the ``chosen``."""
    columns = ((name, mapping.column(name)) for name in table.header if name not in chosen)
    if isinstance(table, SqlTable):
        decimals = {one.name for one in table.selected if one.type.name == DECIMAL}
        columns = (pair for pair in columns if pair[0] in decimals)
    # A SQL column without an entry has the type native, in which a decimal is a float, too.
    kinds = ("double", "double[]", *[NATIVE] * isinstance(table, SpooledTable))
    return [name for name, column in columns if column.name and column.type in kinds]


def refuse_rounding(table: Table, mapping: TableMapping, chosen: Collection[str]) -> None:
    """Raise ``FileProblem`` if a Float would round a value of one of the ``exact_columns``."""
    names = exact_columns(table, mapping, chosen)
    if isinstance(table, SpooledTable):
        table.read_as = {name: column.type for name, column in mapping.columns.items()}
        examples = {name: table.rounded_decimal(name) for name in names}
    else:
        examples = _rounded_cells(table, mapping, names) if names else {}
    for name, example in examples.items():
        if example:
            raise FileProblem(
                f"{table.origin}: a Float would round {example} in the column {name!r}. In the "
                "mapping file, give it the type string to keep all digits, or add 'round: true' to "
                "its entry, as in {type: double, round: true}"
            )


def _rounded_cells(table: Table, mapping: TableMapping, names: list[str]) -> dict[str, str]:
    guesses = {name: TypeGuess(table, None) for name in names}
    for block in without_footers(table) if mapping.skip_footer else table.blocks():
        for name, guess in guesses.items():
            cells = block.columns[table.header.index(name)]
            guess.see(block.lines, mapping.column(name).cleaned(cells))
    # A name such as "code" would make the guess take the column for text.
    unnamed = {name: replace(mapping.column(name), name="") for name in names}
    return {name: guess.result(unnamed[name], {"."}).rounded for name, guess in guesses.items()}
