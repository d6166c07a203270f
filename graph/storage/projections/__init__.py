"""The graph catalog, as a root stores it."""

from rayft.graph.storage.projections.catalog import (
    DRAFT_OWNER,
    CatalogAction,
    CatalogChange,
    ProjectionCatalog,
    StoredProjection,
    catalog_parts,
    slice_name,
    with_catalog_part,
)

__all__ = [
    "DRAFT_OWNER",
    "CatalogAction",
    "CatalogChange",
    "ProjectionCatalog",
    "StoredProjection",
    "catalog_parts",
    "slice_name",
    "with_catalog_part",
]
