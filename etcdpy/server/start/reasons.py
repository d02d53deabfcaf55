"""The texts that say why a starting member waits or exits, each with its remedy."""

from collections.abc import Iterable
from typing import Final

from etcdpy.base.errors import SAVE_FIRST
from etcdpy.base.manual import MANUAL
from etcdpy.server.healing.join_protocol import JoinRequest, Loss
from etcdpy.server.healing.presence import Presence
from etcdpy.server.start.evidence import Responses, Settings
from etcdpy.server.start.responses import list_all_joiners, list_joiners, select_silent

#: How many silent peers a reason names.
_NAMED_MAX: Final = 3

HAS_RUN: Final = "its data directory is new, but its member ID has run before"
KNOWN_CLUSTER: Final = (
    "its data directory has no store, but shows that a cluster has run, and no listed member of"
    " that cluster responds; start them, or restart this member with --auto-repair; only to start"
    f" afresh, stop it, {SAVE_FIRST} empty its data directory"
)
UNFINISHED_REPAIR: Final = (
    "a repair was interrupted while it set this member's old data aside; start the member with"
    " --auto-repair, which finishes the repair"
)
HAD_FORCE_FLAG: Final = "this member's previous start had it too, or it has just been restored"
HAS_NO_DATA: Final = "this member has no data yet"
SHARED_URL: Final = "two members have the same --initial-advertise-peer-urls; give each its own"
UNLISTED_REMEDY: Final = (
    "--join does not list the silent machines: if they are retired or permanently lost, keep them"
    " stopped and restart this member, which then no longer waits for them unless --initial-cluster"
    " lists them"
)
HAS_MET_DATA: Final = (
    "it is a cluster of one that has never had data, and it has found another cluster with data at"
    " an address in its flags"
)
_RESTORING: Final = f"see {MANUAL}/runbooks/restore-from-backup.md"
_TWO_CLUSTERS: Final = f"see {MANUAL}/runbooks/two-clusters.md"
_UNRELATED_REMEDY: Final = "if the two are unrelated, remove that address from the flags instead"
GIVE_WAY_REMEDY: Final = (
    "stop this member, move its data directory aside, and start it again, after 'etcdctl member"
    " add' if it is to join a running cluster without --join; to run it by itself instead, list no"
    f" other member in its flags; {_TWO_CLUSTERS}"
)
EMPTY_RIVAL_REMEDY: Final = (
    "if that cluster does not stop by itself within seconds, stop its members and move their data"
    f" directories aside; {_TWO_CLUSTERS}"
)
CHOOSE_REMEDY: Final = (
    "choose one: stop the other, save its keys with 'etcdpy salvage' and move its data directory"
    f" aside, and then restart both; {_UNRELATED_REMEDY}; {_TWO_CLUSTERS}"
)
_SAVE_REMEDY: Final = "restore a backup, or save what the disks hold with 'etcdpy salvage'"
_REPLACE_REMEDY: Final = (
    "if its data is lost, remove it from the cluster and add it again, or run all members with"
    " --auto-repair"
)


def explain_unforced(objection: str) -> str:
    """The member was not forced. The text says how to order that."""
    return (
        f"--force-new-cluster has no effect, because {objection}; this member keeps its peers. To"
        " force a new cluster, stop all members, start it once without the flag"
        " (ETCD_FORCE_NEW_CLUSTER), and then with it;"
        f" see {MANUAL}/runbooks/recover-quorum.md#force-a-new-cluster"
    )


def explain_continued(url: str) -> str:
    """A former peer has been forced or recovered first."""
    return f"the member at {url} continues the cluster without this one"


def explain_rival(url: str, own: Presence, rival: Presence) -> str:
    """A single member has found another cluster. The text says which of them has data."""
    match own.has_had_data, rival.has_had_data:
        case True, True:
            data = "both have had data"
        case True, False:
            data = "only this member has had data"
        case False, True:
            data = "only that cluster has had data"
        case False, False:
            data = "neither has had data"
        case True, None:  # for a neighbour with release 2.1
            data = "this member has had data, as that cluster may have"
        case _:  # for a neighbour with release 2.1
            data = "this member has never had data"
    return f"it is a cluster of one, but {url} in its flags belongs to another cluster, and {data}"


def explain_pending(urls: Iterable[str]) -> str:
    """A single member without data waits for addresses at which another cluster may be starting."""
    return (
        "it is a cluster of one that has never had data, and first waits for"
        f" {', '.join(urls)}, where a member with data may be starting"
    )


def explain_used_id(member_id: int) -> str:
    """The message begins like etcd's, for which scripts look."""
    return f"member {member_id:x} has already been bootstrapped; {_REPLACE_REMEDY}"


def explain_former_peer(urls: Iterable[str]) -> str:
    """A member that lists only itself has a backup, and has been dialled."""
    return (
        f"this member has already been bootstrapped ({','.join(sorted(urls))} has dialled it, and"
        f" its backup is that of an earlier cluster); {_REPLACE_REMEDY}; if that machine belongs"
        " to another cluster, stop it"
    )


def explain_full_disk(path: str) -> str:
    """There is no room for a new store."""
    return f"the disk of {path} is full; free some space"


def explain_listing(url: str) -> str:
    """The backup is being listed."""
    return f"checking whether {url} has a backup"


def explain_backup(settings: Settings, url: str) -> str:
    """A backup exists. The remedy is the runbook's, which depends on the member's settings."""
    finding = f"{url} has the backup of an earlier cluster"
    if settings.is_sole or settings.has_join:
        return (
            f"no member has data, but {finding}; give the members their disks back, or stop them"
            " and run 'etcdpy restore' for one, which loses the writes that were not shipped"
            f" ({_RESTORING}), or restart all of them with --if-empty=new to begin without data"
        )
    return (
        f"no member with data responds, but {finding}; start the members that have data, or"
        " give them their disks back; if all disks are lost, stop the members and run 'etcdpy"
        f" restore' for each ({_RESTORING}#restore-a-cluster), or restart all of them with"
        " --if-empty=new to begin without data"
    )


def explain_unusable_url(silent: Responses, error: str) -> str:
    """The backup's URL rules out a new cluster, and a peer is silent."""
    return (
        f"its peers do not all respond ({_summarize(silent)}), and it cannot found a cluster,"
        f" because {error}"
    )


def explain_loss(own: JoinRequest, responses: Responses | None) -> str:
    """Suggest giving up the data only if all peers are joiners. A silent one may be serving."""
    requests = (own, *list_joiners(responses))
    former = next((request for request in requests if request.loss is not Loss.NEW), own)
    reason = f"{former.name} has belonged to a cluster, none of whose members"
    if len(list_all_joiners(responses)) > 1:
        return (
            f"{reason} has a usable store; {_SAVE_REMEDY}; only to give up that data and start"
            " afresh, stop all members and then empty all data directories"
        )
    return (
        f"{reason} responds ({_summarize(responses)}); start them, and check that their peer URLs"
        f" can be reached; only if none of them can run again, {_SAVE_REMEDY};"
        f" see {MANUAL}/runbooks/recover-quorum.md"
    )


def explain_other_token(errors: Responses) -> str:
    """Peers run, but reject this member's join token."""
    return (
        f"its peers have another join token ({_summarize(errors)}); all members need the same"
        " --join-token-file, which they read when they start; if you are changing the token,"
        " restart this member with the old one, and continue once it is ready"
    )


def explain_silent_founders(silent: Responses) -> str:
    """A member in `--join` is silent."""
    return (
        f"founding a cluster needs all listed members ({_summarize(silent)}); start them with the"
        " same --join and join token, and check that their peer URLs can be reached"
    )


def explain_silent_strangers(silent: Responses) -> str:
    """Only machines that `--join` does not list are silent."""
    return (
        "founding a cluster needs a response from each machine that may have data"
        f" ({_summarize(silent)}); start them, and check that their peer URLs can be reached;"
        f" {UNLISTED_REMEDY}"
    )


def explain_other_flags(name: str) -> str:
    """Another joiner describes another cluster."""
    return f"{name} has another --join or --cluster-size; give all the same values"


def explain_too_few(size: int, found_count: int) -> str:
    """The DNS name in `--join` does not lead to enough members."""
    return (
        f"founding a cluster needs {size} members, and {found_count} were found; start the"
        " others, and check that the name in --join resolves to all of them"
    )


def explain_other_candidates(names: Iterable[str]) -> str:
    """These joiners have not found the same members as this one."""
    return (
        "the members have not all found each other yet; it waits for"
        f" {', '.join(dict.fromkeys(names))}; if that lasts, ask each of them: its /readyz says"
        " why; also check that all members can reach each other's peer URLs"
    )


def explain_other_founder(name: str) -> str:
    """Another joiner has a lower peer URL."""
    return f"{name} founds the cluster; if that lasts, its /readyz says why"


def _summarize(responses: Responses | None) -> str:
    errors = [f"{url}: {error}" for url, error in select_silent(responses).items()]
    if len(errors) > _NAMED_MAX:
        errors[_NAMED_MAX:] = [f"and {len(errors) - _NAMED_MAX} more"]
    return "; ".join(errors) or "it knows of no other member"
