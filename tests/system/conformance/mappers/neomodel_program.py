"""A program with neomodel, in the order of its own guide and somewhat further.

``neomodel_program.py HOST:PORT USER PASSWORD`` ends with status 0 if all is as expected.
"""

import sys
from urllib.parse import quote

from neomodel import (
    ArrayProperty,
    DateTimeProperty,
    IntegerProperty,
    JSONProperty,
    Q,
    RelationshipFrom,
    RelationshipTo,
    StringProperty,
    StructuredNode,
    StructuredRel,
    UniqueIdProperty,
    ZeroOrOne,
    db,
    get_config,
)
from neomodel.exceptions import UniqueProperty


class Country(StructuredNode):
    code = StringProperty(unique_index=True, required=True)
    inhabitants = RelationshipFrom("Person", "IS_FROM", model=StructuredRel)


class Stay(StructuredRel):
    since = IntegerProperty(index=True)


class City(StructuredNode):
    name = StringProperty(required=True)
    country = RelationshipTo(Country, "IN", cardinality=ZeroOrOne)


class Person(StructuredNode):
    uid = UniqueIdProperty()
    name = StringProperty(unique_index=True)
    age = IntegerProperty(index=True, default=0)
    tongues = ArrayProperty(StringProperty())
    notes = JSONProperty()
    born = DateTimeProperty(default_now=True)
    country = RelationshipTo(Country, "IS_FROM", model=StructuredRel)
    city = RelationshipTo(City, "LIVES_IN", model=Stay)


def schema() -> None:
    db.install_all_labels()
    db.install_all_labels()  # as programs do at each start
    constrained = {tuple(c["labelsOrTypes"] + c["properties"]) for c in db.list_constraints()}
    assert constrained >= {("Country", "code"), ("Person", "name"), ("Person", "uid")}, constrained
    indexed = {
        tuple((i["labelsOrTypes"] or []) + (i["properties"] or [])) for i in db.list_indexes()
    }
    assert indexed >= {("Person", "age"), ("LIVES_IN", "since")}, indexed


def nodes() -> None:
    jim = Person(name="Jim", age=3, tongues=["en", "de"], notes={"x": [1]}).save()
    jim.age = 4
    jim.save()
    found = Person.nodes.get(name="Jim")
    assert (found, found.age, found.tongues, found.notes) == (jim, 4, ["en", "de"], {"x": [1]})
    assert found.born == jim.born
    Person.create({"name": "Ann", "age": 30}, {"name": "Bob", "age": 40})
    assert {p.name for p in Person.nodes.filter(age__gt=3).order_by("name")} == {
        "Jim",
        "Ann",
        "Bob",
    }
    assert [
        p.name for p in Person.nodes.filter(Q(name__startswith="A") | Q(age=40)).order_by("-age")
    ] == [
        "Bob",
        "Ann",
    ]
    assert len(Person.nodes.exclude(age__lt=10)) == 2
    assert Person.nodes.get_or_none(name="Eve") is None
    (new,), (same,) = (Country.get_or_create({"code": "NO"}) for _ in range(2))
    assert new == same and len(Country.nodes) == 1
    try:
        Person(name="Jim").save()
    except UniqueProperty:
        pass
    else:
        raise AssertionError("two of one name")


def relationships() -> None:
    germany, paris = Country(code="DE").save(), City(name="Paris").save()
    jim, ann = Person.nodes.get(name="Jim"), Person.nodes.get(name="Ann")
    jim.country.connect(germany)
    ann.country.connect(germany)
    assert jim.country.is_connected(germany) and len(germany.inhabitants) == 2
    stay = jim.city.connect(paris, {"since": 2020})
    assert stay.since == jim.city.relationship(paris).since == 2020
    assert [p.name for p in germany.inhabitants.filter(age__gt=10)] == ["Ann"]
    assert Person.nodes.traverse("country").filter(country__code="DE").all()
    ann.country.disconnect(germany)
    assert not ann.country.is_connected(germany)


def transactions() -> None:
    with db.transaction:
        Person(name="Kim").save()
    try:
        with db.transaction:
            Person(name="Lee").save()
            raise KeyError("undo it")
    except KeyError:
        pass
    rows, names = db.cypher_query(
        "MATCH (p:Person) WHERE p.name IN $names RETURN p.name AS name", {"names": ["Kim", "Lee"]}
    )
    assert (rows, list(names)) == ([["Kim"]], ["name"])
    (((kim,),), _) = db.cypher_query(
        "MATCH (p:Person {name: 'Kim'}) RETURN p", resolve_objects=True
    )
    assert isinstance(kim, Person)


def end() -> None:
    for person in Person.nodes:
        person.delete()
    assert len(Person.nodes) == 0
    db.clear_neo4j_database()
    db.remove_all_labels()
    assert not db.list_constraints()


def main() -> None:
    address, user, password = sys.argv[1:]
    get_config().database_url = f"bolt://{user}:{quote(password)}@{address}"
    for part in (schema, nodes, relationships, transactions, end):
        part()


if __name__ == "__main__":
    main()
