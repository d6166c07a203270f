"""Modules that earlier releases had, and that their pickles name. They only re-export.

After ``import rayft``, ``pickle.load`` reads what a program has saved with any release:

* Names such as ``rayft.actors.errors`` resolve because ``actors/`` in this folder is last on the
  path of ``rayft.actors``.
* Releases 0.1.0 and 0.2.0 had the top-level packages ``actors`` and ``graph``. ``finder.py``
  finds their modules. ``pickle`` imports ``graph`` on its way to ``graph.values``, so that name
  must resolve, too: to an empty package, and only if the program has no ``graph`` of its own.
"""
