#!/bin/sh
# Keep an address in a key, which expires within 10 seconds once this script has stopped.
: "${2?usage: register.sh KEY ADDRESS}"
. "$(dirname "$0")/v2.sh" || exit

put() { v2 "$@" -XPUT --no-fail --fail-with-body >&2; }  # only an error has a body

while :; do
    put "/raw$1?ttl=10" --data-raw "$2" &&
        while sleep 3; put "/raw$1?ttl=10&refresh=true&prevExist=true"; do :; done
    sleep 1
done
