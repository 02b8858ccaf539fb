"""`doctor`: finds problems that would keep the agent from working on this machine.

`examination.py` lists the subjects in order. Each subject is one file, whose parts are in this order:
- its facts, as values;
- `examine`, which calls `read` and then `check`;
- `read`, which does all I/O and returns what it could not read as Unknown;
- `check`, which turns the facts into findings. It is pure, so its tests need only values.

If a later subject needs the facts too, as with `bucket.py`, `examination.py` calls `read` itself.

Each finding begins with the name of its check, as in `ok("bucket-owner", …)`. A function that makes several findings
often keeps that name in a local variable `check`.
"""
