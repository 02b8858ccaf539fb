"""Writes the reference pages and the list of rules from the code: `python -m tools.render_docs`.

A page depends only on the checkout: not on Python's or the agent's version, the terminal or the environment.
tests/manual/test_reference.py fails if one is stale or incomplete.
"""
