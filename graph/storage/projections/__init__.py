"""The graph catalog, as a root stores it."""

from rayft.graph.storage.projections.catalog import (
    Action,
    Catalog,
    CatalogChange,
    StoredProjection,
    catalog_parts,
    with_catalog_part,
)

__all__ = [
    "Action",
    "Catalog",
    "CatalogChange",
    "StoredProjection",
    "catalog_parts",
    "with_catalog_part",
]
