#!/bin/sh
# Wait for a lock, run a command while holding it, and exit with the command's status.
: "${2?usage: lock.sh KEY COMMAND...}"
. "$(dirname "$0")/v2.sh" || exit

key=/raw$1; shift
me=$(cat /proc/sys/kernel/random/uuid) || exit
create() { v2_try "$key?ttl=30&prevExist=false" -XPUT -d "$me"; }
renew() { v2 "$key?ttl=30&refresh=true&prevValue=$me" -XPUT -m 3; }

# The job is a session, in which programs such as `timeout` start more process groups.
job_groups() (  # prints -ID for each group that has a process other than a zombie
    trap '' HUP INT QUIT TERM  # an interrupted search would make the job seem to have ended
    cat /proc/[0-9]*/stat | LC_ALL=C sed -n "s/.*) [^Z] [0-9]* \([0-9]*\) $job .*/-\1/p" | sort -u
)
running() { kill -0 "$job" || ! left=$(job_groups) || [ -n "$left" ]; } 2>/dev/null
# shellcheck disable=SC2046
signal() { kill "-$1" $(job_groups); } 2>/dev/null

# If the renewal succeeds, the key is ours, even if the response to its creation was lost.
until create; renew >/dev/null 2>&1; do
    case $v2_status in
        412) sleep 1; v2 "$key?after=$v2_index" -m 60 >/dev/null 2>&1 ;;
        000 | 2* | 429 | 5*) v2_report; echo 'lock.sh: waiting for the cluster' >&2; sleep 1 ;;
        *) v2_report; echo "lock.sh: HTTP status $v2_status" >&2; exit 1 ;;
    esac
done

# The command gets its own session, so that a signal reaches all that it starts.
trap 'signal TERM' HUP INT QUIT TERM
trap '' TSTP  # Ctrl-Z would stop the renewals, but not the command
{ setsid "$@" <&3 3<&- & } 3<&0; job=$!
# With up to five members, two failed renewals end within 27 seconds of the last good one, before the lock can expire.
(trap '' HUP INT QUIT TERM; while sleep 5 && running; do
    renew || { sleep 5; renew; } || { signal TERM; sleep 3; signal KILL; }
done) >/dev/null 2>&1 &
wait "$job"; status=$?
while running; do sleep 0.1; done
v2 "$key?prevValue=$me" -XDELETE || echo 'lock.sh: the lock was lost, or is left to expire' >&2
exit "$status"
