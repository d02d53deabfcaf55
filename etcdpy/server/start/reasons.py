"""The texts that say why a starting member waits or exits, each with its remedy."""

from collections.abc import Iterable
from typing import Final

from etcdpy.base.errors import SAVE_FIRST
from etcdpy.base.manual import MANUAL
from etcdpy.server.healing.join_protocol import JoinRequest, Loss
from etcdpy.server.start.evidence import Responses, Settings, Store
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
SHARED_URL: Final = "two members have the same --initial-advertise-peer-urls; give each its own"
UNLISTED_REMEDY: Final = (
    "--join does not list the silent machines: if they are retired or permanently lost, keep them"
    " stopped and restart this member, which then no longer waits for them unless --initial-cluster"
    " lists them"
)
_SAVE_REMEDY: Final = "restore a backup, or save what the disks hold with 'etcdpy salvage'"
_REPLACE_REMEDY: Final = (
    "if its data is lost, remove it from the cluster and add it again, or run all members with"
    " --auto-repair"
)


def explain_lone_store(store: Store) -> str:
    """The flags describe a new cluster of several, and the store one that has always been alone."""
    return (
        f"{_describe_lone(store)}; to keep that data, list only this member or set"
        " --initial-cluster-state=existing, and add the others, which must be empty, with 'etcdctl"
        f" member add'; only to found the listed cluster without that data, move {store.path}"
        f" aside; see {MANUAL}/guides/members.md"
    )


def explain_other_cluster(store: Store) -> str:
    """A store has always been alone, and a listed peer runs in another cluster."""
    return (
        f"{_describe_lone(store)}, and {store.other_cluster_url} belongs to another cluster;"
        " to keep this member's data, list only this member; only to join that cluster without that"
        f" data, move {store.path} aside and add this member there with 'etcdctl member add';"
        f" see {MANUAL}/guides/members.md"
    )


def _describe_lone(store: Store) -> str:
    return (
        f"--initial-cluster lists several members, but {store.path} holds a cluster that has only"
        " ever had this member"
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
    """A backup exists. Only the remedies that work with the member's settings are named."""
    finding = f"{url} has the backup of an earlier cluster"
    if settings.is_sole or settings.has_join:
        return (
            f"no member has data, but {finding}; give the members their disks back, or restart all"
            " of them with --if-empty=restore, which loses the writes that were not shipped, or"
            " with --if-empty=new"
        )
    return (
        f"no member with data responds, but {finding}; start the members that have data, or"
        " give them their disks back; if all disks are lost, stop the members and run 'etcdpy"
        " restore' for each (--if-empty=restore needs --join), or restart all of them with"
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
