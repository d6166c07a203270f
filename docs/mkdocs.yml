# The manual as a site with search: make site. mkdocs_hooks.py supplies the pages and the navigation.
site_name: Rayft
docs_dir: ../build/pages
site_dir: ../build/site
hooks: [mkdocs_hooks.py]
strict: true
not_in_nav: |
  DESIGN.md
  CONTRIBUTING.md
  GLOSSARY.md
  README.md
validation:
  anchors: warn
  unrecognized_links: warn
theme:
  name: material
  font: false # else each reader's browser would fetch fonts from another host
  features: [navigation.tabs, navigation.sections, content.code.copy, search.highlight]
markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true
