"""A Parquet file is read in pieces, so it may be larger than the importing program's memory."""

import numpy as np
import pytest

from rayft.transfer.tables.arrow_tables import ParquetTable

pytestmark = pytest.mark.extended(needs="large data")

ROWS = 4_000_000


@pytest.mark.sampled(1)
@pytest.mark.parametrize("group_rows", [ROWS // 20, ROWS])
def test_the_reader_holds_a_small_part_of_the_file(tmp_path, group_rows):
    import pyarrow as pa
    import pyarrow.parquet as pq

    path = tmp_path / "numbers.parquet"
    numbers = np.random.default_rng(1).integers(2**62, size=ROWS)
    pq.write_table(pa.table({"n": numbers}), path, row_group_size=group_rows)
    before = pa.total_allocated_bytes()
    held = [pa.total_allocated_bytes() - before for _ in ParquetTable([path]).blocks()]
    assert max(held) < path.stat().st_size // 4
