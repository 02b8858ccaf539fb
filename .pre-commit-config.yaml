# `.venv/bin/pre-commit install` once; from then on every commit passes what `make lint` checks.
# Only local hooks: the tools are those of the lock file, and nothing is fetched from anywhere.
repos:
  - repo: local
    hooks:
      - id: ruff
        name: ruff check
        entry: .venv/bin/ruff check --force-exclude
        language: system
        types_or: [python, pyi]
      - id: ruff-format
        name: ruff format
        entry: .venv/bin/ruff format --force-exclude
        language: system
        types_or: [python, pyi]
      - id: mypy
        name: mypy --strict
        entry: .venv/bin/mypy
        language: system
        types_or: [python, pyi]
        pass_filenames: false
      - id: layers
        name: the layers of contributing/architecture.md
        entry: .venv/bin/lint-imports --no-logo --cache-dir .cache/import-linter
        language: system
        types: [python]
        pass_filenames: false
      - id: shellcheck
        name: shellcheck (where it is installed)
        entry: bash -c 'command -v shellcheck >/dev/null || exit 0; shellcheck "$@"' --
        language: system
        files: ^(packer/install-etcd|\.ci/.*|tools/[a-z0-9_]+)$
