# pre-commit install. The hooks use the tools of the active environment, whose versions pyproject.toml pins.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: ruff check --fix --force-exclude
        language: system
        types: [python]
      - id: ruff-format
        name: ruff format
        entry: ruff format --force-exclude
        language: system
        types: [python]
      - id: page
        name: scripts of the web page
        entry: .ci/page/check
        language: system
        types: [javascript]
        pass_filenames: false
