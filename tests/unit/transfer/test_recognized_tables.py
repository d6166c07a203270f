"""Which earlier table a file is, which of its rows are old, and which flags apply again."""

import gzip
import json
from pathlib import Path

import pytest

from rayft.transfer import file_import
from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]

NAMES = "MATCH (n) RETURN labels(n)[0] + ' ' + n.name ORDER BY id(n)"
TOTAL = "MATCH (n:Payment) RETURN sum(n.amount)"


def load(command: Command, name: str, text: str, flags: str = "", status: int = 0) -> None:
    command.write({name: text})
    command(f"'{name}' {flags}", status)


def pay(command: Command, amounts: list[int], flags: str = "", status: int = 0) -> int:
    """Import a file of payments without a key, and return the sum of all in the graph."""
    rows = "".join(f"cash,{amount}\n" for amount in amounts)
    load(command, "payments.csv", f"means,amount\n{rows}", flags, status)
    return int(command.graph.values(TOTAL)[0])


# ----------------------------------------------------------------- names


@pytest.mark.parametrize("mode", ["", "--refresh"])
@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("customers", "customers (1)"),
        ("customers", "customers-2027-01-11"),
        ("customers_20270110_0830", "customers_20270111_0915"),
        ("Customers 10-01-2027", "customers 11-01-2027 (2)"),
        ("customers_31.12.2026", "customers_01.01.2027"),
        ("monday/customers", "tuesday/customers"),
    ],
)
def test_a_date_or_a_copys_number_makes_no_other_table(
    command: Command, first: str, second: str, mode: str
) -> None:
    load(command, f"{first}.csv", "mail,name\na,Ada\n", "--id mail")
    load(command, f"{second}.csv", "mail,name\na,Ava\n", mode)
    assert command.graph.values(NAMES) == ["Customer Ava"]


@pytest.mark.parametrize("mode", ["", "--refresh", "--check-only"])
@pytest.mark.parametrize(
    ("first", "second"), [("class1", "class2"), ("class_2023", "class_2024"), ("classes", "class")]
)
def test_a_similar_name_overwrites_nothing(
    command: Command, first: str, second: str, mode: str
) -> None:
    load(command, f"{first}.csv", "id,name\n1,Ada\n")
    load(command, f"{second}.csv", "id,name\n1,Bo\n", mode, status=1)
    assert f"--same-as {second}={first}" in command.said
    assert command.graph.values(NAMES) == ["Class Ada"]


@pytest.mark.parametrize("mode", ["", "--refresh"])
@pytest.mark.parametrize("second", ["a/data (1).csv", "b/data.csv", "b/data-2027-01-11.csv"])
def test_another_file_of_the_same_name_overwrites_nothing(
    command: Command, second: str, mode: str
) -> None:
    load(command, "a/data.csv", "id,name,age\n1,Ada,36\n")
    load(command, second, "id,name,price\n1,Tea,4\n", mode, status=1)
    assert "Is it the same table?" in command.said
    assert command.graph.values("MATCH (n) RETURN n.name") == ["Ada"]


@pytest.mark.parametrize("mode", ["", "--refresh"])
@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("a/people.csv", "a/../a/people.csv"),
        ("people-2027-01-10.csv", "people-2027-01-11.csv"),
        ("2027-01-10/people.csv", "2027-01-11/people.csv"),
        ("2027/01/10/people.csv", "2027/01/11/people.csv"),
        ("people/part-00000-1f.csv", "people/part-00000-e7.csv"),
    ],
)
def test_a_renamed_column_in_the_same_location_needs_no_question(
    command: Command, first: str, second: str, mode: str
) -> None:
    load(command, first, "id,name,age\n1,Ada,36\n")
    load(command, second, "id,name,years\n1,Ava,37\n", mode)
    assert command.graph.values(NAMES) == ["Person Ava"]


def test_an_answer_about_columns_confirms_no_further_file(command: Command) -> None:
    load(command, "a/class1.csv", "id,name,age\n1,Ada,36\n")
    load(command, "b/class1.csv", "id,name,years\n1,Ava,37\n", "--same-as class1=class1")
    load(command, "a/class1.csv", "id,name,born\n1,Eve,1990\n")
    load(command, "c/class1.csv", "id,name,price\n1,Tea,4\n", status=1)
    load(command, "a/class2.csv", "id,name,born\n1,Bo,1991\n", status=1)
    assert command.graph.values(NAMES) == ["Class Eve"]
    assert len(command.graph.values("SHOW SOURCES")) == 1


def test_an_answer_about_names_confirms_no_other_columns(command: Command) -> None:
    load(command, "data1.csv", "id,name,age\n1,Ada,36\n")
    load(command, "data2.csv", "id,name,age\n1,Ava,36\n", "--same-as data2=data1")
    load(command, "data3.csv", "id,name,price\n1,Tea,4\n", status=1)


@pytest.mark.parametrize("second", ["b/data", "data2"])
def test_tables_with_other_columns_share_no_label_unasked(command: Command, second: str) -> None:
    load(command, "data.csv", "id,name,age\n1,Ada,36\n")
    load(command, f"{second}.csv", "id,name,price\n11,Tea,4\n", status=1)
    answer = f"--same-as {Path(second).name}=none"
    assert answer in command.said
    command(f"{second}.csv {answer}")
    for flags in ("", answer, "--refresh"):
        load(command, f"{second}.csv", "id,name,price\n11,Tea,4\n1,Jam,3\n", flags)
        load(command, "data.csv", "id,name,age\n1,Ava,37\n")
    assert command.graph.values(NAMES) == ["Data Ava", "Data2 Tea", "Data2 Jam"]


@pytest.mark.parametrize("mode", ["", "--refresh"])
@pytest.mark.parametrize(
    ("flags", "label"),
    [("--nodes South=south/people.csv", "South"), ("south --same-as people=none", "Person2")],
)
def test_the_location_says_which_of_two_labels_a_file_has(
    command: Command, flags: str, label: str, mode: str
) -> None:
    load(command, "north/people.csv", "id,name\n1,Ada\n")
    command.write({"south/people.csv": "id,name\n1,Bo\n"})
    command(flags)
    load(command, "south/people.csv", "id,name\n1,Bob\n", mode)
    load(command, "north/people.csv", "id,name\n1,Ava\n", mode)
    for number in (1, 2):
        load(command, "west/people.csv", f"id,name\n{number},Cy\n", mode, status=1)
    assert command.graph.values(NAMES) == ["Person Ava", f"{label} Bob"]


def test_optional_fields_make_no_other_table(command: Command) -> None:
    first = '{"id": 1, "name": "Ada", "phone": "1"}\n{"id": 2, "name": "Bo"}\n'
    load(command, "monday/users.jsonl", first)
    load(command, "tuesday/users.jsonl", first.replace("phone", "fax").replace("Ada", "Ava"))
    assert command.graph.values(NAMES) == ["User Ava", "User Bo"]


def test_one_missing_value_makes_no_field_optional(command: Command) -> None:
    load(command, "a/data.json", json.dumps([{"id": 1, "name": "Ada", "age": 36}]))
    goods = [{"id": number, "name": "Tea", "price": number or None} for number in range(3)]
    load(command, "b/data.json", json.dumps(goods), status=1)


@pytest.mark.parametrize("mode", ["", "--refresh"])
@pytest.mark.parametrize(("days", "label"), [((0, 1, 0), "User"), ((1, 0, 1), "Result")])
def test_a_list_stays_its_table_whatever_other_lists_its_document_has(
    command: Command, days: tuple[int, ...], label: str, mode: str
) -> None:
    for day, error_count in enumerate(days):
        document = {"errors": [{"text": "late"}] * error_count}
        document["results"] = [{"id": 1, "name": f"Ada {day}"}]
        load(command, "users.json", json.dumps(document), mode)
    assert command.graph.values("MATCH (n {id: 1}) RETURN labels(n)[0] + n.name") == [
        f"{label}Ada 2"
    ]


def test_a_renamed_list_duplicates_nothing_unasked(command: Command) -> None:
    load(command, "shop.json", customers((1, "Ada")))
    load(command, "shop.json", customers((1, "Ava")).replace("customers", "clients"), status=1)
    command("shop.json --same-as clients=customers")
    command("shop.json")
    assert command.graph.values(NAMES) == ["Customer Ava"]


def test_compression_makes_no_other_table(command: Command) -> None:
    load(command, "shop.json", customers((1, "Ada")))
    Path("shop.json.gz").write_bytes(gzip.compress(customers((1, "Ava")).encode()))
    command("shop.json.gz")
    assert command.graph.values(NAMES) == ["Customer Ava"]


@pytest.mark.parametrize("mode", ["", "--refresh"])
def test_an_emptied_table_is_forgotten_when_another_takes_its_label(
    command: Command, mode: str
) -> None:
    load(command, "class1.csv", "id,name\n1,Ada\n")
    command.graph.run("MATCH (n) DELETE n", {})
    load(command, "class2.csv", "id,name\n1,Bo\n2,Cy\n3,Di\n", mode)
    load(command, "class2.csv", "id,name\n1,Bo\n2,Cy\n", "--refresh --max-removed 0.5")
    command("class1.csv", status=1)
    assert command.graph.values(NAMES) == ["Class Bo", "Class Cy"]


def test_the_dots_of_a_date_do_not_cut_a_name(command: Command) -> None:
    load(command, "customers_10.01.2027_export.csv", "id,name\n1,Ada\n")
    load(command, "orders.2027-01-10.csv", "id,name\n1,Tea\n")
    assert command.graph.values(NAMES) == ["CustomersExport Ada", "Order Tea"]


# ----------------------------------------------------------------- renamed columns


@pytest.mark.parametrize("mode", ["", "--refresh"])
@pytest.mark.parametrize(
    ("old", "new", "flags"),
    [
        ("id", "ID", ""),
        ("id", "customer_id", ""),
        ("mail", "Mail", "--id mail"),
        ("a", "b", "--id a"),
    ],
)
def test_a_renamed_key_duplicates_nothing(
    command: Command, old: str, new: str, flags: str, mode: str
) -> None:
    load(command, "customers.csv", f"{old},name\n1,Ada\n2,Bo\n", flags)
    command.graph.run("MATCH (n) SET n.score = 7", {})
    load(command, "customers.csv", f"{new},name\n1,Ava\n2,Bo\n", mode, status=1)
    answer = f"--column customers.{new}={old} --id customers.{new}"
    assert answer in command.said
    command(f"customers.csv {mode} {answer}")
    load(command, "customers.csv", f"{new},name\n1,Eve\n2,Bo\n", mode)
    assert command.nodes() == [
        {old: 1, "name": "Eve", "score": 7},
        {old: 2, "name": "Bo", "score": 7},
    ]


@pytest.mark.parametrize(("stored_as", "node_count"), [("amount", 3), ("sum", 5)])
def test_a_renamed_column_repeats_no_rows_without_a_key_unasked(
    command: Command, stored_as: str, node_count: int
) -> None:
    pay(command, [10, 5])
    load(command, "payments.csv", "means,sum\ncash,10\ncash,5\ncash,7\n", status=1)
    answer = f"--column payments.sum={stored_as}"
    assert answer in command.said
    command(f"payments.csv {answer}")
    command("payments.csv")
    assert len(command.nodes()) == node_count


@pytest.mark.parametrize(
    ("answer", "names"),
    [("class1", ["Class Di"]), ("none", ["Class Ada", "Class2 Di", "Class3 Cy"])],
)
def test_the_answer_about_a_similar_name_is_remembered(
    command: Command, answer: str, names: list[str]
) -> None:
    load(command, "class1.csv", "id,name\n1,Ada\n")
    load(command, "class2.csv", "id,name\n1,Bo\n", f"--same-as class2={answer}")
    load(command, "class3.csv", "id,name\n1,Cy\n")
    load(command, "class2.csv", "id,name\n1,Di\n")
    assert command.graph.values(NAMES) == names


@pytest.mark.parametrize("key", ["id", "seat"])
def test_a_refresh_of_one_file_deletes_no_rows_of_a_similar_one(command: Command, key: str) -> None:
    rows = f"{key},name\n1,Ada\n2,Bo\n3,Cy\n"
    load(command, "class1.csv", rows)
    load(command, "class2.csv", f"{key},name\n4,Di\n")
    load(command, "class1.csv", rows, "--refresh", status=1)
    assert "may be class2's" in command.said
    command("class1.csv class2.csv --refresh")
    assert len(command.nodes()) == 4


@pytest.mark.parametrize(
    ("answer", "names"),
    [("customers", ["Customer Cy"]), ("none", ["Customer Cy", "CustomerFinal Bo"])],
)
def test_a_longer_name_duplicates_nothing_unasked(
    command: Command, answer: str, names: list[str]
) -> None:
    load(command, "customers.csv", "id,name\n1,Ada\n")
    load(command, "customer_final.csv", "id,name\n1,Ava\n", status=1)
    command(f"customer_final.csv --same-as customer_final={answer}")
    load(command, "customer_final.csv", "id,name\n1,Bo\n")
    load(command, "customers.csv", "id,name\n1,Cy\n")
    assert command.graph.values(NAMES) == names


def test_a_number_that_is_no_date_overwrites_nothing(command: Command) -> None:
    load(command, "store_20010101.csv", "id,name\n1,Ada\n")
    load(command, "store_20011939.csv", "id,name\n1,Bo\n", status=1)


def customers(*rows: tuple[int, str]) -> str:
    return json.dumps({"customers": [{"id": number, "name": name} for number, name in rows]})


@pytest.mark.parametrize("mode", ["", "--refresh"])
def test_a_table_within_another_file_overwrites_nothing(command: Command, mode: str) -> None:
    load(command, "north.json", customers((1, "Ada")))
    load(command, "north-2027-01-11.json", customers((1, "Ava")), mode)
    load(command, "south.json", customers((1, "Bo")), mode, status=1)
    assert "--same-as customers=customers" in command.said
    assert command.graph.values(NAMES) == ["Customer Ava"]
    command(f"south.json --same-as customers=customers {mode}")
    load(command, "west.json", customers((1, "Cy")), mode)
    assert command.graph.values(NAMES) == ["Customer Cy"]


def test_a_table_within_another_download_overwrites_nothing(command: Command) -> None:
    load(command, "data.json", json.dumps({"pets": [{"id": 1, "name": "Ada", "age": 36}]}))
    other = json.dumps({"pets": [{"id": 1, "name": "Tea", "price": 4}]})
    load(command, "data (1).json", other, status=1)
    assert command.graph.values(NAMES) == ["Pet Ada"]


def test_a_number_after_a_time_is_no_fraction_of_a_second(command: Command) -> None:
    load(command, "orders_20270110_083000_001.csv", "id,name\n1,Ada\n")
    load(command, "orders_20270110_083000_002.csv", "id,name\n1,Bo\n", status=1)
    assert command.graph.values(NAMES) == ["Order Ada"]


def test_a_time_with_a_fraction_of_a_second_makes_no_other_table(command: Command) -> None:
    load(command, "orders_2027-01-10T08-30-00.123Z.csv", "id,name\n1,Ada\n")
    load(command, "orders_2027-01-11T08-30-07.956Z.csv", "id,name\n1,Ava\n")
    assert command.graph.values("MATCH (n) RETURN n.name") == ["Ava"]


def test_a_refresh_deletes_no_rows_of_a_table_within_another_file(command: Command) -> None:
    load(command, "north.json", customers((1, "Ada")))
    load(command, "south.json", customers((2, "Bo"), (3, "Cy")))
    command("south.json --refresh", status=1)
    assert len(command.nodes()) == 3


def test_equal_columns_alone_raise_no_question(command: Command) -> None:
    load(command, "customers.csv", "id,name\n1,Ada\n")
    load(command, "suppliers.csv", "id,name\n1,Bo\n")
    assert command.graph.values(NAMES) == ["Customer Ada", "Supplier Bo"]


# ----------------------------------------------------------------- keys


@pytest.mark.parametrize("column", ["customer_id", "ref"])
def test_the_id_of_something_else_overwrites_nothing(command: Command, column: str) -> None:
    load(command, "customer_payments.csv", f"{column},amount\n1,10\n2,5\n")
    load(command, "customer_payments.csv", f"{column},amount\n1,20\n")
    assert [node["amount"] for node in command.nodes()] == [10, 5, 20]


def test_a_guessed_pair_of_columns_overwrites_nothing(command: Command) -> None:
    load(command, "orders.csv", "id\n1\n2\n")
    header = "order_id,line_no,amount\n"
    load(command, "items.csv", f"{header}1,1,10\n1,2,5\n2,1,3\n", "--reference order_id=Order")
    command("items.csv")
    load(command, "items.csv", f"{header}1,1,11\n1,2,5\n2,1,3\n", status=1)
    command("items.csv --id items.order_id,items.line_no")
    load(command, "items.csv", f"{header}1,1,12\n1,2,5\n2,1,3\n")
    assert [node["amount"] for node in command.nodes("Item")] == [12, 5, 3]


def test_a_name_to_which_rows_refer_overwrites_nothing(command: Command) -> None:
    people = "id,city\n1,Springfield\n2,Salem\n3,Salem\n"
    command.write({"cities.csv": "name,state\nSpringfield,IL\nSalem,OR\n", "people.csv": people})
    command(".")
    load(command, "cities.csv", "name,state\nSpringfield,MA\n", status=1)
    assert "--id cities.name" in command.said


@pytest.mark.parametrize("addition", ["SET n.score = 1", "SET n:Checked", "CREATE (n)-[:TO]->(n)"])
@pytest.mark.parametrize(("answer", "is_same_node"), [("customer_id", True), ("none", False)])
def test_a_refresh_asks_before_a_guessed_key_gives_a_row_other_data(
    command: Command, addition: str, answer: str, is_same_node: bool
) -> None:
    def refresh(amount: int, flags: str = "", status: int = 0) -> list[int]:
        text = f"customer_id,amount\n1,{amount}\n2,5\n"
        load(command, "payments.csv", text, f"--refresh {flags}", status)
        return command.graph.values("MATCH (n {customer_id: 1}) RETURN id(n)")

    refresh(10)
    node = refresh(11)  # with nothing added to the node, it does not matter whether it is the same
    command.graph.run(f"MATCH (n) {addition}", {})
    refresh(20, status=1)
    assert command.graph.values(TOTAL) == [16]
    refresh(20, f"--id payments.{answer}")
    assert (refresh(30) == node) == is_same_node
    assert command.graph.values(TOTAL) == [35]


# ----------------------------------------------------------------- rows without a key


def test_a_log_that_grows_is_asked_nothing(command: Command) -> None:
    assert pay(command, [10, 5]) == 15
    assert pay(command, [10, 5, 10, 7]) == 32
    assert pay(command, [10, 5, 10, 7]) == 32


def test_a_file_that_was_loaded_before_is_known_among_others(command: Command) -> None:
    pay(command, [10, 5])
    assert pay(command, [3]) == 18
    assert pay(command, [10, 5]) == 18
    assert pay(command, [3, 4]) == 22


@pytest.mark.parametrize("tuesday", [[10], [10, 7], [7, 10, 5], [3, 10]])
def test_other_equal_rows_are_not_merged_unasked(command: Command, tuesday: list[int]) -> None:
    pay(command, [10, 5])
    pay(command, [3])
    assert pay(command, tuesday, status=1) == 18


def test_append_is_remembered_but_repeats_no_file(command: Command) -> None:
    pay(command, [10, 5])
    assert pay(command, [10, 7], "--append") == 32
    assert pay(command, [5, 1]) == 38
    assert "--append" in command.said
    for amounts in ([5, 1], [10, 7], [10, 5]):
        assert pay(command, amounts) == 38


@pytest.mark.parametrize("amounts", [[10], [10, 7]])
def test_a_day_that_begins_like_another_loses_no_appended_row(
    command: Command, amounts: list[int]
) -> None:
    load(command, "payments-2027-01-10.csv", "means,amount\ncash,10\n", "--append")
    rows = "".join(f"cash,{amount}\n" for amount in amounts)
    load(command, "payments-2027-01-11.csv", f"means,amount\n{rows}", status=1)
    command("payments-2027-01-11.csv --append")
    command("payments-2027-01-11.csv", status=None)
    assert command.graph.values(TOTAL) == [10 + sum(amounts)]


def test_append_is_remembered_after_a_day_without_rows(command: Command) -> None:
    pay(command, [10, 5], "--append")
    pay(command, [])
    assert pay(command, [5, 1]) == 21


def test_skip_existing_is_remembered(command: Command) -> None:
    pay(command, [10, 5])
    assert pay(command, [7, 10], "--skip-existing") == 22
    assert pay(command, [1, 7]) == 23


def test_bad_rows_are_only_tolerated_again_in_the_same_file(command: Command) -> None:
    text = "id,name\n1,Ada\n1,Ava\n2,Bo\n"
    load(command, "people.csv", text, "--id id --bad-tolerance 1")
    command("people.csv")
    load(command, "people.csv", text.replace("Ava", "Eve"), status=1)


# ----------------------------------------------------------------- flags


@pytest.mark.parametrize("mode", ["", "--refresh"])
def test_labels_and_types_are_remembered(command: Command, mode: str) -> None:
    command.write({"staff.csv": "id,name\n1,Ada\n2,Bo\n", "pairs.csv": "a,b\n1,2\n"})
    command("--nodes Person:Clerk=staff.csv --relationships KNOWS=pairs.csv --from a --to b")
    command.write({"staff.csv": "id,name\n1,Ava\n2,Bo\n", "pairs.csv": "a,b\n1,2\n2,1\n"})
    for _ in range(2):
        command(f". {mode}")
        assert [node["name"] for node in command.nodes()] == ["Ava", "Bo"]
        assert command.relationships() == ["Ava KNOWS Bo", "Bo KNOWS Ava"]


@pytest.mark.parametrize(
    ("flags", "cell", "value"),
    [
        ("--null unknown", "unknown", None),
        ("--array-delimiter / --column 'name=name:string[]'", "a/b", ["a", "b"]),
        ("--dialect plain", '"Ada"', '"Ada"'),
        ("--ignore-extra-columns", "Ada,more", "Ada"),
    ],
)
def test_flags_for_cells_are_remembered(
    command: Command, flags: str, cell: str, value: object
) -> None:
    load(command, "people.csv", "id,name\n1,x\n", flags)
    for _ in range(2):
        load(command, "people.csv", f"id,name\n1,x\n2,{cell}\n")
        assert command.nodes()[1].get("name") == value


def test_recorded_conventions_apply_at_the_first_opening(
    command: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("people.csv").write_text("a,b\nid,name\n1,Zoë\n", "cp1252")
    command("people.csv --encoding cp1252 --convention people=header:2")
    openings = []
    find_files = file_import.find_files
    monkeypatch.setattr(
        file_import, "find_files", lambda *given: openings.append(given) or find_files(*given)
    )
    command("people.csv")
    assert len(openings) == 1
    assert command.nodes() == [{"id": 1, "name": "Zoë"}]
