"""Gets the etcd of the last release's default image, by that release's own script. The tests then need no network."""

import os
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.delivery.paths import RELEASED_ETCD
from tests.kit.etcd import versions
from tests.kit.releases import LAST_RELEASE


def main() -> None:
    environment = os.environ | {"ETCD_VERSIONS_DIR": str(versions.versions_dir())}
    with TemporaryDirectory() as folder:
        LAST_RELEASE.check_out(Path(folder))
        get = Path(folder, "tools/get_etcd")
        subprocess.run([get, LAST_RELEASE.etcd_line], env=environment, check=True)
        etcd = subprocess.check_output([get, "--folder", LAST_RELEASE.etcd_line], env=environment, text=True)
    RELEASED_ETCD.parent.mkdir(parents=True, exist_ok=True)
    RELEASED_ETCD.unlink(missing_ok=True)
    RELEASED_ETCD.symlink_to(etcd.strip())


if __name__ == "__main__":
    main()
