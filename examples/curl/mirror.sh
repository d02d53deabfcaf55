#!/bin/sh
# Keep a directory's listing in a file, and run a command each time that the file changes.
# The file keeps its mode, and also its owner and group if this script may set them. A new file gets
# its mode from the umask. If FILE is a symbolic link, its target is replaced.
# While the directory does not exist, the file stays as it is.
: "${2?usage: mirror.sh DIRECTORY FILE [COMMAND...]}"
. "$(dirname "$0")/v2.sh" || exit
directory=$(v2_escape "/${1#/}") || exit
directory=${directory%/}/  # a role for /app/* may read /app/, but not /app
directory_name=$1 file_name=$2; shift 2

download() (  # prints the response's index; exits with 100 if the directory does not exist
    umask 077  # the listing may hold secrets
    # The curl of a killed mirror.sh may still be waiting. It keeps the file that is removed here.
    rm -f "$file.new"
    v2 "/raw$directory?after=$index" -m 60 --no-fail --fail-with-body \
        -o /dev/fd/3 -w '%header{x-etcd-index}' 3>"$file.new"
    case $? in
        0) ;;
        22) ! grep -q '^{"errorCode":100,' "$file.new" || exit 100
            cat "$file.new" >&2; exit 1 ;;  # the member's reason
        *) exit 1 ;;
    esac
    [ -z "$(tail -c 1 "$file.new")" ] || { echo 'mirror.sh: the listing is cut off' >&2; exit 1; }
    [ -s "$file.new" ] || check_empty
)
check_empty() {  # for a neighbour with release 2.1, which lists a missing directory as an empty one
    v2_try "/keys$directory?recursive=true"
    case $v2_status:$v2_body in
        200:*'"value":'*) exit 1 ;;  # list it again, because it may have just been created
        200:*) ;;
        404:*) exit 100 ;;
        *) v2_report; exit 1 ;;
    esac
}
replace() {
    mode='=rw'  # less the umask
    if [ -e "$file" ]; then
        mode=$(stat -Lc %a "$file")
        chown "$(stat -Lc %u:%g "$file")" "$file.new"
    fi
    # FILE.due stays until the command has succeeded, even if this script is restarted.
    chmod "$mode" "$file.new" && touch "$file.due" && mv -f "$file.new" "$file"
}

index=0
while :; do
    file=$file_name
    [ ! -L "$file" ] || file=$(realpath -- "$file") || exit  # `mv` would replace the link
    [ -f "$file" ] || [ ! -e "$file" ] || { printf 'mirror.sh: %s is not a regular file\n' "$file" >&2; exit 1; }
    index=$(download)
    case $? in
        0) cmp -s "$file.new" "$file" || replace || { index=0; sleep 1; continue; } ;;
        100) printf 'mirror.sh: %s does not exist; waiting for it\n' "$directory_name" >&2 ;;
        *) index=0 ;;  # a failed response can have an index too, which would skip a change
    esac
    if [ -e "$file.due" ] && ! { "$@" && rm "$file.due"; }; then
        echo 'mirror.sh: the command failed; repeating it in 5 seconds' >&2
        index=0
        sleep 4
    fi
    sleep 1
done
