"""The steps of a round's reading, by subject. `agent.loop.observe` has their order.

Each `with_…` step returns the observation with more facts, or unchanged if its facts are not needed in this round. A
failed read becomes an Unknown. No step decides. Most take the same parameters:

    observed   what this round has read so far
    memory     what earlier rounds have read; it has nothing of this round yet
    due        the polled facts whose interval has passed (`agent.loop.facts`); a step may read others if it needs them
    clients    an optional client is None if its feature is off, and its facts then stay `NOT_ASKED`

`observed.head`, the newest generation's record, is None if this round has read that the bucket has no generation. So
`head is not None` means that one may exist. `membership` is known only if a quorum has answered.
"""
