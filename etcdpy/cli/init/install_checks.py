"""What `etcdpy install` checks before it writes, so that it never replaces what works."""

import json
import os
import shlex
import socket
import ssl
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from itertools import product
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from cryptography.exceptions import InvalidSignature

from etcdpy.base.errors import ConfigError
from etcdpy.base.manual import MANUAL
from etcdpy.base.system.paths import exists, is_file
from etcdpy.cli.common import http1
from etcdpy.cli.init import variables
from etcdpy.cli.init.addresses import CLIENT_PORT, METRICS_PORT, PEER_PORT, url_of
from etcdpy.cli.init.authority import list_served_hosts, read_certificates
from etcdpy.cli.init.files import read_text
from etcdpy.cli.init.service import CREDENTIALS, DATA, SETTINGS
from etcdpy.cli.init.shared_settings import ACCESS, FLAGS, SHARED, validate
from etcdpy.server.credentials.secret_files import read_root_password

_PEER_URL: Final = "ETCD_INITIAL_ADVERTISE_PEER_URLS"
_LOST_FOLDER: Final = f"{MANUAL}/runbooks/lost-folder.md"
_REQUIRED: Final = ("etcdpy.service", "etcdpy.sh", "token", "backup.key", "ca.pem")
_LOGIN_TIMEOUT_S: Final = 10.0


def check(folder: Path, settings: Mapping[str, str], *, has_data: bool) -> None:
    """Reject a folder that this machine cannot run, or that does not fit its member.

    Raises: ConfigError, OSError.
    """
    for name in _REQUIRED:
        if not is_file(folder / name):
            raise ConfigError(f"{folder / name} is missing; copy the machine's whole folder again")
        # The login script may be empty, because the member does not need it.
        if name != "etcdpy.sh" and not (folder / name).stat().st_size:
            raise ConfigError(f"{folder / name} is empty; copy the machine's whole folder again")
    _check_cluster(folder)
    _check_member(folder, settings, has_data=has_data)
    for url in settings.get("ETCD_LISTEN_PEER_URLS", "").split(","):
        _check_address(urlsplit(url).hostname or "", folder)
    _check_key(folder)
    if exists(folder / "member.pem"):
        _check_certificate(folder)
        _check_certified_host(folder, settings)
    _check_password(folder)


def check_settings(
    folder: Path, old: Mapping[str, str], new: Mapping[str, str], *, is_held: bool
) -> Iterator[str]:
    """Yield warnings about the settings that the member would get, with the machine's own edits.

    Raises: ConfigError if they become invalid. If the member `is_held`, it does not start yet and
    its settings can still be corrected, so that is only a warning.
    """
    place = f"{folder / SETTINGS.name} or {SETTINGS}"
    # A problem that the accepted settings have too is only a warning.
    accepted = new if is_held else old
    warnings = validate(new, place, [accepted])
    if new != old:
        yield from warnings
    if names := ", ".join(name for name in ACCESS if old.get(name) and not new.get(name)):
        yield f"the settings no longer have {names}. That changes who may connect."
    if names := ", ".join(_list_lost_names(folder)):
        yield f"the new certificate lacks {names}. If clients use that, add --name."
    certificates = ("ca.pem", "member.pem", "root.pem")
    secrets = [folder / name for name in CREDENTIALS if name not in certificates]
    modes = [path.stat().st_mode for path in (*secrets, folder / SETTINGS.name) if exists(path)]
    others_may_enter = folder.stat().st_mode & 0o011
    if others_may_enter and any(mode & 0o044 for mode in modes):
        yield (
            f"the secrets in {folder} are readable by other users. Keep the modes when you copy"
            f" it, and run: chmod -R go= {shlex.quote(str(folder.resolve()))}"
        )


def list_unfinished(folder: Path, old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[str]:
    """Yield what an operator must still do before the member starts with the new settings."""
    for name, path in list_other_files(folder, new).items():
        if not os.path.exists(path):  # a later step, or the unit itself, may provide it
            yield f"{path} is missing, and the member needs it to start, as {name}."
    source = Path(old.get("ETCD_DATA_DIR") or DATA)
    target = Path(new.get("ETCD_DATA_DIR") or DATA)
    if exists(source / "member") and not exists(target / "member"):
        yield f"the data is in {source}. Unless you move it to {target}, the member starts empty."
    if new.get("ETCD_FORCE_NEW_CLUSTER", "").lower() in ("1", "t", "true"):
        yield "ETCD_FORCE_NEW_CLUSTER can remove all other members at the next start. Delete it."


def list_other_files(folder: Path, settings: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that name a file which neither the folder nor systemd provides."""
    provided = [str(path) for name, path in CREDENTIALS.items() if exists(folder / name)]
    return {
        name: path
        for name, path in settings.items()
        if name in FLAGS and name.endswith("_FILE")
        if path and path not in provided and not path.startswith("/run/credentials/")
    }


def _is_intact(name: str) -> bool:
    """Return whether an installed credential exists and can be parsed.

    One that is damaged must not prevent its own replacement.
    """
    path = CREDENTIALS[name]
    try:
        if name == "root-password":
            read_root_password(str(path))
        elif name.endswith(".pem"):
            read_certificates(path)
    except ConfigError, FileNotFoundError:
        return False
    return exists(path)


def _differs(folder: Path, name: str) -> bool:
    old = CREDENTIALS[name]
    new = folder / name
    return _is_intact(name) and exists(new) and old.read_bytes() != new.read_bytes()


def _check_cluster(folder: Path) -> None:
    names = [name for name in ("token", "backup.key") if _differs(folder, name)]
    if _differs(folder, "ca.pem"):
        # While a CA is replaced, each version of the file shares a CA with the one before.
        old = read_certificates(CREDENTIALS["ca.pem"])
        new = read_certificates(folder / "ca.pem")
        if set(old).isdisjoint(new):
            names.append("ca.pem")
    if names:
        raise ConfigError(
            f"this machine belongs to another cluster than {folder}, because they differ in"
            f" {', '.join(names)}. Nothing was changed. If the cluster's folder was lost, or you"
            f" have changed one of these, follow {_LOST_FOLDER}"
        )


def _check_member(folder: Path, settings: Mapping[str, str], *, has_data: bool) -> None:
    if not exists(CREDENTIALS["token"]):
        if exists(SETTINGS):
            raise ConfigError(
                f"{SETTINGS} has the settings of another member; stop it, and move that file away"
            )
        if exists(DATA / "member") and not has_data:
            raise ConfigError(
                f"{DATA} has the data of another member; move it away, or add --data {DATA} on"
                " one machine only, whose keys the cluster then gets"
            )
    if exists(SETTINGS):
        # With a host name, a member can listen on any machine, so `_check_address` cannot detect
        # another machine's folder. The installed URL may change only if it has left the cluster.
        installed_url = variables.parse(read_text(SETTINGS)).get(_PEER_URL)
        is_still_listed = installed_url in settings.get("ETCD_JOIN", "").split(",")
        if installed_url != settings.get(_PEER_URL) and is_still_listed:
            raise ConfigError(
                f"this machine is {installed_url}, so {folder} is for another one; to give it"
                f" another address, see {MANUAL}/runbooks/change-address.md"
            )


def _check_address(host: str, folder: Path) -> None:
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
            probe.bind((host, 0))
    except OSError:
        every = "::" if ":" in host else "0.0.0.0"
        lines = (
            f"ETCD_LISTEN_CLIENT_URLS={url_of(every, CLIENT_PORT)}",
            f"ETCD_LISTEN_PEER_URLS={url_of(every, PEER_PORT)}",
            f"ETCD_LISTEN_METRICS_URLS={url_of(every, METRICS_PORT, 'http')}",
        )
        raise ConfigError(
            f"this machine does not have the address {host}, so {folder} is for another one."
            f" Behind NAT, add these lines to {SHARED} in the cluster's folder, and run etcdpy"
            f" init again: {' '.join(lines)}"
        ) from None


def _check_key(folder: Path) -> None:
    """The folder may lack the certificate or its key, if another tool installs that."""
    path = _locate_credential(folder, "member.pem")
    key = _locate_credential(folder, "member-key.pem")
    try:
        with suppress(FileNotFoundError):
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(path, key, password="")
    except ssl.SSLError:
        raise ConfigError(
            f"{path} does not match its key, or one of them is damaged; copy the machine's whole"
            " folder again"
        ) from None


def _locate_credential(folder: Path, name: str) -> Path:
    """Return the folder's file of this name, or else the installed one."""
    return folder / name if exists(folder / name) else CREDENTIALS[name]


def _check_certificate(folder: Path) -> None:
    path = folder / "member.pem"
    certificate = read_certificates(path)[0]
    if _differs(folder, "member.pem") and certificate.not_valid_after_utc < datetime.now(UTC):
        raise ConfigError(
            f"{path} expired on {certificate.not_valid_after_utc:%Y-%m-%d}; run etcdpy init with"
            " --renew, and copy the machine's folder again"
        )
    old = CREDENTIALS["member.pem"]
    old_ca = CREDENTIALS["ca.pem"]
    if not (_is_intact("member.pem") and _is_intact("ca.pem") and _is_trusted(old, old_ca)):
        return
    if not _is_trusted(path, folder / "ca.pem"):
        raise ConfigError(
            f"no CA in {folder}/ca.pem has issued {path}; run etcdpy init with --renew, and copy"
            " the machine's folder again"
        )
    # The peers' certificates probably come from the same CA as the installed one.
    if not _is_trusted(old, folder / "ca.pem"):
        raise ConfigError(
            f"no CA in {folder}/ca.pem has issued the installed certificate, so this machine would"
            f" reject its peers. The folder may be outdated; see {_LOST_FOLDER}"
        )


def _check_certified_host(folder: Path, settings: Mapping[str, str]) -> None:
    path = folder / "member.pem"
    hosts = list_served_hosts(read_certificates(path)[0])
    if urlsplit(settings.get(_PEER_URL, "")).hostname in hosts:
        return
    for host in hosts:
        if url_of(host, PEER_PORT) in settings.get("ETCD_JOIN", "").split(","):
            raise ConfigError(
                f"{path} is the certificate of {host}; delete it and its key in the cluster's"
                " folder, run etcdpy init, and copy the machine's folder again"
            )


def _is_trusted(path: Path, ca_path: Path) -> bool:
    for certificate, ca in product(read_certificates(path), read_certificates(ca_path)):
        with suppress(ValueError, TypeError, InvalidSignature):
            certificate.verify_directly_issued_by(ca)
            return True
    return False


def _list_lost_names(folder: Path) -> list[str]:
    """Return the hosts of the installed certificate that the folder's lacks."""
    if not _differs(folder, "member.pem"):
        return []
    old = list_served_hosts(read_certificates(CREDENTIALS["member.pem"])[0])
    new = list_served_hosts(read_certificates(folder / "member.pem")[0])
    return [host for host in old if host not in new]


def _check_password(folder: Path) -> None:
    """Reject a new root password if the running member accepts only the old one.

    If the member does not respond, the new file is installed, and the old one is kept as a copy.
    """
    if not (_differs(folder, "root-password") and exists(SETTINGS)):
        return
    old_path = CREDENTIALS["root-password"]
    new_path = folder / "root-password"
    old = read_root_password(str(old_path))
    new = read_root_password(str(new_path))
    settings = variables.parse(read_text(SETTINGS))
    with suppress(http1.HttpError, OSError, ValueError):
        server = _locate_member(settings)
        for api, log_in in (("v2", _log_in_v2), ("v3", _log_in_v3)):
            if log_in(server, new) in (400, 401) and log_in(server, old) == 200:
                raise ConfigError(
                    f"{api} rejects the password in {new_path}, and accepts the one in {old_path}."
                    " Nothing was changed. The other machines still need that one. Put the old"
                    " one back, or run etcdctl user passwd root in a login shell on this machine,"
                    " and install again. See"
                    f" {MANUAL}/guides/secure.md#change-the-root-password"
                )


def _locate_member(settings: Mapping[str, str]) -> http1.Server:
    """Raises: OSError, ValueError."""
    url = urlsplit(settings.get("ETCD_LISTEN_CLIENT_URLS", "").split(",")[-1])
    host = "127.0.0.1" if url.hostname in (None, "0.0.0.0", "::") else str(url.hostname)
    context = None
    if url.scheme == "https":
        # The member's own certificate identifies it, whichever CA has issued that.
        context = ssl.create_default_context(cafile=settings.get("ETCD_CERT_FILE"))
        context.check_hostname = False
        context.verify_flags = ssl.VERIFY_X509_PARTIAL_CHAIN
        if exists(CREDENTIALS["root.pem"]):
            context.load_cert_chain(CREDENTIALS["root.pem"], CREDENTIALS["root-key.pem"])
    return http1.Server(host, url.port or int(CLIENT_PORT), context, url.netloc, "")


def _log_in_v2(server: http1.Server, password: str) -> int:
    login = f"root:{password}".encode()
    return _status_of(server, http1.HttpRequest("GET", "/v2/auth/users/root", login=login))


def _log_in_v3(server: http1.Server, password: str) -> int:
    body = json.dumps({"name": "root", "password": password}).encode()
    request = http1.HttpRequest("POST", "/v3/auth/authenticate", body, "application/json")
    return _status_of(server, request)


def _status_of(server: http1.Server, request: http1.HttpRequest) -> int:
    limits = http1.Limits(connect_s=_LOGIN_TIMEOUT_S, silence_s=_LOGIN_TIMEOUT_S)
    return http1.send_request(server, request, limits).status
