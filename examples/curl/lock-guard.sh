# shellcheck shell=sh
# lock.sh reads this file, which finds and stops the processes of its job.
# The job is a session, in which programs such as `timeout` start more process groups.

read_stat() {  # a file /proc/ID/stat; sets lock_group, lock_session and lock_start
    lock_stat=  # only the last line counts, because a process's name can contain a line break
    while read -r lock_line; do lock_stat=$lock_line; done < "$1"
    # shellcheck disable=SC2086
    set -- ${lock_stat##*) }
    lock_group=${3-} lock_session=${4-} lock_start=${20-}
} 2>/dev/null
note_job() {  # the job's process ID
    read_stat "/proc/$1/stat"
    lock_job=$1 lock_job_start=$lock_start
}
is_id_reused() {  # once the job has ended, another process can get its ID
    read_stat "/proc/$lock_job/stat"
    [ -n "$lock_start" ] && [ "$lock_start" != "$lock_job_start" ]
}

job_groups() (  # prints -ID for each group that has a process other than a zombie
    trap '' HUP INT QUIT TERM  # an interrupted search would make the job seem to have ended
    cat /proc/[0-9]*/stat | LC_ALL=C sed -n "s/.*) [^Z] [0-9]* \([0-9]*\) $lock_job .*/-\1/p" | sort -u
)
has_groups() { ! lock_groups=$(job_groups) || [ -n "$lock_groups" ]; }
find_zombies() { cat /proc/[0-9]*/stat | LC_ALL=C grep ") Z [0-9]* $lock_job "; }  # in the first group
has_unseen_process() {  # every search can miss a job that keeps replacing itself with a child
    kill -0 "-$lock_job" || return
    # That test misses nothing, but it also counts zombies, which stay in a container without init.
    lock_zombies=$(find_zombies) || return 0
    has_groups || [ "$lock_zombies" != "$(find_zombies)" ]
}
running() {
    is_id_reused && return 1
    # One search finds nothing if a process starts a child and exits meanwhile.
    kill -0 "$lock_job" || has_groups || has_groups || has_unseen_process
} 2>/dev/null
terminate_job() {
    running || return
    lock_groups=$(job_groups | grep -vx -e "-$lock_job")
    lock_target=-$lock_job  # the search can miss the first group
    kill -0 "$lock_target" || lock_target=$lock_job  # a job that has just started has no group yet
    # shellcheck disable=SC2086
    kill -TERM "$lock_target" $lock_groups
} 2>/dev/null
kill_job() {  # this starts no process, so it also works at the process limit
    is_id_reused && return
    for lock_target in "$lock_job" "-$lock_job"; do
        kill -0 "$lock_target" && kill -KILL "$lock_target"
    done
    for lock_file in /proc/[0-9]*/stat; do
        read_stat "$lock_file"
        [ "$lock_session" != "$lock_job" ] || kill -KILL "-$lock_group"
    done
} 2>/dev/null

has_time_left() {  # sets lock_left; the TTL is 30 seconds, and rounding can cost one
    read -r lock_now _ < /proc/uptime
    lock_left=$((${lock_renewed%.*} + 28 - ${lock_now%.*}))
    [ "$lock_left" -gt 0 ]
}
read_renewal() {  # sets lock_input; fails after lock_left seconds, or at the end of the input
    if [ -n "${BASH_VERSION-}" ]; then  # bash would spend 15 seconds on repeating a failed fork
        # shellcheck disable=SC3045
        read -r -t "$lock_left" lock_input
    else
        # A signal in the middle of a line would leave its rest, which looks like a much earlier time.
        # shellcheck disable=SC2016
        lock_reader='trap "" HUP INT QUIT TERM; read -r line && echo "$line"'
        lock_input=$(timeout -s KILL "$lock_left" sh -c "$lock_reader") && return
        # `timeout` obeys signals that we ignore. systemd sends one to every process of a unit that
        # it stops, and the job then needs its lock to clean up.
        case $? in 129 | 130 | 131 | 143) lock_input=${lock_input:-$lock_renewed} ;; *) return 1 ;; esac
    fi
}
# Kills the job as soon as the renewals end or are overdue, for whatever reason.
# Each line of input is the machine's uptime from just before a successful renewal, or else "ended".
guard() {  # the job's process ID, that uptime for the first renewal, and the script's process ID
    note_job "$1"
    lock_renewed=$2 lock_script=$3
    has_time_left || return
    # The script must be told, because the command may have exited with 0 and left its work to children.
    trap 'kill -URG "$lock_script"; kill_job' EXIT  # the shell also exits if it cannot fork
    echo ready
    exec >/dev/null
    while has_time_left && read_renewal; do
        [ "$lock_input" != ended ] || { trap kill_job EXIT; return; }
        lock_renewed=$lock_input
    done
}
