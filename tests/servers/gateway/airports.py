"""A generated network of airports with the size and density of the real one.

It has 3,500 airports and about 50,000 routes, and its largest hubs have about 300 neighbours. The
values are those that strain a page: long names, other scripts, texts of digits, and embeddings.
"""

import random
from itertools import accumulate
from typing import Any

import neo4j

__all__ = ["load_airports"]

AIRPORTS = 3_500
COUNTRIES = 230
AIRPORT_PAIRS = 25_000  # each pair has a route in both directions
EMBEDDED_AIRPORTS = 50
CONTINENTS = ["Africa", "Antarctica", "Asia", "Europe", "North America", "Oceania", "South America"]
SYLLABLES = "al an ber bu ca dor el fran gua ha is ka lon ma nor os pa que ri san to ur vi zü"


def load_airports(driver: neo4j.Driver) -> None:
    """Writes the network into an empty database. The same network comes out every time."""
    rng = random.Random(1)
    for statement in (
        "CREATE CONSTRAINT airport_code FOR (a:Airport) REQUIRE a.code IS UNIQUE",
        "CREATE INDEX airport_city_and_region FOR (a:Airport) ON (a.city, a.region)",
    ):
        driver.execute_query(statement)
    countries = [{"name": _place(rng), "on": rng.choice(CONTINENTS)} for _ in range(COUNTRIES)]
    airports = [_airport(rng, number) for number in range(AIRPORTS)]
    driver.execute_query(
        """UNWIND $countries AS row
        MERGE (continent:Continent {name: row.on})
        CREATE (continent)-[:CONTAINS]->(country:Country {name: row.name})
        WITH collect(country) AS countries
        UNWIND range(0, size($airports) - 1) AS number
        WITH countries[number % size(countries)] AS country, $airports[number] AS row
        CREATE (country)-[:CONTAINS]->(airport:Airport) SET airport = row""",
        countries=countries,
        airports=airports,
    )
    driver.execute_query(
        """UNWIND $routes AS row
        MATCH (a:Airport {code: row[0]}), (b:Airport {code: row[1]})
        CREATE (a)-[:ROUTE {miles: row[2]}]->(b), (b)-[:ROUTE {miles: row[2]}]->(a)""",
        routes=[[_code(a), _code(b), rng.randrange(40, 9_000)] for a, b in _pairs(rng)],
    )


def _code(number: int) -> str:
    scattered = number * 7_919 % 26**3
    return "".join(chr(ord("A") + scattered // 26**place % 26) for place in range(3))


def _place(rng: random.Random) -> str:
    return "".join(rng.choices(SYLLABLES.split(), k=rng.randint(2, 4))).capitalize()


def _airport(rng: random.Random, number: int) -> dict[str, Any]:
    city = "Αθήνα" if number == 3 else _place(rng)
    airport: dict[str, Any] = {
        "code": _code(number),
        "city": city,
        "description": f"{city} {_place(rng)} {rng.choice(['International', 'Regional'])} Airport",
        "region": f"{_code(number)[:2]}-{rng.randrange(100)}",
        "postcode": f"{rng.randrange(100_000):05}",
        "runways": rng.randint(1, 7),
        "passengers": 100_000_000 // (number + 1),
        "latitude": rng.uniform(-90, 90),
        "longitude": rng.uniform(-180, 180),
    }
    if number < EMBEDDED_AIRPORTS:
        airport["embedding"] = [rng.gauss(0, 0.05) for _ in range(1_536)]
    return airport


def _pairs(rng: random.Random) -> list[tuple[int, int]]:
    """Pairs of airports, in which the airports with low numbers are the hubs."""
    weights = list(accumulate((number + 22) ** -0.9 for number in range(AIRPORTS)))
    pairs: set[tuple[int, int]] = set()
    while len(pairs) < AIRPORT_PAIRS:
        a, b = sorted(rng.choices(range(AIRPORTS), cum_weights=weights, k=2))
        if a != b:
            pairs.add((a, b))
    return sorted(pairs)
