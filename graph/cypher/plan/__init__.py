"""Plans: what a query does, as a tree of frozen nodes.

The planner makes this tree, the rules of ``rules/`` rewrite it, ``compiler/`` turns it into
operators, and ``explain.py`` shows it to the client. A node names its input plans, the variables
that it binds (as columns) and, as syntax trees, the expressions it evaluates.

Every plan ends, at the bottom left, in an ``Argument``: the chunk from outside. For a whole
statement that is one row without columns; for the
inner plan of an ``Optional``, ``SemiApply`` or ``RollUp`` it is a chunk of the outer rows with
their positions in the hidden column ``row``. So correlated subqueries run once for a chunk and
not once for a row.

Columns whose names begin with ``@`` (``HIDDEN``) are hidden. A query that has such names of its
own, in backticks, is refused when it is prepared.
"""

from rayft.graph.cypher.plan.base import (
    HIDDEN,
    Argument,
    Plan,
    Timing,
    children,
)
from rayft.graph.cypher.plan.counting import (
    OUTPUTS_MAX,
    CountedPattern,
    CountMatches,
    Link,
    Measure,
    NodePlan,
)
from rayft.graph.cypher.plan.joins import (
    Cartesian,
    HashJoin,
    Memoize,
    Optional,
    RollUp,
    SemiApply,
    Union,
)
from rayft.graph.cypher.plan.parts import Gather, InPart
from rayft.graph.cypher.plan.path_methods import (
    PATH_LENGTH,
    BestPaths,
    OnCycle,
    PathFold,
    PathMeasure,
    PathMethod,
    PathSummary,
    Wanted,
)
from rayft.graph.cypher.plan.paths import Repeat, SelectPaths, StepNodes, Transition
from rayft.graph.cypher.plan.patterns import (
    AsEntity,
    BoundRelationship,
    BuildPath,
    Degree,
    Expand,
    ExpandEnds,
    Hop,
    VariableExpand,
)
from rayft.graph.cypher.plan.rows import (
    AggregateItem,
    Aggregation,
    Distinct,
    Extend,
    Filter,
    Limit,
    ProcedureCall,
    Project,
    Prune,
    Recall,
    Sort,
    Top,
    Unwind,
    WritingCall,
)
from rayft.graph.cypher.plan.scans import (
    LOOKUPS,
    AccessUnion,
    AllNodesScan,
    CountStore,
    DynamicLabelScan,
    DynamicTypeScan,
    IdSeek,
    IndexArea,
    IndexIn,
    IndexRange,
    IndexSearch,
    IndexSeek,
    KeyRange,
    NodeLabelScan,
    RelationshipScan,
)
from rayft.graph.cypher.plan.searches import (
    EDGE,
    FROM,
    PREVIOUS,
    STEP,
    STEP_COLUMNS,
    WALKED,
    WEIGHT,
    ShortestPath,
)
from rayft.graph.cypher.plan.stages import PreviousStage, Stages
from rayft.graph.cypher.plan.subqueries import Apply, Guard, KeepOrder, RowOrder
from rayft.graph.cypher.plan.writes import (
    Create,
    CreateNode,
    CreateRelationship,
    Delete,
    Merge,
    Update,
    UpdateItem,
)

__all__ = [
    "EDGE",
    "FROM",
    "HIDDEN",
    "LOOKUPS",
    "OUTPUTS_MAX",
    "PATH_LENGTH",
    "PREVIOUS",
    "STEP",
    "STEP_COLUMNS",
    "WALKED",
    "WEIGHT",
    "AccessUnion",
    "AggregateItem",
    "Aggregation",
    "AllNodesScan",
    "Apply",
    "Argument",
    "AsEntity",
    "BestPaths",
    "BoundRelationship",
    "BuildPath",
    "Cartesian",
    "CountMatches",
    "CountStore",
    "CountedPattern",
    "Create",
    "CreateNode",
    "CreateRelationship",
    "Degree",
    "Delete",
    "Distinct",
    "DynamicLabelScan",
    "DynamicTypeScan",
    "Expand",
    "ExpandEnds",
    "Extend",
    "Filter",
    "Gather",
    "Guard",
    "HashJoin",
    "Hop",
    "IdSeek",
    "InPart",
    "IndexArea",
    "IndexIn",
    "IndexRange",
    "IndexSearch",
    "IndexSeek",
    "KeepOrder",
    "KeyRange",
    "Limit",
    "Link",
    "Measure",
    "Memoize",
    "Merge",
    "NodeLabelScan",
    "NodePlan",
    "OnCycle",
    "Optional",
    "PathFold",
    "PathMeasure",
    "PathMethod",
    "PathSummary",
    "Plan",
    "PreviousStage",
    "ProcedureCall",
    "Project",
    "Prune",
    "Recall",
    "RelationshipScan",
    "Repeat",
    "RollUp",
    "RowOrder",
    "SelectPaths",
    "SemiApply",
    "ShortestPath",
    "Sort",
    "Stages",
    "StepNodes",
    "Timing",
    "Top",
    "Transition",
    "Union",
    "Unwind",
    "Update",
    "UpdateItem",
    "VariableExpand",
    "Wanted",
    "WritingCall",
    "children",
]
