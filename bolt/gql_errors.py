"""Finds an error's GQLSTATUS and that of its cause, where the Neo4j code is too general.

Neo4j answers with a chain: a general status, and a particular one as its cause. Drivers show both.
Many errors share a code (``SyntaxError``), so they are told apart by openCypher's name of the error
and by the words of the message.
"""

from __future__ import annotations

import re
from typing import Final

__all__ = ["MEANINGS", "chain"]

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

_FIELD: Final = r"`\w+` (must|cannot) be"
# Maps the last part of a code and a message's prefix to the status and its cause.
_OF_MESSAGE: Final = [
    (code, re.compile(pattern), (status, cause))
    for code, pattern, status, cause in (
        ("Invalid", ".* is not allowed in state", "08N06", "08N10"),
        ("InvalidFormat", ".* needs .* fields, not", "08N11", "22N57"),
        ("InvalidFormat", "there is no open result", "08N06", "22004"),
        ("AccessMode", "", "08N03", "42N02"),
        ("DatabaseNotFound", "No routing table", "22000", "22N51"),
        ("DatabaseNotFound", "", "42001", "42N00"),
        ("SyntaxError", "The string that begins here", "", "42I19"),
        ("SyntaxError", "Beside other clauses SHOW needs .* not YIELD", "22N94", ""),
        ("SyntaxError", "Beside other clauses SHOW needs", "22N93", ""),
        ("SyntaxError", "The comment that begins here", "", "42I02"),
        ("SyntaxError", "Query cannot conclude", "", "42N71"),
        ("SyntaxError", "WITH is required", "", "42N24"),
        ("SyntaxError", "Invalid combination of UNION", "", "42I40"),
        ("SyntaxError", "Only updating clauses can stand inside FOREACH", "", "42I01"),
        ("SyntaxError", "Unknown procedure output", "", "42N50"),
        ("SyntaxError", "Variable .* not defined: after DISTINCT or an aggr", "", "42N44"),
        ("SyntaxError", "Variable .* already declared in outer scope", "", "42N07"),
        ("SyntaxError", "Several statements in one text", "", "42I15"),
        ("SyntaxError", "A pattern can only stand", "", "42I34"),
        ("SyntaxError", "A shortest path must have exactly", "", "42N40"),
        ("SyntaxError", "Unexpected end of input: expected a clause", "", "42N45"),
        ("SyntaxError", "All paths of a MATCH must have the same path mode", "", "42N61"),
        ("SyntaxError", "REPEATABLE ELEMENTS cannot be combined", "", "42N60"),
        ("SyntaxError", "Type mismatch: .* for (LIMIT|SKIP) but", "", "42N31"),
        # Type mismatches in the operands of operators and clauses. Those in function arguments are
        # matched by later rules.
        (
            "SyntaxError",
            "Type mismatch: expected (a number|Boolean for|List (for|but)|Map or Node or"
            " Relationship but|Node or Path or Relationship)",
            "",
            "22NB1",
        ),
        ("SyntaxError", r"Type mismatch: .* for (\|\||reverse\(\.\.\.\)) but", "", "22NB1"),
        ("SyntaxError", "Type mismatch", "22G03", "22N27"),
        # Dates and times, built from a text or from a map of fields.
        ("SyntaxError", "Text cannot be parsed", "22007", ""),
        ("SyntaxError", f"{_FIELD}|Unknown time zone|Invalid time of day", "22000", ""),
        ("ArgumentError", f"{_FIELD}|A fraction of a second|A time zone offset", "22007", ""),
        ("ArgumentError", r"Invalid input for function `duration.*: unknown field", "22G0I", ""),
        ("ArgumentError", r"Invalid input for function `point\(.*expected a", "22G03", "22N27"),
        ("ArgumentError", r"Invalid input for function `point\(", "22000", "22N19"),
        ("ArgumentError", r"Invalid input for function `round\(.*mode", "22000", "22N26"),
        ("ArgumentError", "Invalid input for function .*percentile must", "22003", "22N03"),
        ("ArgumentError", "A date must lie in", "22007", "22N11"),
        ("ArgumentError", "Cannot (create|merge) a relationship.* is null", "22G03", "22N01"),
        (
            "ArgumentError",
            r"Invalid input for function .*: (unknown field|`\w+` must)",
            "22007",
            "",
        ),
        ("ArgumentError", "The time zone does not have", "22003", ""),
        ("ArgumentError", "The pattern `.*` cannot be used", "42001", ""),
        ("ArgumentError", "The duration is out of range", "22015", ""),
        (
            "ArgumentError",
            r"Field: (x|y|z|latitude|longitude|height) is not available",
            "22000",
            "",
        ),
        ("ArgumentError", ".*`vector.similarity", "22N38", ""),
        ("ArgumentError", r".* `vector\(\)`: a number is beyond", "22003", "22N28"),
        ("ArgumentError", r".* `vector\(\)`: .* must be finite", "22NBG", ""),
        ("ArgumentError", r".* `vector\(\)`: 0 numbers", "22NBE", ""),
        ("TypeError", r".* `vector\(\)`: .* numbers make no", "22G03", ""),
        ("ArgumentError", r"Invalid input for function `coll\.", "22N38", ""),
        ("ArgumentError", r".* `vector\(\)`: the dimension must", "22N38", "22N03"),
        ("ArgumentError", r"Invalid input for function `trim\(", "22N38", "22N04"),
        ("InvalidArguments", "'.*' must be between", "22003", "22N03"),
        ("InvalidArguments", ".* is an (unsupported|unrecognized)", "42001", "22N04"),
        (
            "InvalidArguments",
            r".* Expected an? (Integer|Boolean|String|number|map|list)\b",
            "22G03",
            "22N27",
        ),
        ("InvalidArguments", "Could not create .* index (provider|config)", "42001", "22N04"),
        ("ArgumentError", "Unsupported options", "22000", "22N07"),
        ("ArgumentError", "Can't specify multiple conflicting values", "22000", "22N09"),
        ("ArgumentError", ".* is not a valid option for|CYPHER .* not supp", "22000", "22N10"),
        ("ArgumentError", "No such full-text analyzer|Could not create", "22G03", "22N27"),
        ("TypeError", r"The field `\w+` must be", "22G06", ""),
        ("TypeError", "Cannot mix|Unit too small|No such field: `", "22G05", ""),
        ("TypeError", "Unit is too large", "22000", ""),
        (
            "TypeError",
            "Invalid input for function .*: expected a (Date|LocalTime), .*"
            " was (Date|Time|LocalTime)\\.",
            "22G05",
            "",
        ),
        ("ProcedureNotFound", "", "42001", "42N08"),
        ("ParameterMissing", "", "42001", "42N81"),
        ("ArithmeticError", "", "", "22N28"),
        ("ExternalResourceFailed", "", "22000", "22N43"),
        ("PropertyNotFound", ".* not an additional property", "22ND3", ""),
        ("TypeError", "Vector index .* configured dimensionality", "51N65", ""),
        ("ArgumentError", r"Invalid input for function `uuid\(", "22N38", ""),
        ("TypeError", "Property values can only .* a list", "", "22N39"),
        ("TypeError", "Property values can only", "", "22N01"),
        ("TypeError", r"Invalid input for function `duration\(.*a Number", "22G08", "22N40"),
        ("TypeError", "Invalid input for function", "22N38", "22N01"),
        ("TypeError", "No such field", "22G05", "22N15"),
        ("TypeError", "The number .* is too large", "22003", ""),
        ("ArgumentError", "Invalid input for function .* must not be", "22N38", "22N03"),
        ("SemanticError", "Cannot merge", "22G03", "22N31"),
        ("SemanticError", "Invalid Regex", "22000", "22N11"),
        ("ConstraintValidationFailed", ".* already exists with", "22N79", "22N80"),
        ("ConstraintValidationFailed", "Cannot delete node", "G1001", ""),
        ("EquivalentSchemaRuleAlreadyExists", "An equivalent constraint", "22N65", ""),
        ("IndexAlreadyExists", "There is an index on .* drop it first", "22N73", ""),
        ("ConstraintAlreadyExists", ".* which has this index", "22N74", "22N70"),
        ("ConstraintAlreadyExists", "A conflicting constraint", "22N66", ""),
        ("RepeatedPropertyInCompositeSchema", ".* in the constraint", "22N75", ""),
        ("IndexDropFailed", "", "", "22N69"),
        ("ConstraintDropFailed", "", "", "22N64"),
    )
]


def chain(code: str, message: str, detail: str) -> tuple[str, str]:
    """Look up the GQLSTATUS of an error and of its cause; "" where there is no specific one."""
    last = code.rsplit(".", 1)[-1]
    for name, pattern, found in _OF_MESSAGE:
        if name == last and pattern.match(message):
            return found
    return _OF_DETAIL.get(detail, ("", ""))
