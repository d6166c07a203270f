"""What ``import rayft`` gives: names, errors that can be pickled, methods for ``await``."""

import dataclasses
import inspect
import pickle
import typing

import pytest

import rayft

ERRORS = [
    rayft.ConfigurationError("file", "entry", "message", "remedy"),
    rayft.FrameError("no column"),
    rayft.MergeConflictError("Neo.ClientError.Database.MergeConflict", "both", [{"id": 1}]),
    rayft.MissingPackageError("pyarrow"),
    rayft.NotReachable("nowhere"),
    rayft.ParameterError("$x"),
    rayft.QueryError("Neo.TransientError.General.DatabaseUnavailable", "later", "not done"),
    rayft.ResultError("none"),
]


@pytest.mark.parametrize("error", ERRORS, ids=lambda error: type(error).__name__)
def test_errors_can_be_pickled(error: rayft.RayftError) -> None:
    assert isinstance(error, rayft.RayftError)
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))


def test_every_exported_error_is_tried() -> None:
    exported = {name for name in rayft.__all__ if name.endswith("Error") or name == "NotReachable"}
    assert exported == {type(error).__name__ for error in ERRORS} | {"RayftError"}


@pytest.mark.parametrize(
    "kind",
    [
        rayft.Database,
        rayft.Branch,
        rayft.EmbeddedReplica,
        rayft.Transaction,
        rayft.Result,
        rayft.Sampler,
    ],
)
def test_each_method_has_a_twin_for_await(kind: type) -> None:
    # These do not wait, or are another method's second name.
    plain = {"keys", "batches", "transaction", "run", "seen", "check_open", "as_of", "use"}
    plain |= {"impersonate", "independent", "with_metadata", "replica_status"}
    plain.add("loader")  # PyTorch's loaders are iterated without await
    methods = {name for name, _ in inspect.getmembers(kind, inspect.isfunction) if name[0] != "_"}
    asynchronous = {name for name in methods if name[0] == "a" and name[1:] in methods}
    for name in methods - asynchronous - plain:
        twin = getattr(kind, f"a{name}")
        assert inspect.iscoroutinefunction(twin), name
        assert inspect.iscoroutinefunction(inspect.unwrap(twin)), name  # as Mock(spec=...) asks
        expected, found = (
            list(inspect.signature(one).parameters) for one in (getattr(kind, name), twin)
        )
        assert expected == found, name


def test_the_annotations_of_a_twin_can_be_resolved() -> None:
    assert typing.get_type_hints(rayft.Database.aoutcome)["return"] is rayft.Record


@pytest.mark.parametrize(
    "name",
    [
        "FileImportSummary",
        "FollowStatus",
        "ImportSummary",
        "Node",
        "Path",
        "RefreshSummary",
        "Relationship",
        "ReplicaStatus",
        "Review",
        "Schema",
        "Subgraph",
        "WriteSummary",
    ],
)
def test_users_can_derive_standard_dataclasses_from_the_public_ones(name: str) -> None:
    base = getattr(rayft, name)
    extra = ("extra", int, dataclasses.field(default=0, kw_only=True))
    frozen = base.__dataclass_params__.frozen
    derived = dataclasses.make_dataclass("Derived", [extra], bases=(base,), frozen=frozen)
    names = [field.name for field in dataclasses.fields(base) if field.init]
    instance = derived(**dict.fromkeys(names, ()), extra=7)
    assert isinstance(instance, base)
    assert instance.extra == 7
