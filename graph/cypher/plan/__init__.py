"""Plans: what a query does, as a tree of frozen nodes.

The planner makes this tree, the rules of ``rules/`` rewrite it, ``compiler/`` turns it into
operators, and ``explain.py`` shows it to the client. A node names its input plans, the variables
that it binds (as columns) and, as syntax trees, the expressions it evaluates.

The leftmost leaf of every plan is an ``Argument``, which yields the plan's input rows. For a whole
statement, the input is one row without columns. For the inner plan of an ``Optional``,
``SemiApply`` or ``RollUp``, it is a chunk of outer rows, numbered in the hidden column ``row``. So
a correlated subquery runs once per chunk rather than once per row.

Columns whose names begin with ``@`` (``HIDDEN``) are hidden. A query that has such names of its
own, in backticks, is refused when it is prepared.
"""

from rayft.graph.cypher.plan.base import (
    HIDDEN,
    REMAINDER_RESULT,
    Argument,
    FallibleStep,
    Plan,
    Remainder,
    Step,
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
from rayft.graph.cypher.plan.parallel_reads import Gather, InPart
from rayft.graph.cypher.plan.path_methods import (
    PATH_LENGTH,
    BestPaths,
    CommonEnds,
    OnCycle,
    PathFold,
    PathMeasure,
    PathMethod,
    PathPenalty,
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
from rayft.graph.cypher.plan.reducers import NodeLookup, Reducer, ReducerChain, ReducerHop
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
    Shortlist,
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
from rayft.graph.cypher.plan.subqueries import Apply, KeepOrder, RowOrder
from rayft.graph.cypher.plan.writes import (
    Create,
    CreateNode,
    CreateRelationship,
    Delete,
    Merge,
    Update,
    UpdateItem,
)
