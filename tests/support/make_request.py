"""Requests of a gateway for tests, with the fields of their statements given beside the others."""

from functools import partial

from rayft.actors.database.rpc import requests
from rayft.bolt.packer import Packer

Autocommit = partial(requests.Begin, autocommit=True)


def make_request(kind, query="", **fields):
    """A request of a class of ``rpc.requests``, or ``Autocommit``. Maps are packed here."""
    for name in ("parameters", "change"):
        if isinstance(fields.get(name), dict):
            fields[name] = Packer().pack(fields[name]) if fields[name] else b""
    known = getattr(kind, "func", kind).__struct_fields__
    if "query" in known:
        return kind(query=query, **fields)
    optional = kind in (requests.Begin, requests.Outcome) and not query
    if "statement" in known and not optional:
        names = fields.keys() & set(requests.Statement.__struct_fields__)
        fields["statement"] = requests.Statement(query, **{n: fields.pop(n) for n in names})
    return kind(**fields)


def is_autocommit(request):
    return isinstance(request, requests.Begin) and request.autocommit
