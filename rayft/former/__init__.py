"""Modules that earlier releases had, and that their pickles name. Each only re-exports.

``import rayft`` puts this folder last on the module path, and ``actors/`` in it last on the path of
``rayft.actors``. So ``pickle.load`` reads what a program has saved with any release. The folders
have no ``__init__.py``, so that a user's own ``actors`` or ``graph`` always goes first.
"""
