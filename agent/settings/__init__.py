"""The operator's settings: declared in `schema`, read from a TOML file, the environment and flags."""
