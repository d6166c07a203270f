"""Decodes the diagnostics of a failure that a server of release 0.7.0 or earlier has sent.

Those servers send only a code and a message. While a cluster is upgraded, a new gateway must still
give clients the same GQLSTATUS, so it recognises the messages of those releases. They cannot change
any more, and neither does this table. A newer server's reply is never read this way.

Delete this module when ``formats.OLDEST_PEER`` exceeds 8.
"""

from __future__ import annotations

import re
from typing import Final

from rayft.graph.gql import DEFAULT, Diagnostics

__all__ = ["former_diagnostics"]

_POSITION: Final = r"\(line (\d+), column (\d+) \(offset: (\d+)\)\)"
_FIELD: Final = r"`\w+` (must|cannot) be"
# Maps the last part of a code and a message's prefix to the status and its cause.
_OF_MESSAGE: Final = [
    (code, pattern, Diagnostics(status, cause))
    for code, pattern, status, cause in (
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
        ("ArithmeticError", "/ by zero", "22012", "22N28"),
        ("ArithmeticError", "integer overflow", "22003", "22N28"),
    )
]


def former_diagnostics(code: str, message: str) -> Diagnostics:
    """Return the diagnostics that the gateways of those releases gave to an error."""
    last = code.rsplit(".", 1)[-1]
    matches = (
        found for name, form, found in _OF_MESSAGE if name == last and re.match(form, message)
    )
    diagnostics = next(matches, DEFAULT)
    if (place := re.search(_POSITION, message)) is None:
        return diagnostics
    return diagnostics._replace(position=(int(place[1]), int(place[2]), int(place[3])))
