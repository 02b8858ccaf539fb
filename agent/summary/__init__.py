"""The summary of the whole cluster that `status`, the status page, `/status` and the metrics show.

Every agent makes it in the same way, from the same sources: each member's answer to Status, and the view that each
other agent shares. All functions here are pure. No decision reads the summary.

    rounds.py     a round          -> Facts and AgentView (views.py)
    assembly.py   views, answers   -> Summary (values.py), with the verdict of problems.py
    loss.py       views, answers   -> the seconds of writes that are in no backup
    volumes.py    ledger, views    -> where each kept volume is
    handover.py   facts            -> the phase of a handover, and the next command
    changes.py    two summaries    -> the changes between them
    wording.py    a Summary        -> the texts that the terminal and the page lay out

`problem_kinds.py` is the table of all problems, with their labels, runbook entries and alerts.

Off an instance, `deciding_agent.py` chooses among the agents' summaries, `remote_wording.py` rewords that one, and
`without_agents.py` makes one from AWS if no agent answers.
"""
