"""Reads the shipped alert rules."""

from typing import Any

import yaml

from tests.style.files import ROOT

ALERTS = ROOT / "docs" / "monitoring" / "alerts.yml"


def alerts() -> list[dict[str, Any]]:
    groups = yaml.safe_load(ALERTS.read_text())["groups"]
    return [rule for group in groups for rule in group["rules"]]
