"""Finds an error's GQLSTATUS and that of its cause, where the Neo4j code is too general.

Neo4j answers with a chain: a general status, and a particular one as its cause. Drivers show both.
The place that raises an error may give both (``graph/gql.py``). Otherwise they follow from its
code, or from openCypher's name of the error.
"""

from typing import Final

from rayft.graph.gql import Diagnostics

# The description of each status.
MEANINGS: Final = {
    "08N03": "failed to enforce access mode",
    "08N06": "protocol error",
    "08N10": "invalid server state",
    "08N11": "request error",
    "22000": "",
    "22003": "numeric value out of range",
    "22004": "null value not allowed",
    "22007": "invalid date, time, or datetime format",
    "22012": "division by zero",
    "22015": "interval field overflow",
    "22G03": "invalid value type",
    "22G05": "invalid date, time, or datetime function field name",
    "22G06": "invalid datetime function value",
    "22G08": "invalid duration function field value",
    "22G0I": "invalid duration field",
    "22N01": "invalid type",
    "22N03": "specified numeric value out of range",
    "22N04": "invalid input value",
    "22N07": "invalid pre-parser option key",
    "22N09": "conflicting pre-parser combination",
    "22N10": "invalid pre-parser option value",
    "22N11": "invalid argument",
    "22N15": "invalid temporal component",
    "22N19": "invalid spatial value",
    "22N27": "invalid entity type",
    "22N26": "unsupported rounding mode",
    "22N28": "overflow error",
    "22N31": "invalid properties in merge pattern",
    "22N38": "invalid function argument",
    "22N39": "unsupported property value type",
    "22N40": "non-assignable temporal component",
    "22N43": "unable to load external resource",
    "22N51": "graph reference not found",
    "22N57": "invalid protocol type",
    "22N64": "constraint does not exist",
    "22N65": "equivalent constraint already exists",
    "22N66": "conflicting constraint already exists",
    "22N69": "index does not exist",
    "22N70": "equivalent index already exists",
    "22N73": "constraint conflicts with existing index",
    "22N74": "index conflicts with existing constraint",
    "22N75": "constraint contains duplicated tokens",
    "22N79": "property uniqueness constraint violated",
    "22N80": "index entry conflict",
    "22N93": "missing YIELD",
    "22N94": "invalid YIELD *",
    "22NB1": "type mismatch",
    "22NBE": "invalid vector dimensions",
    "22NBG": "invalid vector coordinates",
    "22ND3": "wrong property for vector search with filters",
    "42001": "invalid syntax",
    "42I01": "invalid FOREACH",
    "42I02": "invalid comment",
    "42I10": "invalid label expression",
    "42I15": "invalid number of statements",
    "42I18": "reference to non-grouping sub-expression",
    "42I19": "invalid string literal",
    "42I24": "invalid use of aggregate function",
    "42I34": "invalid use of pattern expression",
    "42I40": "invalid use of UNION and UNION ALL",
    "42N00": "graph reference not found",
    "42N02": "writing in read access mode",
    "42N07": "variable shadowing",
    "42N08": "no such procedure",
    "42N24": "missing WITH",
    "42N28": "patterns or variables not statically inferrable",
    "42N31": "specified number out of range",
    "42N40": "single relationship pattern required",
    "42N44": "inaccessible variable",
    "42N45": "unexpected end of input",
    "42N50": "procedure return column not defined",
    "42N53": "unsafe usage of repeatable elements",
    "42N60": "unsupported combination of match mode and path mode",
    "42N61": "unsupported mixing of different path modes",
    "42N71": "incomplete query",
    "42N81": "missing request parameter",
    "51N65": "vector index dimensionality mismatch",
    "G1001": "edges still exist",
}

# openCypher's name of an error -> (status, status of its cause). An empty status keeps the default
# for the error's Neo4j code.
_OF_DETAIL: Final = {
    "AmbiguousAggregationExpression": ("", "42I18"),
    "FloatingPointOverflow": ("22003", ""),
    "IntegerOverflow": ("22003", ""),
    "InvalidLabelExpression": ("", "42I10"),
    "NegativeIntegerArgument": ("", "42N31"),
    "NestedAggregation": ("", "42I24"),
    "NonConstantExpression": ("", "42N28"),
    "UnboundedWalk": ("", "42N53"),
    "VariableTypeConflict": ("22G03", "22N27"),
}

# The last part of a Neo4j code -> (status, status of its cause).
_OF_CODE: Final = {
    "AccessMode": ("08N03", "42N02"),
    "ArithmeticError": ("", "22N28"),
    "ConstraintDropFailed": ("", "22N64"),
    "DatabaseNotFound": ("42001", "42N00"),
    "ExternalResourceFailed": ("22000", "22N43"),
    "IndexDropFailed": ("", "22N69"),
    "ParameterMissing": ("42001", "42N81"),
    "ProcedureNotFound": ("42001", "42N08"),
}


def chain(code: str, detail: str, diagnostics: Diagnostics) -> tuple[str, str]:
    """Return the GQLSTATUS of an error and of its cause; "" where there is no specific one."""
    if diagnostics.status or diagnostics.cause:
        return diagnostics.status, diagnostics.cause
    return _OF_CODE.get(code.rsplit(".", 1)[-1]) or _OF_DETAIL.get(detail, ("", ""))
