"""`doctor`: finds problems that would keep the agent from working on this machine.

`examination.py` lists the subjects in order. Each subject is one file, whose parts are in this order:
- its facts, as values;
- `examine`, which joins the other two parts, unless `examination.py` does so because a later subject needs the facts;
- `read`, which does all I/O and returns what it could not read as Unknown;
- `check`, which turns the facts into findings. It is pure, so its tests need only values.

A finding's first argument is the name of its check. A function that makes several has that name in a local `check`.
"""
