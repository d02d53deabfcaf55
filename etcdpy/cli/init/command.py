"""`etcdpy init`: checks the arguments, writes the cluster's folder, and prints the next steps."""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from shlex import quote
from typing import Any, Final

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.gotext import go_value
from etcdpy.base.manual import MANUAL
from etcdpy.base.progress import printable
from etcdpy.base.system.paths import exists
from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.init import shared_settings, variables
from etcdpy.cli.init.addresses import CLIENT_PORT, is_loopback, parse_addresses, url_of
from etcdpy.cli.init.backup_directory import find_backup_directory
from etcdpy.cli.init.cluster_folder import Changes, set_aside, write_cluster
from etcdpy.cli.init.files import locking
from etcdpy.cli.init.plan import Plan, load_plan
from etcdpy.cli.init.templates import HIDDEN_PLACE, MEMBER, PROGRAMS
from etcdpy.server.backup.opening import parse_backup_url
from etcdpy.server.settings.backup_url import find_doubt

#: A common name that is also the stem of two file names.
_CLIENT_NAME: Final = re.compile(r"(?i)(?!.*-key$)[a-z0-9][a-z0-9._@-]{,63}", re.ASCII)
#: Files in the cluster's folder whose names are also valid host names.
_FILE_NAME: Final = re.compile(
    r"token|root-password|backup\.key|root\.(curl|sh)|cluster\.(json|env)|mail\.json|.*\.(pem|tmp)"
)
_NO_BACKUP_PLACE: Final = re.compile(rf"{HIDDEN_PLACE.pattern}|/var/lib/etcdpy(/|$)")
_DAYS_MAX: Final = 36_500


def _run(invocation: Invocation) -> int:
    folder = Path(invocation.argument)
    values = invocation.values
    added = parse_addresses(invocation.more_arguments)
    _check_names(folder, added, values["client"])
    # Check the plan first, so that a mistake leaves no folder behind.
    _change_plan(load_plan(folder), added, values)
    folder.mkdir(0o700, exist_ok=True)
    # Without the lock, two runs could create different secrets.
    with locking(folder):
        old = load_plan(folder)
        plan = _change_plan(old, added, values)
        shared = shared_settings.prepare(folder, plan, old, _list_variables(plan, values))
        changes = write_cluster(folder, plan, shared, values["client"], is_renewal=values["renew"])
        changes.notes.extend(set_aside(folder, parse_addresses(values["remove"])))
    is_new = not old.has_secrets
    paragraphs = [_describe(folder, plan, changes, is_new=is_new), *changes.notes]
    for address in parse_addresses(values["remove"]):
        if address not in old.machines:
            listed = ", ".join(plan.machines)
            paragraphs.append(f"Warning: {address} is not one of {listed}, so it was not removed.")
    paragraphs += _list_warnings(old, plan, changes, variables.parse_as_written(shared.text))
    if not is_new and plan.days != old.days and not values["renew"]:
        paragraphs.append(
            "The existing certificates stay as they are. To replace them, add --renew."
        )
    machines = changes.machines or plan.machines
    paragraphs += _list_steps(folder, plan, machines, is_new=is_new, is_renewal=values["renew"])
    lines = "\n\n".join(paragraphs).split("\n")
    print("\n".join(map(printable, lines)))
    return 0


def _check_names(folder: Path, addresses: Sequence[str], clients: Sequence[str]) -> None:
    if not str(folder.resolve()).isprintable():
        raise ConfigError("the folder's path has a control character, or is not UTF-8")
    # The pattern matches what looks like an IPv4 or IPv6 address.
    if not exists(folder) and re.fullmatch(r"[\d.]{7,}|.*:.*:.*", str(folder)):
        raise ConfigError(f"name a folder before the addresses: etcdpy init FOLDER {folder} ...")
    for address in addresses:
        if _FILE_NAME.fullmatch(address):
            raise ConfigError(
                f"{address} is the name of a file in the folder; use the full host name"
            )
    for name in clients:
        if not _CLIENT_NAME.fullmatch(name) or name.lower() in ("ca", MEMBER):
            raise ConfigError(
                f"--client {go_value(name)} is not a valid name: use up to 64 letters, digits and"
                f" . _ @ -, but not ca, {MEMBER} or a name that ends in -key"
            )


def _change_plan(old: Plan, added: Sequence[str], values: Mapping[str, Any]) -> Plan:
    removed = parse_addresses(values["remove"])
    machines = [
        address for address in dict.fromkeys([*old.machines, *added]) if address not in removed
    ]
    if not machines:
        raise ConfigError(f"give the address of each machine, as in: etcdpy init {COMMAND.example}")
    changed: dict[str, Any] = {"machines": machines}
    if (url := values["backup-url"]) is not None:
        is_trial = all(map(is_loopback, machines))
        changed["backup_url"] = _check_backup_url(url, is_trial=is_trial) if url else ""
    added_names = parse_addresses(values["name"])
    changed["names"] = list(dict.fromkeys([*old.names, *added_names]))
    if values["days"] is not None:
        changed["days"] = values["days"]
    for flag in ("mail-to", "accept"):
        if values[flag] is not None:
            changed[flag.replace("-", "_")] = ",".join(map(str.strip, values[flag].split(",")))
    if values["client-cert-auth"]:
        changed["requires_client_certificates"] = True
    return Plan(**(old.model_dump() | changed))


def _list_variables(plan: Plan, values: Mapping[str, Any]) -> dict[str, str]:
    """Return the variables that the given flags set."""
    flag_variables = {"ETCD_CLIENT_CERT_AUTH": "true"} if values["client-cert-auth"] else {}
    if values["backup-url"] is not None:
        flag_variables["ETCD_BACKUP_URL"] = plan.backup_url
    if values["backup-url"] == "":
        flag_variables["ETCD_BACKUP_KEY_FILE"] = ""
    return flag_variables


def _parse_days(text: str) -> int:
    if not (text.isascii() and text.isdigit()) or int(text) > _DAYS_MAX:
        raise ValueError(f"give a number of days up to {_DAYS_MAX}, or 0 for the CA's lifetime")
    return int(text)


def _check_backup_url(url: str, *, is_trial: bool) -> str:
    """Return the URL, with a directory as an absolute path. Raises: ConfigError."""
    if doubt := find_doubt(url):
        raise ConfigError(doubt)
    bucket, path = parse_backup_url(url)
    normalized_url = url if bucket else os.path.abspath(path)
    if not normalized_url.isprintable():
        raise ConfigError("the backup URL has a control character, or is not UTF-8")
    must_be_shared = not bucket and not is_trial
    if must_be_shared and (not os.path.isabs(path) or _NO_BACKUP_PLACE.match(normalized_url)):
        raise ConfigError(
            f"the members cannot back up to {url}; give the absolute path of a file system that all"
            " machines mount, such as /mnt/etcdpy-backup, and not one that the service's sandbox"
            " hides, such as /home or /tmp"
        )
    return normalized_url


def _describe(folder: Path, plan: Plan, changes: Changes, *, is_new: bool) -> str:
    lines = [f"No machine's folder in {folder} has changed. root.curl and root.sh are up to date."]
    if is_new:
        lines = [
            f"Wrote the cluster of {', '.join(plan.machines)} to {folder}.",
            "Keep that folder safe: it has the CA's key, the root password and the backup's key.",
        ]
    elif changes.machines:
        lines = [f"Updated the folders of {', '.join(changes.machines)} in {folder}."]
    lines += [
        f"Give the client {name} these files of {folder}: ca.pem, {name}.pem and {name}-key.pem."
        for name in changes.clients
        if name != "root"
    ]
    return "\n".join(lines)


def _list_warnings(
    old: Plan, plan: Plan, changes: Changes, shared: Mapping[str, str]
) -> Iterator[str]:
    # The warning about a handmade folder is repeated in every run, because a machine may be rebuilt
    # years later.
    is_adopted = not plan.has_root_password
    if is_adopted:
        yield (
            "This folder was made by hand, so the installed members keep their settings. A new\n"
            "machine requires client certificates, has no root password and does not serve v2.\n"
            "Compare its etcdpy.env with another machine's /etc/etcdpy.env before you install it."
        )
    if not shared.get("ETCD_BACKUP_URL", plan.backup_url) and (is_adopted or not old.has_secrets):
        yield "The settings have no continuous backup. To add one, repeat this with --backup-url."
    url = find_backup_directory(shared.get("ETCD_BACKUP_URL", ""))
    if url and not plan.is_trial and (not os.path.isabs(url) or _NO_BACKUP_PLACE.match(url)):
        yield f"Warning: {url} is no place for a backup. Use a file system that all machines mount."
    if plan.backup_url.lower().startswith("s3:") and plan.backup_url != old.backup_url:
        yield (
            "Add AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to cluster.env in the\n"
            "cluster's folder, and run this command again."
        )
    if len(plan.machines) == 2 and plan.machines != old.machines:
        yield "A cluster of two stops if either machine fails. Add a third to tolerate a failure."
    if changes.clients and not plan.requires_client_certificates:
        yield "The members ignore clients' certificates unless you add --client-cert-auth."
    if old.has_secrets and {*plan.machines} != {*old.machines}:
        yield (
            "A running cluster keeps its size, and an additional member becomes a standby.\n"
            f"To change the size or remove a member, see {MANUAL}/guides/members.md."
        )


def _list_steps(
    folder: Path, plan: Plan, machines: Sequence[str], *, is_new: bool, is_renewal: bool
) -> list[str]:
    if re.match(r"-|[^/]*:", str(folder)):  # scp would read it as a flag, or as HOST:PATH
        place = quote(os.path.join(".", folder))
    else:
        place = quote(str(folder))
    if plan.is_trial:
        lines = ["Start each member that is not running:"]
        lines += [f"  etcdpy run {place}/{address} &" for address in machines]
    else:
        host = '"root@[$ip]:"' if any(":" in address for address in plan.machines) else "root@$ip:"
        install = f"ssh root@$ip {PROGRAMS}/etcdpy install $ip --restart"
        lines = []
        if is_renewal:
            # With expired certificates, the loop stops at the first member, which cannot serve
            # before the second has its new certificate.
            page = f"{MANUAL}/runbooks/certificates.md#if-they-have-already-expired"
            lines.append(f"If the members' certificates have already expired, follow {page}.")
        lines += [
            "Copy each machine's folder to it, and install it there:",
            f"  (for ip in {' '.join(plan.machines)}; do",
            f"      scp -r {place}/$ip {host} && {install} || exit",
            "  done)",
        ]
    if not is_new:
        return ["\n".join(lines)]
    url = url_of(plan.machines[0], CLIENT_PORT)
    curl = f"curl -K {place}/root.curl"
    trial = [
        "Then wait until the cluster is ready, and use it with curl or etcdctl:",
        f"  {curl} -fsS --retry 60 --retry-delay 1 --retry-all-errors {quote(f'{url}/readyz')}",
        f"  {curl} {quote(f'{url}/v2/keys/greeting')} -XPUT -d value=hello",
        f"  . {place}/root.sh && etcdctl cluster status",
    ]
    return ["\n".join(lines), "\n".join(trial)]


COMMAND: Final = Command(
    name="init",
    argument_name="FOLDER [ADDRESS...]",
    about=(
        "Write the certificates, secrets and settings of a secure cluster into FOLDER, and print\n"
        "the commands that start it. Each ADDRESS is a machine's IP address or host name; use\n"
        "127.0.0.1 127.0.0.2 127.0.0.3 for a trial on this machine. The command works offline.\n"
        "Run it again to add a machine, rebuild a machine's folder or renew the certificates. It\n"
        "remembers the machines and flags, and never replaces a secret. Put the settings that all\n"
        "machines share into FOLDER/cluster.env, and run it again."
    ),
    example="prod 10.0.1.10 10.0.1.11 10.0.1.12 --backup-url /mnt/etcdpy-backup",
    flags=(
        Flag(
            "backup-url",
            None,
            "Back up continuously to this directory, which all machines must share, or to"
            " s3://bucket/prefix. An empty value turns the backup off.",
            value_name="URL",
            may_be_empty=True,
        ),
        Flag(
            "mail-to",
            None,
            "Let cron check the cluster from every machine, and mail problems to this address."
            " Separate several by commas. An empty value turns the check off.",
            value_name="ADDRESS",
            may_be_empty=True,
        ),
        Flag(
            "accept",
            None,
            "Send no mail for these warnings, such as learner,old-data. This replaces the list.",
            value_name="NAMES",
            may_be_empty=True,
        ),
        Flag("client-cert-auth", False, "Accept only clients that have a certificate."),
        Flag(
            "client",
            (),
            "Issue a certificate to the client whose user has this name. You can repeat the flag.",
            value_name="NAME",
        ),
        Flag(
            "name",
            (),
            "Make the members' certificates valid for this name or address too, such as that of a"
            " load balancer. You can repeat the flag.",
            value_name="HOST",
        ),
        Flag(
            "days",
            None,
            "Let new certificates last this long. By default, or with 0, they last as long as the"
            " CA, which is ten years. Safari and other programs that use Apple's TLS need 824 or"
            " fewer.",
            parser=_parse_days,
            value_name="N",
        ),
        Flag("renew", False, "Issue all certificates again. The keys stay."),
        Flag(
            "remove",
            (),
            "Take a machine that has left the cluster out of the other machines' settings, and move"
            " its folder into FOLDER/.previous.",
            value_name="ADDRESS",
        ),
    ),
    run=_run,
)
