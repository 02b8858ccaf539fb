"""The summary of the whole cluster that `status`, the status page, `/status` and the metrics show.

Every agent makes it in the same way, from the same sources: each member's answer to Status, and the view that each
other agent shares. All functions here are pure. No decision reads the summary.

A summary is made in five steps:

    1. intake/       extracts facts from this agent's rounds, and makes the view that it shares (views.py)
    2. evidence.py   joins those with the members' answers and the other agents' views
    3. assembly.py   builds the Summary (values.py). loss.py adds the writes at risk, and volumes.py the kept volumes
    4. problems/     finds what is wrong, and states the verdict. problem_kinds.py is the table of all problems
    5. display/      chooses what a screen shows. wording.py has the texts that the terminal and the page share

The other modules:

    access.py          finds the endpoints, the TLS mode and the state of authentication
    steps.py           the steps of advice that several problems share
    foreign_advice.py  limits the advice in another agent's view, which may be outdated or forged
    revivals.py        words the agents' starts and reboots of a stopped or hung majority
    replays.py         words what a recovery did with the log archive
    changes.py         finds the changes for the history; keeping.py decides when they are copied to the bucket
    problem_history.py finds when each problem began and ended, for that history
    upgrades.py        finds the changes of etcd's and the agent's version, for that history
    alarm.py           decides whether a summary raises the CloudWatch alarms
    graphs.py          picks the values of the CloudWatch dashboard
    without_agents.py  makes a summary from EC2 and the bucket alone, if no agent answers

`agent.daemon.summary.summariser` makes the requests, and keeps the state between two summaries.
"""
