"""Settings of how long members wait for each other: heartbeats, elections, silent connections.

A follower waits for the election time-out and up to as long again, by chance (`consensus.state`);
for less where its leader's connection has ended (`clustering.early_election`).
Source: spec/v2/config.md section 2.
"""

from etcdpy.base.durations import parse_duration_s
from etcdpy.base.errors import ConfigError
from etcdpy.settings.kinds import DURATION, MEMBER, Setting

#: What a request may take beside two elections before it is answered with an error.
REQUEST_TIMEOUT_BASE_MS = 5_000
#: Less would cut members off that only have much to do.
RAFT_TIMEOUT_S_MIN = 5.0
#: A longer election would leave a cluster without a leader for minutes.
ELECTION_TIMEOUT_MS_MAX = 50_000
#: Fewer heartbeats than this in one election time-out, and one lost packet starts an election.
HEARTBEATS_PER_ELECTION_MIN = 5


class TimingSettings:
    """How long a member waits."""

    section = MEMBER

    heartbeat_interval_ms = Setting(
        100, "How often the leader tells the others that it is there.", bound="> 0"
    )
    election_timeout_ms = Setting(
        1000,
        "How long a member waits for a leader before it stands for election.",
        bound=f"{HEARTBEATS_PER_ELECTION_MIN} heartbeats to {ELECTION_TIMEOUT_MS_MAX}",
    )
    raft_read_timeout = Setting(
        "5s",
        "How long another member may be silent before it is dialled anew;"
        " the longer one of this and --raft-write-timeout counts.",
        DURATION,
        bound="5s at least",
    )
    raft_write_timeout = Setting("5s", "See --raft-read-timeout.", DURATION, bound="5s at least")

    def check_times(self) -> None:
        """Refuse times with which no leader could last.  Raises: ConfigError."""
        heartbeat_ms, election_ms = self.heartbeat_interval_ms, self.election_timeout_ms
        if heartbeat_ms <= 0:
            raise ConfigError(f"--heartbeat-interval must be >0 (set to {heartbeat_ms}ms)")
        if election_ms <= 0:
            raise ConfigError(f"--election-timeout must be >0 (set to {election_ms}ms)")
        if election_ms < HEARTBEATS_PER_ELECTION_MIN * heartbeat_ms:
            raise ConfigError(
                f"--election-timeout[{election_ms}ms] should be at least as"
                f" {HEARTBEATS_PER_ELECTION_MIN} times as --heartbeat-interval[{heartbeat_ms}ms]"
            )
        if election_ms > ELECTION_TIMEOUT_MS_MAX:
            raise ConfigError(
                f"--election-timeout[{election_ms}ms] is too long,"
                f" and should be set less than {ELECTION_TIMEOUT_MS_MAX}ms"
            )

    @property
    def election_ticks(self) -> int:
        """The election time-out in heartbeats."""
        return self.election_timeout_ms // self.heartbeat_interval_ms

    @property
    def request_timeout_s(self) -> float:
        """How long a write or a quorum read may wait for its result."""
        return (REQUEST_TIMEOUT_BASE_MS + 2 * self.election_timeout_ms) / 1000

    @property
    def peer_silence_s(self) -> float:
        """How long another member may be silent before its connection is given up."""
        given = (self.raft_read_timeout, self.raft_write_timeout)
        return max(RAFT_TIMEOUT_S_MIN, *map(parse_duration_s, given))
