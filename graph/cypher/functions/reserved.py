"""The names that a user's function cannot have: those that were built in at the first release.

The list never grows. If a later release adds a built-in with the name of a user's function, the
user's queries keep calling the user's function.
"""

from typing import Final

_NAMES: Final = """
abs acos apoc.any.property asin assert atan atan2 avg btrim ceil char_length character_length
coalesce collect contains cos cosh cot coth count counter date date.realtime date.statement
date.transaction date.truncate datetime datetime.fromepoch datetime.fromepochmillis
datetime.realtime datetime.statement datetime.transaction datetime.truncate degree degrees distance
duration duration.between duration.indays duration.inmonths duration.inseconds e elementid endnode
endswith exists exp floor haversin head id indegree isempty isnan keys labels last left length ln
localdatetime localdatetime.realtime localdatetime.statement localdatetime.transaction
localdatetime.truncate localtime localtime.realtime localtime.statement localtime.transaction
localtime.truncate log log10 lower ltrim max min nodes normalize nullif outdegree percentilecont
percentiledisc pi point point.distance point.withinbbox properties radians rand randomuuid range
relationships rels replace reverse right round rtrim sign sin sinh size split sqrt startnode
startswith stdev stdevp substring sum tail tan tanh time time.realtime time.statement
time.transaction time.truncate timestamp toboolean tobooleanlist tobooleanornull tofloat tofloatlist
tofloatornull toint tointeger tointegerlist tointegerornull tolower toset tostring tostringlist
tostringornull toupper trim type uniformsample upper uuid uuid.leastsignificantbits
uuid.mostsignificantbits uuid.random values valuetype vector vector.similarity.cosine
vector.similarity.euclidean vector_dimension_count vector_distance vector_norm
"""
RESERVED_NAMES: Final = frozenset(_NAMES.split())
