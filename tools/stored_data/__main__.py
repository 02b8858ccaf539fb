"""Make the fixtures of a release: run its agent and its commands in labs, and save what they store.

    python -m tools.stored_data VERSION [SCENE …]      (`make stored-data RELEASE=VERSION`)

It needs root and git's history. A scene that fails leaves its lab's files and its log in a temporary folder.
"""

import argparse
import sys
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from tests.kit.releases import RELEASES
from tools.stored_data.making import make
from tools.stored_data.scenes import SCENES, is_at_least


def main() -> int:
    releases = {release.name: release for release in RELEASES}
    parser = argparse.ArgumentParser(prog="python -m tools.stored_data", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("version", choices=releases)
    parser.add_argument("scenes", nargs="*", metavar="SCENE", help="default: all that the release can play")
    parser.add_argument("--jobs", type=int, default=2, help="how many scenes run at once")
    arguments = parser.parse_args()

    release = releases[arguments.version]
    playable = {scene.__name__: scene for scene, first in SCENES.items() if is_at_least(release, first)}
    if unknown := set(arguments.scenes) - set(playable):
        parser.error(f"release {release.name} has no scene {min(unknown)}: choose from {', '.join(playable)}")

    with ProcessPoolExecutor(arguments.jobs) as pool:
        made = list(pool.map(partial(make, release), [playable[name] for name in arguments.scenes or playable]))
    return 0 if all(made) else 1


if __name__ == "__main__":
    sys.exit(main())
