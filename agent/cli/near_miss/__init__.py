"""Answers a command line that does not parse with the usage of the command meant, and with a corrected line.

For example, `status prod` gets the suggestion `status --cluster prod`. `commands` finds the command, `arguments`
corrects what follows it, `vocabulary` has other tools' words, and `answer` words the result.

An operator may paste a suggestion without reading it. So:

- A corrected line is never run. It is only printed, and only if the real parser accepts it.
- It never has a flag that confirms a loss, such as `--yes`, even if that was typed.
- It accounts for every other word that was typed. If the meaning of one is unclear, no line is suggested, because that
  word may have been a precaution.
- It has `--dry-run` if the command can change a cluster and has that flag.
- No answer repeats a password (`passwords`).
"""
