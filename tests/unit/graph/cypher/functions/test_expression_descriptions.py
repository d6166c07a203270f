"""SHOW FUNCTIONS has an entry for whatever can be called, and the entries say the truth."""

from rayft.graph.cypher.functions.descriptions import read_descriptions
from rayft.graph.cypher.functions.registry import descriptions, find_function, known_names
from rayft.graph.cypher.syntax.trees import AGGREGATES

# Read by the parser, so that no table of functions has them.
PARSED = {"allreduce", "property_exists", "all", "any", "none", "single", "reduce"}
PARSED |= {"file", "linenumber"}
# ``trim(c FROM s)``: what the parser makes of it has more arguments than can be written.
SPECIAL = {"trim", "coalesce"}


def test_every_function_is_described():
    described = {each.name.lower() for each in descriptions()}
    assert described == known_names() | PARSED


def test_signatures_have_the_numbers_of_arguments():
    for each in descriptions():
        assert each.text.endswith("."), each.name
        assert each.result, each.name
        function = find_function(each.name.lower())
        if function is None or each.name in SPECIAL:
            assert each.name.lower() in AGGREGATES | PARSED | SPECIAL | {"exists"}
            continue
        arguments = list(each.arguments())
        required = [name for name, _, default in arguments if default is None]
        assert (len(required), len(arguments)) == (function.min_args, function.max_args), each.name
        assert each.replaced_by is None or find_function(each.replaced_by.lower()), each.name


def test_a_signature_is_taken_apart():
    [found] = read_descriptions(
        "List", "f(a = 1 :: INTEGER | FLOAT, b :: LIST<ANY>) :: ZONED TIME\n    One.\n    Two.\n"
    )
    assert (found.name, found.text, found.result) == ("f", "One. Two.", "ZONED TIME")
    assert list(found.arguments()) == [("a", "INTEGER | FLOAT", "1"), ("b", "LIST<ANY>", None)]
    [reduce] = [each for each in descriptions() if each.name == "reduce"]
    names = [name for name, _, _ in reduce.arguments()]
    assert names == ["accumulator", "initial", "variable", "list", "expression"]
