"""Decides what a starting member does. No I/O and no clock.

The first rule that applies decides. A running cluster takes precedence over a backup, and a backup
over a new cluster. A member that knows of a cluster never founds an empty one. Without repairs, it
may get `Found` beside its running cluster, but that cluster then admits or rejects the new store.

With `--join`, a cluster is created only if every address responds as a joiner with the same flags
and the same list of the others. Only the first of them decides, and tells the others once it is a
member, so two lists that overlap cannot become two clusters. They follow only while all founders
respond, because the one that tells them may have missed everything that the cluster has done since.

`docs/internals/healing.md` has these rules as a table, which a test runs.
"""

from etcdpy.base.errors import AlreadyBootstrappedError, ConfigError, RemovedError
from etcdpy.cluster.membership.identity import derive_member_id
from etcdpy.server.healing.join_protocol import JoinRequest, JoinResponse, Loss, Verdict
from etcdpy.server.settings.flags.healing import IfEmpty
from etcdpy.server.start import reasons
from etcdpy.server.start.evidence import (
    Backup,
    Decision,
    Evidence,
    Exit,
    Force,
    Found,
    Join,
    Restore,
    Resume,
    Settings,
    Step,
    Store,
    Wait,
)
from etcdpy.server.start.responses import (
    find_verdict,
    list_all_joiners,
    list_joiners,
    list_received,
    select_listed,
    select_silent,
    select_token_errors,
)
from etcdpy.tree.stored_membership import Member


def decide(settings: Settings, evidence: Evidence) -> Decision:
    """Return what the member does next."""
    if evidence.store is not None:
        return _decide_with_store(settings, evidence.store)
    if evidence.has_new_store:
        return Wait(step=Step.INSPECT)
    if settings.repairs_itself:
        return _decide_with_repair(settings, evidence)
    return _decide_without_repair(settings, evidence)


def is_chosen(settings: Settings, store: Store) -> bool:
    """Return whether the operator has ordered to force the store. No repair then replaces it.

    The flag often stays in the settings, which all members may share, and would then split the
    cluster that has grown since. So it acts only after a start without it. A forced start records
    the flag last, so that an interrupted one is repeated.
    """
    return settings.has_force_flag and not store.had_force_flag


def _decide_with_store(settings: Settings, store: Store) -> Resume | Force | Wait:
    if not settings.has_force_flag:
        return Resume()
    if not is_chosen(settings, store):
        return Resume(reasons.explain_unforced(reasons.HAD_FORCE_FLAG))
    if store.is_waiting and store.had_force_flag is None:
        return Resume(reasons.explain_unforced(reasons.HAS_NO_DATA))
    if store.continuing_url is None:
        return Wait(step=Step.ASK_PEERS)
    if store.continuing_url:
        return Resume(reasons.explain_unforced(reasons.explain_continued(store.continuing_url)))
    return Force()


# A member without --auto-repair and --join. It sends no join requests.


def _decide_without_repair(settings: Settings, evidence: Evidence) -> Decision:
    loss = evidence.request.loss
    if loss is Loss.DAMAGED:
        return Exit(ConfigError(reasons.UNFINISHED_REPAIR))
    if settings.is_added or evidence.is_cluster_running:
        return _follow_flags(settings, evidence)  # the cluster admits or rejects this member
    if loss is Loss.EMPTY:
        return Wait(reasons.KNOWN_CLUSTER)
    if not _has_backup(settings, evidence):
        # It need not listen for former peers yet, because it does so before its admission.
        return _check_backup(settings, evidence.backup) or _follow_flags(settings, evidence)
    if settings.is_sole and evidence.diallers:
        return Exit(AlreadyBootstrappedError(reasons.explain_former_peer(evidence.diallers)))
    return _create_cluster(settings, evidence, None)


# A member with --auto-repair or --join. It is a *joiner* until it has a usable store.


def _decide_with_repair(settings: Settings, evidence: Evidence) -> Decision:
    if evidence.obstacle:
        return Wait(evidence.obstacle, Step.AWAIT_OPERATOR)
    if evidence.full_disk:  # each restart would be given a new member ID, and fail to store it
        return Wait(reasons.explain_full_disk(evidence.full_disk))
    if evidence.responses is None:
        return Wait()
    if (decision := _obey_members(evidence)) is not None:
        return decision
    decision = _decide_among_joiners(settings, evidence)
    joiners = list_all_joiners(evidence.responses)
    are_all_new = bool(joiners) and all(joiner.loss is Loss.NEW for joiner in joiners)
    return _blame_backup(settings, evidence.backup, decision) if are_all_new else decision


def _obey_members(evidence: Evidence) -> Decision | None:
    """Return what a running member has told this one to do, if any has."""
    request = evidence.request
    received = list_received(evidence.responses)
    # Not every member has met the old stores, so prefer one that vouches for their writes.
    received.sort(key=lambda response: not response.is_continued)
    if rejection := find_verdict(received, Verdict.REJECTED):
        # An ID without a cluster ID came from the flags, so no store of this machine has had it.
        if request.former_id and not request.cluster_id:
            return Wait(step=Step.FORGET_ID)
        return Exit(RemovedError(rejection.reason))
    if acceptance := find_verdict(received, Verdict.ACCEPTED):
        return Join(acceptance.member_id, acceptance.cluster_id, acceptance.members, acceptance)
    waits = [response for response in received if response.verdict is Verdict.WAIT]
    for wait in waits:
        if wait.is_final:
            return Wait(wait.reason)
    if waits:  # the leader may be among those that reject the token
        return _blame_token(evidence) or Wait(waits[0].reason)
    return None


def _decide_among_joiners(settings: Settings, evidence: Evidence) -> Decision:
    """Decide when each peer is silent, is a joiner too, or is founding a cluster with this one."""
    if knows_of_cluster(settings, evidence):
        return _blame_token(evidence) or _decide_after_loss(settings, evidence)
    if settings.has_join:
        if invitation := find_verdict(list_received(evidence.responses), Verdict.FOUND):
            return _follow_founder(evidence, invitation)
        return _create_with_joiners(settings, evidence)
    silent = select_silent(evidence.responses)
    if evidence.backup_url_error and silent and not settings.is_added:
        # It would exit, but a silent peer may yet offer a repair.
        return Wait(reasons.explain_unusable_url(silent, evidence.backup_url_error))
    return _create_cluster(settings, evidence, None)


def knows_of_cluster(settings: Settings, evidence: Evidence) -> bool:
    """Return whether a cluster has run before. A joiner then remembers that, as `Loss.EMPTY`."""
    if evidence.request.loss is not Loss.NEW:
        return True
    if settings.is_sole and evidence.diallers:  # only a former peer dials the only initial member
        return True
    received = list_received(evidence.responses)
    if waits := [response for response in received if response.verdict is Verdict.WAIT]:
        return any(wait.cluster_id for wait in waits)
    return any(joiner.loss is not Loss.NEW for joiner in list_joiners(evidence.responses))


def is_candidate(settings: Settings, evidence: Evidence) -> bool:
    """Return whether the member offers to create a cluster with the joiners that have responded.

    It then lists them in `request.candidates`, which is its consent for the first of them.
    """
    if not settings.has_join:  # it has learned of the other joiners from a cluster
        return False
    if knows_of_cluster(settings, evidence):
        return settings.heeds_backup and _may_restore(list_all_joiners(evidence.responses))
    return all(response.request for response in list_received(evidence.responses))


def _decide_after_loss(settings: Settings, evidence: Evidence) -> Decision:
    """Decide when a cluster has run, and none of its members responds. Only a backup can help."""
    wait = Wait(reasons.explain_loss(evidence.request, evidence.responses))
    if is_candidate(settings, evidence):
        decision = _create_with_joiners(settings, evidence) if evidence.backup.exists else wait
        return _blame_backup(settings, evidence.backup, decision)
    listed = select_listed(evidence.responses, evidence.unlisted_urls)
    only_listed = evidence._replace(responses=listed)
    if not list_all_joiners(evidence.responses) and is_candidate(settings, only_listed):
        return Wait(f"{wait.reason}; {reasons.UNLISTED_REMEDY}")
    return wait


def _may_restore(joiners: list[JoinRequest]) -> bool:
    """Return whether several members agree that no disk has writes that the backup may lack."""
    for joiner in joiners:
        if joiner.loss not in (Loss.NEW, Loss.EMPTY) or joiner.old_stores or joiner.cluster_id:
            return False
    return len(joiners) > 1


def _follow_founder(evidence: Evidence, invitation: JoinResponse) -> Decision:
    """Accept, if no other founder can have been part of a running cluster.

    The first founder has checked the backup.
    """
    responses = evidence.responses
    assert responses is not None
    others = [member for member in invitation.members if member.id != invitation.member_id]
    urls = [member.peer_urls[0] for member in others]
    if silent := select_silent({url: responses.get(url, "not asked yet") for url in urls}):
        return Wait(reasons.explain_silent_founders(silent))
    if not evidence.has_listened:
        return Wait()
    return _found(evidence, Found(invitation.member_id, invitation.members))


def _create_with_joiners(settings: Settings, evidence: Evidence) -> Decision:
    """Create the cluster of `--join`, if all joiners agree and this one has the lowest peer URL."""
    own = evidence.request
    if silent := select_silent(evidence.responses):
        # A machine that rejects the token is running, perhaps in a cluster that serves.
        if select_listed(silent, evidence.unlisted_urls) or select_token_errors(silent):
            return Wait(reasons.explain_silent_founders(silent))
        return Wait(reasons.explain_silent_strangers(silent))
    joiners = sorted(list_joiners(evidence.responses), key=lambda joiner: joiner.peer_urls)
    if disagreement := _find_disagreement(own, joiners):
        return Wait(disagreement)
    if joiners[0].store_id != own.store_id:
        return Wait(reasons.explain_other_founder(joiners[0].name))
    founders = tuple(
        Member(derive_member_id(joiner.peer_urls, settings.cluster_token), joiner.peer_urls)
        for joiner in joiners[: own.size]  # the others join later, as standbys
    )
    return _create_cluster(settings, evidence, Found(founders[0].id, founders))


def _find_disagreement(own: JoinRequest, joiners: list[JoinRequest]) -> str:
    """Return why the sorted `joiners` cannot create a cluster together, or ""."""
    for other in joiners:
        if (other.seeds, other.size) != (own.seeds, own.size):
            return reasons.explain_other_flags(other.name)
    urls = [url for joiner in joiners for url in joiner.peer_urls]
    if len(urls) != len(set(urls)):
        return reasons.SHARED_URL
    # A single URL that no member advertises is a DNS name, which may not list them all yet.
    is_listed = len(own.seeds) > 1 or set(own.seeds) <= set(urls)
    needed_count = 1 if is_listed else own.size
    if len(joiners) < needed_count:
        return reasons.explain_too_few(own.size, len(joiners))
    candidates = tuple(joiner.peer_urls[0] for joiner in joiners)
    if names := [joiner.name for joiner in (*joiners, own) if joiner.candidates != candidates]:
        return reasons.explain_other_candidates(names)
    return ""


def _blame_token(evidence: Evidence) -> Wait | None:
    """Return the reason to wait if a peer runs, but with another token."""
    errors = select_token_errors(evidence.responses)
    return Wait(reasons.explain_other_token(errors)) if errors else None


# The last steps, with or without repairs


def _create_cluster(settings: Settings, evidence: Evidence, agreed: Found | None) -> Decision:
    """Decide when no peer objects. `agreed` is the cluster of `--join`, or None for the flags'."""
    if wait := _check_backup(settings, evidence.backup):
        return wait
    if not evidence.has_listened:
        return Wait()
    if _has_backup(settings, evidence):
        return Restore(is_unconfirmed=agreed is None or len(agreed.members) == 1)
    if agreed is None:
        return _follow_flags(settings, evidence)
    return _found(evidence, agreed)


def _follow_flags(settings: Settings, evidence: Evidence) -> Decision:
    """Found or join the cluster of `--initial-cluster` or of discovery, as etcd does."""
    listed = evidence.listed
    if listed is None:
        return Wait(step=Step.READ_FLAGS)
    # The member has lost the votes and entries that it acknowledged. Returning under the same ID
    # would break the quorums that counted them.
    if listed.has_run and settings.repairs_itself:
        return Wait(reasons.HAS_RUN, Step.ASK_FOR_REPLACEMENT)
    if listed.has_run:
        return Exit(AlreadyBootstrappedError(reasons.explain_used_id(listed.member_id)))
    if settings.is_added:
        return Join(listed.member_id, listed.cluster_id, listed.members)
    return _found(evidence, Found(listed.member_id, listed.members))


def _found(evidence: Evidence, found: Found) -> Found | Exit:
    if evidence.backup_url_error:
        return Exit(ConfigError(evidence.backup_url_error))
    return found


def _has_backup(settings: Settings, evidence: Evidence) -> bool:
    return settings.heeds_backup and evidence.backup.exists


def _check_backup(settings: Settings, backup: Backup) -> Wait | None:
    """Return the wait, unless the member is sure that there is no backup, or may restore it."""
    if not settings.heeds_backup:
        return None
    obstacle = _find_backup_obstacle(settings, backup)
    if not backup.is_current:
        return Wait(obstacle or reasons.explain_listing(backup.url), Step.LIST_BACKUP)
    return Wait(obstacle) if obstacle else None


def _blame_backup(settings: Settings, backup: Backup, decision: Decision) -> Decision:
    """Name the backup as the reason to wait, if it would also stop the member that decides."""
    backup_wait = _check_backup(settings, backup)
    if backup_wait is None:
        return decision
    # Any other decision has passed that check, except `_follow_founder`'s. That needs a FOUND
    # response, which rules out that all are joiners: only a JOINER's `request` is decoded.
    assert isinstance(decision, Wait)
    if backup.is_checked and not _find_backup_obstacle(settings, backup):
        return Wait(decision.reason, backup_wait.step)  # a repeated listing must not hide it
    return backup_wait


def _find_backup_obstacle(settings: Settings, backup: Backup) -> str:
    if backup.problem:
        return backup.problem
    if backup.exists and settings.if_empty is IfEmpty.WAIT:
        return reasons.explain_backup(settings, backup.url)
    return ""
