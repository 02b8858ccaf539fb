"""The agent's logs, metrics and status pages. Telemetry only reads: it never influences a decision."""
