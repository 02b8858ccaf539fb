"""Prints the seconds without writes after the events, as a table."""

from tests.clients.probes import table


def pytest_terminal_summary(terminalreporter):
    reports = terminalreporter.stats.get("passed", ())
    rows = dict(value for each in reports for name, value in each.user_properties if name == "pauses_s")
    if rows:
        terminalreporter.section("the longest time without an acknowledged write, in seconds")
        terminalreporter.write_line(table(rows))
