"""The generated pages. Each module's `page` yields the title, and then the other blocks of Markdown."""

from tests.kit.checkout import ROOT
from tools.render_docs import alerts, commands, exit_codes, metrics, problems, routes, settings, terraform

FOLDER = ROOT / "docs/reference"
NOTICE = "<!-- Written by python -m tools.render_docs. Change the code, not this page. -->"
PAGES = {
    "commands.md": commands.page,
    "settings.md": settings.page,
    "metrics.md": metrics.page,
    "alert-rules.md": alerts.page,
    "problems.md": problems.page,
    "routes.md": routes.page,
    "exit-codes.md": exit_codes.page,
    "terraform-variables.md": terraform.page,
}


def rendered(name: str) -> str:
    title, *blocks = PAGES[name]()
    return "\n\n".join(filter(None, (title, NOTICE, *blocks))) + "\n"
