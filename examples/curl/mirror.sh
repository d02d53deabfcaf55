#!/bin/sh
# Keep a directory's listing in a file, and run a command each time that the file changes.
: "${2?usage: mirror.sh DIRECTORY FILE [COMMAND...]}"
. "$(dirname "$0")/v2.sh" || exit
directory=${1%/} file=$2 index=0; shift 2

download() (  # prints the listing's index
    umask 077  # the listing may hold secrets
    # The curl of a killed mirror.sh may still be waiting. It keeps the file that is removed here.
    rm -f "$file.new"
    v2 "/raw$directory/?after=$index" -m 60 --no-fail --fail-with-body \
        -o /dev/fd/3 -w '%header{x-etcd-index}' 3>"$file.new"
    case $? in
        0) ;;
        22) cat "$file.new" >&2; exit 1 ;;  # the member's reason
        *) exit 1 ;;
    esac
    [ -z "$(tail -c 1 "$file.new")" ] || { echo 'mirror.sh: the listing is cut off' >&2; exit 1; }
)
replace() {
    mode='=rw'  # less the umask
    if [ -e "$file" ]; then
        mode=$(stat -Lc %a "$file")
        chown "$(stat -Lc %u:%g "$file")" "$file.new"
    fi
    chmod "$mode" "$file.new" && mv -f "$file.new" "$file"
}

while :; do
    if index=$(download); then
        cmp -s "$file.new" "$file" || { replace && "$@"; }
    else
        index=0  # a failed response can have an index too, which would skip a change
    fi
    sleep 1
done
