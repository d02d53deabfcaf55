"""Merges the members' samples into the JSON document that `docs/guides/top.md` describes."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from etcdpy.base.condition import State
from etcdpy.base.manual import MANUAL
from etcdpy.base.problems import CRITICAL, UNKNOWN, Name, Problem, merge_problems
from etcdpy.consensus.quorum import majority
from etcdpy.mvcc.alarms import ALARM_NAMES, NOSPACE
from etcdpy.server.access.viewer import Viewer
from etcdpy.server.monitoring import memory_use
from etcdpy.server.monitoring.reasons import explain_full_disks, names_of
from etcdpy.server.monitoring.report.display import display_text
from etcdpy.server.monitoring.report.load import Load
from etcdpy.server.monitoring.report.problems import check_members, list_reported
from etcdpy.server.monitoring.report.query import Query
from etcdpy.server.monitoring.report.rankings import rank_clients, rank_prefixes, rank_waiting
from etcdpy.server.monitoring.report.sample import Alarm, Sample, V2Space
from etcdpy.server.monitoring.report.situation import Part, Situation, describe_situation
from etcdpy.server.monitoring.report.totals import describe_history, describe_totals
from etcdpy.server.v3.quota_alarm import DISARM_RATIO

#: Replaces the backup's error, which may name its target, for a caller who may not see that.
HIDDEN_BACKUP_ERROR: Final = "the backup is failing; only a root user can see why"
_HIDDEN_PROBLEMS: Final = Problem(
    "permission", "only a root user can see all problems", "log in with --user", UNKNOWN
)

_ALARM_REMAINS: Final = (
    "A quorum's disks and the quota have room again, but the NOSPACE alarm still rejects writes."
    " It normally clears by itself, within 25 s after full disks or about a minute after a full"
    " quota. 'etcdctl alarm disarm' clears it now. It names the member that raised it, whose own"
    " disk may never have been full."
)

_STATE_NUMBERS: Final = (
    *("term", "last_index", "commit", "applied", "revision"),
    *("db_bytes", "quota_bytes", "keys", "v2_keys", "leases", "watchers"),
)


def describe_cluster(
    parts: Sequence[Part], own: Load, viewer: Viewer, query: Query, size: int = 0
) -> dict[str, Any]:
    """Return the fields of the report that come from the samples.

    `own` is this member's load. `size` is the number of voters that the cluster is set to maintain,
    or 0 if no size is set.
    """
    samples = {member.id: outcome for member, outcome, _ in parts if isinstance(outcome, Sample)}
    leaders = [sample for sample in samples.values() if sample.state.role == "leader"]
    leader = max(leaders, key=lambda sample: sample.state.term, default=None)
    alarms = _merge_alarms(samples)
    loads = [sample.load for sample in samples.values()]
    clients = rank_clients(loads, viewer, query)
    prefixes = rank_prefixes(loads, viewer, query)
    waiting = rank_waiting(parts, viewer, query)
    situation = describe_situation(parts, leader, size, is_operator=viewer.is_operator)
    return {
        "window_s": round(own.window_s, 3),
        "is_complete": clients.is_complete and prefixes.is_complete and waiting.is_complete,
        "v2_user": display_text(viewer.v2.user) if viewer.v2.has_auth else None,
        "v3_user": display_text(viewer.v3.user) if viewer.v3.has_auth else None,
        "members": [
            _describe_member(part, leader, has_alarm=bool(alarms))
            | situation.members[part.member.id]
            for part in parts
        ],
        "size": size,
        "joiners": situation.joiners,
        **_describe_problems(parts, leader, size, situation, viewer),
        "totals": describe_totals((load.window_s, load.totals) for load in loads)
        | {"watchers": sum(sample.state.watchers for sample in samples.values())},
        "history": describe_history(loads, own, query.history_count),
        "clients": clients.rows,
        "prefixes": prefixes.rows,
        "waiting": waiting.rows,
        "alarms": [
            {"member_id": f"{member_id:x}", "alarm": ALARM_NAMES.get(kind, "UNKNOWN")}
            | (_explain_full_disks(parts) if kind == NOSPACE else {})
            for kind, member_id in alarms
        ],
        "backup": _describe_backup(list(samples.values()), viewer),
    }


def _describe_problems(
    parts: Sequence[Part], leader: Sample | None, size: int, situation: Situation, viewer: Viewer
) -> dict[str, Any]:
    """Return all `problems`, and the texts of `advice` and `other_problems`.

    Between restarts of members, a script may wait until `advice` is empty. So `advice` omits
    problems that can last throughout a rolling restart, such as members with different flags.
    """
    samples = {part.member: part.outcome for part in parts if isinstance(part.outcome, Sample)}
    reported = merge_problems(list_reported(parts)) if viewer.is_root else []
    space = (*_advise_on_space(parts, leader), *_advise_on_v2_quota(parts))
    advised = [*situation.remedies, *(Problem(Name.ALARM, "", text) for text in space)]
    split = [problem for problem in reported if problem.name == Name.SPLIT]
    if split:
        # The machines that seem to be missing are running, so advice on the size would mislead.
        advised = [problem for problem in advised if problem.name != Name.SIZE] + split
    for member, sample in samples.items():
        advised += memory_use.check(names_of([member]), *sample.memory)
    others = [problem for problem in reported if problem not in split]
    problems = [*check_members(parts, leader, size, situation), *advised, *others]
    for kind, _ in _merge_alarms({member.id: sample for member, sample in samples.items()}):
        cause = f"the {ALARM_NAMES.get(kind, 'UNKNOWN')} alarm is active"
        remedy = "" if kind == NOSPACE else f"see {MANUAL}/runbooks/corrupt-alarm.md"
        problems.append(Problem(Name.ALARM, cause, remedy, CRITICAL))
    if not viewer.is_root:
        problems.append(_HIDDEN_PROBLEMS)
    return {
        "advice": _to_sentences(advised),
        "other_problems": _to_sentences(others),
        "problems": [problem.to_json() for problem in merge_problems(problems)],
    }


def _to_sentences(problems: list[Problem]) -> list[str]:
    """Return the problems' texts."""
    return [problem.text.rstrip(".") + "." for problem in problems]


def _describe_member(part: Part, leader: Sample | None, *, has_alarm: bool) -> dict[str, Any]:
    member, outcome, _ = part
    row: dict[str, Any] = {
        "id": f"{member.id:x}",
        "name": display_text(member.name),
        "client_urls": [display_text(url) for url in member.client_urls],
        "lag": _find_lag(part, leader),
        "condition": display_text(part.trouble.state),
        # These fields stay None for a member that has sent no sample.
        **dict.fromkeys(V2Space._fields),
        "package_build": None,
    }
    if isinstance(outcome, str):
        unknown = dict.fromkeys(
            ("leader", *_STATE_NUMBERS, "version", "is_compiled", "requests_per_s", "p99_ms")
        )
        return row | {"role": "unknown", "is_healthy": False, "error": outcome} | unknown
    state = outcome.state
    totals = describe_totals([(outcome.load.window_s, outcome.load.totals)])
    is_impaired = state.is_apply_stuck or has_alarm or outcome.readiness.is_suspended
    is_impaired |= outcome.trouble.state not in ("", State.BACKUP_FAILING)
    return row | {
        "role": state.role,
        "is_healthy": bool(state.leader_id) and not is_impaired,
        "error": "",
        "leader": f"{state.leader_id:x}" if state.leader_id else "",
        **{name: getattr(state, name) for name in _STATE_NUMBERS},
        **(outcome.v2_space._asdict() if outcome.v2_space else {}),
        "version": display_text(state.version),
        "is_compiled": outcome.is_compiled,
        "package_build": display_text(outcome.package_build) or None,
        "requests_per_s": totals["requests_per_s"],
        "p99_ms": totals["p99_ms"],
    }


def _explain_full_disks(parts: Sequence[Part]) -> dict[str, str]:
    """Return the `cause` of a NOSPACE alarm that is due to disks, and not to a quota.

    The alarm's own member is the leader that raised it, whose disk may have room.
    """
    known = [part for part in parts if isinstance(part.outcome, Sample)]
    causes = [part.trouble.cause for part in known if part.trouble.state == State.READ_ONLY]
    if all(part.trouble.state == State.FULL for part in known):
        causes.append(explain_full_disks(part.member for part in known).cause)
    return {"cause": display_text(causes[0])} if causes else {}


def _advise_on_space(parts: Sequence[Part], leader: Sample | None) -> list[str]:
    """Return the remedy for a v3 NOSPACE alarm, unless full disks or a lost quorum come first."""
    if leader is None or all(alarm.kind != NOSPACE for alarm in leader.alarms):
        return []
    samples = {part.member: part.outcome for part in parts if isinstance(part.outcome, Sample)}
    near_quota = []
    for member, sample in samples.items():
        threshold_bytes = DISARM_RATIO * sample.state.quota_bytes  # 0 if there is no quota
        if threshold_bytes > 0 and sample.state.db_bytes >= threshold_bytes:
            near_quota.append(member)
    if near_quota:
        return [
            display_text(
                f"The data is at or near the quota on {names_of(near_quota)}: delete keys and"
                f" compact, or raise --quota-backend-bytes; see {MANUAL}/runbooks/free-space.md."
            )
        ]
    voters = [part.member for part in parts if not part.member.is_learner]
    states = [samples[voter].trouble.state for voter in voters if voter in samples]
    room_count = sum(state not in (State.FULL, State.READ_ONLY) for state in states)
    return [_ALARM_REMAINS] if room_count >= majority(len(voters)) else []


def _advise_on_v2_quota(parts: Sequence[Part]) -> Iterator[str]:
    """Yield the remedy if members reject v2 writes because of their quota."""
    full_members = [
        member
        for member, outcome, _ in parts
        if isinstance(outcome, Sample) and outcome.state.is_over_v2_quota
    ]
    if full_members:
        yield display_text(
            f"The v2 data has reached its quota on {names_of(full_members)}: delete v2 keys, or"
            f" raise --quota-bytes or --quota-keys; see {MANUAL}/runbooks/free-space.md."
        )


def _find_lag(part: Part, leader: Sample | None) -> int | None:
    """Return how many committed entries a member lacks, or None if that is unknown.

    The leader's view is preferred, because two samples are never from the same instant.
    """
    if leader is None:
        return None
    if part.outcome is leader:
        return 0
    log_index = dict(leader.matches).get(part.member.id, 0)
    if not log_index:  # the member has not responded to this leader yet
        if isinstance(part.outcome, str):
            return None
        log_index = part.outcome.state.commit
    return max(0, leader.state.commit - log_index)


def _merge_alarms(samples: dict[int, Sample]) -> list[Alarm]:
    """Return the v3 alarms of the most current member, and one for each exceeded v2 quota."""
    newest = max(samples.values(), key=lambda sample: sample.state.applied, default=None)
    alarms = set(() if newest is None else newest.alarms)
    for member_id, sample in samples.items():
        if sample.state.is_over_v2_quota:
            alarms.add(Alarm(NOSPACE, member_id))
    return sorted(alarms)


def _describe_backup(samples: Sequence[Sample], viewer: Viewer) -> dict[str, Any] | None:
    newest_first = sorted(samples, key=lambda sample: -sample.state.term)
    backups = [sample.backup for sample in newest_first if sample.backup is not None]
    if not backups:
        return None
    shipping_backups = [backup for backup in backups if backup.is_shipping]
    backup = shipping_backups[0] if shipping_backups else backups[0]
    if not backup.is_shipping:
        error = "no member that responded is shipping the backup"
    elif not backup.error:
        error = ""
    elif viewer.is_operator:
        error = display_text(backup.error)
    else:
        error = HIDDEN_BACKUP_ERROR
    return {
        "url": display_text(backup.url) if viewer.is_operator else "",
        "timeline": display_text(backup.timeline),
        "revision": backup.revision if backup.time_ms else None,
        "time_ms": backup.time_ms or None,
        "lag_s": backup.lag_s if backup.is_shipping else None,
        "error": error,
    }
