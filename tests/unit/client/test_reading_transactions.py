"""A transaction that only reads takes no log entry, unless its program has given it an id."""

import rayft


def test_only_an_id_of_the_program_s_own_is_worth_an_entry():
    def read(**options):
        with db.transaction(**options) as transaction:
            transaction.query("MATCH (n) RETURN count(n)").all()
        return db.query("CREATE ()").summary["bookmark"].rpartition(":")[2]

    with rayft.open() as db:
        first, second = int(read()), int(read())
        assert second - first == 1
        assert int(read(transaction_id="mine")) - second == 2
        assert db.outcome("mine")["outcome"] == "committed"
