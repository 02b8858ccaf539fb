"""What a rule returns: an action or a task, its reason, and advice. Also their names outside the code."""
