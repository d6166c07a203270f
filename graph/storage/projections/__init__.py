"""The graph catalog, as a root stores it."""

from rayft.graph.storage.projections.catalog import (
    CatalogAction,
    CatalogChange,
    ProjectionCatalog,
    StoredProjection,
    catalog_parts,
    with_catalog_part,
)

__all__ = [
    "CatalogAction",
    "CatalogChange",
    "ProjectionCatalog",
    "StoredProjection",
    "catalog_parts",
    "with_catalog_part",
]
