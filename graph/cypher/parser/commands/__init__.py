"""The grammar of commands: statements about servers, users, transactions and databases."""
