"""A web shop's statements in managed transactions, on Rayft and on other databases, in one run.

    python benchmarks/application.py --peer 'Neo4j=/opt/neo4j/bin/neo4j console' --warm-up 3

Each statement of ``shop.py`` is a transaction as drivers send it for ``execute_query``: BEGIN, RUN
and PULL together, then COMMIT. Half of the reads are in read mode. The mix draws from all
statements, and a fifth of it are writes. Rayft's clients all connect to its first gateway, as they
do with a bolt:// address. Peers are given and take turns as in ``bolt_peers.py``. A second table
has the processor time of a transaction, of the databases that are started here. A third compares
the reads and the writes with each peer's, by the median statement.

``--secured`` adds three servers with TLS, a restricted role and the change capture
(``secured_shop.py``). ``--peer-warm-up`` gives a peer's just-in-time compiler the minutes it needs.
"""

import argparse
import math
import statistics
import sys
from collections.abc import Callable, Mapping, Sequence
from itertools import islice, product
from random import Random

import secured_shop
import shop
from bolt_client import Connection, Statement
from bolt_peers import Figure, Figures, compare, parse, parser_for_peers, take_turns
from load import measure

BATCH = 5_000
READS, WRITES, MIX = "all reads", "all writes", "mix: a fifth are writes"
WRITE_FRACTION = 0.2
SECURED = "Rayft, secured"
WARM_UP_STEPS = 10


async def fill(address: str, size: int) -> None:
    """Load the same shop into every database."""
    connection = await Connection.connect(address)
    try:
        for query in shop.SCHEMA:
            await connection.run(Statement(query))
        for query, rows in shop.data(Random(1), size):
            statement, left = Statement(f"UNWIND $rows AS x {query}", ("rows",)), iter(rows)
            while batch := list(islice(left, BATCH)):
                await connection.run(statement, (batch,))
    finally:
        connection.close()


def requests_of(name: str, size: int, database: str = "") -> Callable[[], bytes]:
    """A function that makes BEGIN, RUN and PULL for one statement, or for one of several."""
    rng = Random()
    if name == MIX:
        reads, writes = (requests_of(part, size, database) for part in (READS, WRITES))
        return lambda: (writes if rng.random() < WRITE_FRACTION else reads)()
    if name in (READS, WRITES):
        part = shop.READS if name == READS else shop.WRITES
        makers = [requests_of(each, size, database) for each in part]
        return lambda: rng.choice(makers)()
    query, draw = (shop.READS | shop.WRITES)[name]
    names = list(draw(rng, size))
    modes = (False, True) if name in shop.READS else (False,)
    statements = [
        Statement(query, names, read=read, managed=True, database=database) for read in modes
    ]
    return lambda: rng.choice(statements).request(list(draw(rng, size).values()))


async def delete_shop(address: str) -> None:
    """Delete the nodes, constraints and indexes that have one of the shop's labels."""
    labels = list(shop.LABELS)
    delete = f"MATCH (n:{'|'.join(labels)}) CALL (n) {{ DETACH DELETE n }} IN TRANSACTIONS"
    of_shop = "YIELD name, labelsOrTypes WHERE labelsOrTypes[0] IN $labels RETURN name"
    connection = await Connection.connect(address)
    try:
        await connection.run(Statement(delete))
        for kind in ("CONSTRAINT", "INDEX"):
            listing = Statement(f"SHOW {kind} {of_shop}", ("labels",))
            for (name,) in await connection.run(listing, (labels,)):
                await connection.run(Statement(f"DROP {kind} `{name}`"))
    finally:
        connection.close()


async def warm_up_peer(peer: str, address: str, options: argparse.Namespace) -> None:
    """Run all statements on a shop that is then deleted, so that the measured one has not grown.

    Prints the rate of each step. The peer is warm if the rate has stopped rising.
    """
    rng = Random()
    makers = [requests_of(name, options.size) for name in (*shop.READS, *shop.WRITES)]
    count = max(options.connections)
    seconds = options.peer_warm_up / WARM_UP_STEPS
    await fill(address, options.size)
    steps = [
        await measure([address], count, lambda: rng.choice(makers)(), seconds, managed=True)
        for _ in range(WARM_UP_STEPS)
    ]
    await delete_shop(address)
    rates = "; ".join(f"{step.rate:,.0f}" for step in steps)
    print(f"- {peer} while it warmed up, transactions a second: {rates}", flush=True)


async def figures(
    databases: Mapping[str, Sequence[str]], options: argparse.Namespace
) -> dict[str, Figures]:
    """All statements and the mix on each database."""
    firsts = {database: addresses[:1] for database, addresses in databases.items()}
    for peer in options.peer if options.peer_warm_up else ():
        await warm_up_peer(peer, firsts[peer][0], options)
    for (address,) in firsts.values():
        await fill(address, options.size)
    if options.secured:
        firsts[SECURED] = [await secured_shop.restrict(firsts[SECURED][0])]
    work = {name: requests_of(name, options.size) for name in (*shop.READS, *shop.WRITES, MIX)}
    return await take_turns(firsts, work, options, managed=True)


def table(results: dict[str, Figures], connections: Sequence[int]) -> str:
    """Transactions a second in Markdown, with Rayft's ratio behind each peer's figure."""
    ours, *peers = results
    titles = [f"{database}, {count} at once" for count in connections for database in results]
    lines = [f"| transactions a second | {' | '.join(titles)} |", "|---|" + "---:|" * len(titles)]

    def ratio(peer: str, name: str, count: int) -> float:
        return _rate_ratio(results[ours][name, count], results[peer][name, count])

    for name in (*shop.READS, *shop.WRITES, MIX):
        cells = [
            f"{found[name, count].rate:,.0f}"
            + ("" if database == ours else f" ({ratio(database, name, count):.2f})")
            for count in connections
            for database, found in results.items()
        ]
        lines.append(f"| {name} | {' | '.join(cells)} |")
    count = max(connections)
    summary = ["", *summary_lines(results, count)] if set(peers) - {SECURED} else []
    return "\n".join([*lines, "", *processor_lines(results, count), *summary])


def _rate_ratio(first: Figure, second: Figure) -> float:
    """Infinite if the second database has answered nothing in most rounds."""
    return first.rate / second.rate if second.rate else math.inf


def summary_lines(results: dict[str, Figures], count: int) -> list[str]:
    """Rayft's time divided by each peer's, for the median statement, the best and the worst.

    A mean would follow a single statement that is several times as fast on one side.
    """
    ours = [next(iter(results)), *([SECURED] if SECURED in results else [])]
    peers = [database for database in results if database not in ours]
    parts = {"reads": shop.READS, "writes": shop.WRITES}
    lines = [
        f"| time divided by the peer's, {count} at once | peer | median | best | worst |",
        "|---|---|---:|---:|---:|",
    ]
    for peer, database, part in product(peers, ours, parts):
        ratios = [
            _rate_ratio(results[peer][name, count], results[database][name, count])
            for name in parts[part]
        ]
        cells = [f"{pick(ratios):.2f}" for pick in (statistics.median, min, max)]
        lines.append(f"| {database}: {part} | {peer} | {' | '.join(cells)} |")
    return lines


def processor_lines(results: dict[str, Figures], count: int) -> list[str]:
    """Microseconds of processor time for a transaction: in all, and of the busiest process."""
    lines = [
        f"| µs of processor time, {count} at once | {' | '.join(results)} |",
        "|---|" + "---:|" * len(results),
    ]
    for name in (*shop.READS, *shop.WRITES, MIX):
        used = [found[name, count].processor_microseconds.values() for found in results.values()]
        cells = [f"{sum(each):,.0f} ({max(each):,.0f})" if each else "" for each in used]
        lines.append(f"| {name} | {' | '.join(cells)} |")
    return lines


def main() -> int:
    """Run the benchmark; exit status 1 if a database cannot be measured."""
    parser = parser_for_peers("A web shop on Rayft and on other databases.", "1,32")
    parser.add_argument("--size", type=int, default=50_000, help="the number of customers")
    parser.add_argument(
        "--secured",
        action="store_true",
        help="also measure Rayft with TLS, a restricted role and the change capture",
    )
    parser.add_argument(
        "--peer-warm-up",
        type=float,
        default=0.0,
        metavar="SECONDS",
        help="of each peer beforehand; then deletes all nodes with the shop's labels there",
    )
    options = parse(parser)
    variants = {SECURED: secured_shop.cluster()} if options.secured else {}
    return compare(options, figures, table, variants)


if __name__ == "__main__":
    sys.exit(main())
