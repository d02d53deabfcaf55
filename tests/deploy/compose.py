"""Runs the services of the Compose file without Docker."""

import yaml

from tests.deploy import image
from tests.deploy.network import DEPLOY, Host, Network

FILE = DEPLOY / "compose.yaml"


def services() -> dict[str, dict]:
    return yaml.safe_load(FILE.read_text())["services"]


class Container(Host):
    def __init__(self, network: Network, name: str) -> None:
        self.service = services()[name]
        super().__init__(network, name, [one.split(":")[1] for one in self.service["volumes"]])
        (secret,) = self.service["secrets"]
        self.mount_token(f"/run/secrets/{secret}")

    def up(self) -> None:
        self.network.publish(self.name, self.address)
        (cwd,) = image.values_of("WORKDIR")[-1]
        command = self.service.get("command", image.values_of("CMD")[0])
        self.start(command, self.service["environment"], cwd)

    def is_healthy(self) -> bool:
        form, *command = self.service["healthcheck"]["test"]
        assert form == "CMD"
        return self.run(*command).returncode == 0


def bring_up(containers: list[Container]) -> None:
    for container in containers:
        container.up()
    for container in containers:
        container.wait_until(container.is_healthy, "healthy")
