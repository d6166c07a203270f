"""Generates the procedures for the execution modes of every GDS algorithm.

``stream`` returns the result as rows, and ``stats`` only summarizes it. ``mutate`` adds it to the
projection, and ``write`` stores it in the database. Each mode also has an ``estimate`` procedure.
``adapters.py`` declares the algorithms.
"""

from collections.abc import Iterator
from typing import Any

from rayft.graph.algorithms.catalogue import Runner
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.gds import catalog_access
from rayft.graph.gds.adapters import GDS_ALGORITHMS, GdsAlgorithm
from rayft.graph.gds.configuration import (
    COMMON,
    CONCURRENCY,
    WRITE_CONCURRENCY,
    Configuration,
    option,
    read_configuration,
    shown,
)
from rayft.graph.gds.declaring import CATALOG, DATABASE, Rows, procedure
from rayft.graph.gds.estimates import ESTIMATE, estimate_run
from rayft.graph.gds.invocation import Invocation
from rayft.graph.gds.jobs import running
from rayft.graph.gds.packed_projection import ProjectionSubset
from rayft.graph.gds.writing import check_size, check_writable

_MODES = {
    "stream": "gives the result as rows",
    "stats": "gives a summary of the result",
    "mutate": "adds the result to the projection",
    "write": "writes the result to the database",
}
_CHANGES = {"mutate": CATALOG, "write": DATABASE}
_SELECTION = (
    option("nodeLabels", "strings", ("*",)),
    option("relationshipTypes", "strings", ("*",)),
)
_FLOAT_BYTES = 4  # the least that a number of an embedding takes in the log
_TIMES = ("preProcessingMillis", "computeMillis", "postProcessingMillis")


def mode_procedures(runner: Runner) -> Iterator[Procedure]:
    """The procedures of all algorithms. ``runner`` runs their jobs."""
    for algorithm in GDS_ALGORITHMS:
        for mode in algorithm.form.MODES:
            yield from _AlgorithmMode(algorithm, mode, runner).procedures()


class _AlgorithmMode:
    """Declares and runs the procedure for one algorithm and mode, such as ``gds.wcc.stream``."""

    def __init__(self, algorithm: GdsAlgorithm, mode: str, runner: Runner) -> None:
        self._algorithm = algorithm
        self._mode = mode
        self._runner = runner
        self._name = f"gds.{algorithm.name}.{mode}"
        targets = algorithm.form.options(mode) if mode in _CHANGES else ()
        self._required = (*algorithm.required, *[o.name for o in targets if o.kind == "string"])
        self._options = (*algorithm.options, *targets, *_SELECTION, CONCURRENCY, *COMMON)
        self._not_honoured = dict(algorithm.not_honoured)
        if algorithm.size_option and mode in ("stream", "write"):
            self._options += (option(algorithm.size_option, "integer", low=1),)
        if mode == "write":
            self._options += (WRITE_CONCURRENCY,)
            self._not_honoured["writeToResultStore"] = False

    def procedures(self) -> Iterator[Procedure]:
        algorithm = self._algorithm
        mode = self._mode
        outputs = dict(algorithm.streamed)
        if mode != "stream":
            outputs = {**algorithm.statistics, **dict.fromkeys(_TIMES, "integer")}
            if mode in _CHANGES:
                outputs.pop("similarityPairs", None)
                outputs |= {f"{mode}Millis": "integer", algorithm.form.WRITTEN: "integer"}
            outputs["configuration"] = "map"
        inputs = {"graphName": "string", "configuration": "map"}
        text = f"{algorithm.description}: {_MODES[mode]}."
        yield procedure(self._name, text, self._run, inputs, outputs, ({},), _CHANGES.get(mode, ""))
        inputs = {"graphNameOrConfiguration": "any", "algoConfiguration": "map"}
        text = f"Estimates the memory that {self._name} takes."
        yield procedure(f"{self._name}.estimate", text, self._estimate, inputs, ESTIMATE, ({},))

    def _read(self, given: Any, required: tuple[str, ...]) -> tuple[Configuration, dict[str, Any]]:
        """Parse a configuration map.

        Returns all values under their GDS names, and the job's options under their internal names.
        """
        found = read_configuration(self._name, self._options, given, required, self._not_honoured)
        return found, {each.key: found[each.name] for each in self._options if each.key}

    def _estimate(self, call: Call, graph: Any, given: Any) -> Rows:
        # An estimate requires only the options that the job gets, and no names to write to.
        sized = tuple(
            each.name for each in self._options if each.key and each.name in self._required
        )
        return estimate_run(call, self._algorithm, graph, *self._read(given, sized))

    def _run(self, call: Call, name: Any, given: Any) -> Rows:
        algorithm = self._algorithm
        mode = self._mode
        configuration, passed = self._read(given, self._required)
        with running(call.execution, algorithm.name, configuration) as job:
            selection = _selection(call, name, configuration)
            projection = selection.projection
            if mode == "mutate":
                algorithm.form.check_mutate(projection, configuration)
            elif mode == "write":
                check_writable(projection)
                numbers = selection.count * configuration.get("embeddingDimension", 0)
                check_size(call, _FLOAT_BYTES * numbers)
            times = {"preProcessingMillis": job.lap_ms(), "postProcessingMillis": 0}
            streams = mode == "stream"
            run = Invocation(
                call, self._runner, algorithm.entry, selection, configuration, passed, streams
            )
            # Measure what the run charges, apart from the cached graph, to release it at the end.
            used = call.budget.used_bytes - _shared_bytes(call)
            result = algorithm.compute(run)
            held = call.budget.used_bytes - _shared_bytes(call) - used
            times["computeMillis"] = job.lap_ms()
            call.budget.progress = 1.0
            written = 0
            if mode == "mutate":
                written, parts = result.mutate(selection, configuration)
                catalog_access.alter(call.execution, projection.stored, parts)
            elif mode == "write":
                written = result.write(call, configuration)
        if streams:
            yield from result.stream(call)
        else:
            done = {f"{mode}Millis": job.lap_ms(), result.WRITTEN: written}
            yield result.statistics | times | done | {"configuration": shown(configuration)}
        call.budget.release(held)


def _shared_bytes(call: Call) -> int:
    """The size of the unpacked graph that is cached between the input rows of a CALL."""
    return int(call.memo["graph"][2].size_bytes) if "graph" in call.memo else 0


def _selection(call: Call, name: Any, configuration: Configuration) -> ProjectionSubset:
    """Select the subgraph for a call. Consecutive rows with the same selection share it."""
    user_catalog = catalog_access.UserCatalog(call.execution.context)
    chosen = configuration["nodeLabels"], configuration["relationshipTypes"]
    stored = user_catalog.get(name, configuration["username"])
    # The cache holds (the subset, its labels and types, the bytes charged for it).
    cached = call.memo.get("selection")
    if cached is None or cached[0].projection.stored is not stored or cached[1] != chosen:
        call.budget.release(0 if cached is None else cached[2])
        used = call.budget.used_bytes
        selection = ProjectionSubset(user_catalog.open(name, configuration["username"]), *chosen)
        cached = call.memo["selection"] = selection, chosen, call.budget.used_bytes - used
    found: ProjectionSubset = cached[0]
    return found
