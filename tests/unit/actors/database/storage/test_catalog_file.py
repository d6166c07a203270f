"""A dropped group's directory is deleted or reported, however the operator has placed it."""

from types import SimpleNamespace

import pytest

from rayft.actors.database.databases.catalog import Catalog
from rayft.actors.database.storage.catalog_file import CatalogFile
from tests.support.strays import LASTING, litter


@pytest.mark.parametrize("is_mounted", [True, False])
@pytest.mark.parametrize("link", ["", "group_1", "group_1/server_1", "group_1/server_1/raft"])
def test_a_dropped_group_is_deleted_or_reported(tmp_path, link, is_mounted):
    directory = tmp_path / "group_1" / "server_1"
    (directory / "raft").mkdir(parents=True)
    (directory / "raft" / "secret").write_text("a value")
    if link:
        (tmp_path / link).rename(tmp_path / ("disk" if is_mounted else "unmounted"))
        (tmp_path / link).symlink_to(tmp_path / "disk")
    file = CatalogFile(SimpleNamespace(path=tmp_path / "server_1"))
    file.catalog = Catalog(next_group=2)
    file.remove_dropped()
    remains = link.endswith("raft") or (bool(link) and not is_mounted)
    assert any(tmp_path.rglob("secret")) == remains
    assert file.dropped_directories() == [directory] * remains


@pytest.mark.parametrize("lasting", [True, False])
def test_strays_do_not_keep_a_dropped_group(tmp_path, lasting):
    directory = tmp_path / "group_1" / "server_1"
    (directory / "raft").mkdir(parents=True)
    (directory / "raft" / "secret").write_text("a value")
    litter(tmp_path, lasting=lasting)
    file = CatalogFile(SimpleNamespace(path=tmp_path / "server_1"))
    file.catalog = Catalog(next_group=2)
    file.remove_dropped()
    assert not any(tmp_path.rglob("secret"))
    assert file.dropped_directories() == []
    assert directory.parent.exists() == lasting
    assert all((directory / name).exists() == lasting for name in LASTING)
