"""Says which folders become which packages. All else about the package is in pyproject.toml.

``actors/``, ``graph/`` and ``bolt/`` are installed below ``rayft``. The links to them in ``rayft/``
are for type checkers and editors; a build does without them, so it also works from an archive or a
checkout that has no symbolic links.
"""

import shutil

from setuptools import find_packages, setup
from setuptools.command.build_py import build_py

FOLDERS = ("actors", "bolt", "graph")


class BuildAfresh(build_py):
    """Leaves out what an earlier version has left in ``build/``."""

    def run(self) -> None:
        if not self.editable_mode:
            shutil.rmtree(self.build_lib, ignore_errors=True)
        super().run()


below_rayft = [*FOLDERS, *(f"{top}.{name}" for top in FOLDERS for name in find_packages(top))]
tools = find_packages("rayft", exclude=[*FOLDERS, *(f"{top}.*" for top in FOLDERS)])
setup(
    packages=["rayft", *(f"rayft.{name}" for name in below_rayft + tools)],
    package_dir={"rayft": "rayft", **{f"rayft.{top}": top for top in FOLDERS}},
    cmdclass={"build_py": BuildAfresh},
)
