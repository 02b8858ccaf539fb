"""The page of settings, from their declarations."""

import re
from collections.abc import Iterator

from agent.settings.declaration import ENVIRONMENT_PREFIX, Declaration
from agent.settings.loading import DEFAULT_PATH, OPTIONAL
from agent.settings.schema import DECLARED, SECTIONS
from tools.render_docs.markup import bullets, codes, inline, sentence

INTRODUCTION = f"""\
The setting `log.level` is the key `level` in the section `[log]` of a TOML file in UTF-8. Of these sources, the
last one that has a value counts:

1. With `--cluster`, the settings that the cluster has [published](../tasks/own-machine.md).
2. The file `{DEFAULT_PATH}`, or the one that `--config` names. With `--cluster`, only a named file is read.
   `{DEFAULT_PATH.with_suffix(OPTIONAL).name}` beside it is read first, if it exists.
3. The setting's environment variable, such as `{DECLARED["log.level"].variable}`.
   It is `{ENVIRONMENT_PREFIX}` and the setting's name in capitals, with two underscores for the dot.
4. `--set KEY=VALUE`.

`config check` reports all problems, `config show` prints each value with its source, and `config example` prints a
file to start from. Write a duration as `"500ms"`, `"5s"`, `"2m"`, `"1h"` or `"7d"`."""


def page() -> Iterator[str]:
    yield from ("# Settings", INTRODUCTION)
    yield f"Required: {codes(key for key, each in DECLARED.items() if each.required)}."
    names = sorted(SECTIONS, key=lambda name: name == "timing")
    yield f"Sections: {', '.join(f'[{name}](#{name})' for name in names)}. Most clusters need no setting of the last."
    for name in names:
        yield from (f"## {name}", inline(SECTIONS[name].__doc__ or ""))
        for each in DECLARED.values():
            if each.section == name:
                yield from (f"### {each.key}", inline(sentence(each.doc)), bullets(_facts(each)))


def _facts(setting: Declaration) -> Iterator[str]:
    value = setting.kind.toml(setting.default)
    yield f"**Required**, such as `{value}`" if setting.required else f"Default: `{value}`"
    # The examples of a duration are the same for all settings, and outside the range of some.
    yield "Values: " + inline(re.sub(r"(a duration from \w+ to \w+), such as .*", r"\1", setting.kind.expected))
