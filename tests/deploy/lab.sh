# shellcheck shell=bash
# Sourced by the scripts that need a real systemd: a workstation, and four machines on which the checkout is installed.
# Outside the namespaces of `enter`, the addresses below would be those of real machines.
. "$(dirname "${BASH_SOURCE[0]}")/machines.sh" || exit
enter
page=start/production-cluster three="10.0.1.10 10.0.1.11 10.0.1.12"

# This script's own network is the workstation. Machine N has the address 10.0.1.(9 + N).
ip address add 10.0.1.1/24 dev br0; mkdir backup workstation; chown $uid0:$uid0 backup
declare -A machine_at
add_machine() {
  boot $1; power_off $1; mkdir "$d/m$1/root/mnt/etcdpy-backup"; mount --bind "$d/backup" "$d/m$1/root/mnt/etcdpy-backup"; boot $1
  on $1 "ip address add 10.0.1.$((9 + $1))/24 dev eth0"; machine_at[10.0.1.$((9 + $1))]=$1
}
reboot() { on $1 sync; power_off $1; boot $1; on $1 "ip address add 10.0.1.$((9 + $1))/24 dev eth0"; }
scp() { [ "$1" = -r ] || set -- -r "$@"; local to=${*: -1} one; to=${to#root@}; for one in "${@:2:$#-2}"; do tar -C "$(dirname "$one")" -c "$(basename "$one")" | on "${machine_at[${to%:}]}" 'tar -C /root -x'; done; }
ssh() { on "${machine_at[${1#root@}]}" "cd; ${*:2}" </dev/null; }
at_home() { (cd "$d/workstation"; export PATH=$src/.venv/bin:$PATH PYTHONPATH=$src; set -e; eval "$1") 2>&1; }
# home WHAT WANTED SCRIPT: the script succeeds on the workstation, and its output contains that text
home() { local out; out=$(at_home "$3" </dev/null; echo "exit $?"); echo "== $1: $out" >>"$d/output.log"; [[ $out == *"$2"*"exit 0" ]] && check "$1" ok ok || check "$1" "$out" "$2"; }
install_all() { echo "for ip in $*; do scp -r prod/\$ip root@\$ip:; ssh root@\$ip /opt/etcdpy/bin/etcdpy install \$ip; done"; }
login='. /etc/profile.d/etcdpy.sh'
voting() { soon $1 "$2" "size 3, 3 voting" "$login; etcdctl cluster status | grep -o 'size 3, 3 voting'"; }
read_key() { echo "curl -fsK prod/root.curl 'https://$1:2379/v2/raw/$2?quorum=true'"; }

previous() { (cd "$src"; .venv/bin/python -c 'from tests.harness.releases import *; print(unpack_release(PREVIOUS))'); }
# install_previous N [EXTRAS]
install_previous() {
  git -C "$src" archive "$(basename "$(previous)")" | on $1 'mkdir /root/previous; tar -C /root/previous -x'
  TIME=900 runs $1 "the previous release" "python3 -m venv /opt/etcdpy; /opt/etcdpy/bin/pip install '/root/previous${2:-}'"
}
# block_with PAGE TEXT: the page's first code block that contains the text. A missing block fails.
block_with() {
  awk -v RS='```[a-z]*\n' -v text="$2" 'NR % 2 == 0 && index($0, text) {printf "%s", $0; found = 1; exit}
    END {if (!found) print "echo the manual lacks a block; false"}' "$src/docs/$1.md"
}
loop=$(block_with $page 'install $ip --restart' | sed -n '/^(for/,/^done)/p')
loop_of() { echo "${loop/$three/$*}"; }
# These pages tell the reader to run the loop that `etcdpy init` prints.
rollout="$(block 'Roll a change out' 1 guides/settings) && $loop"
renewal="$(block 'Renew the certificates' 1 runbooks/certificates) && $loop"
fourth_machine="$(block 'Set up a machine later' 1 guides/members) && $(loop_of $three 10.0.1.13)"
# upgrade_loop NEW; rollback_loop NEW OLD: the manual's loops, for the builds in these folders
upgrade_loop() { block_with guides/upgrade 'install $ip --restart' | sed "s|/opt/etcdpy-[^/ ]*/|$1/|"; }
rollback_loop() { block_with guides/upgrade --build | sed "s|/opt/etcdpy-[^/ ]*/|$1/|; s|--build [^ ]*|--build $2|"; }

# A renewal fails if the key has expired, or if no member accepts it within $patience_s, by default the TTL.
renew() {
  local ip end=$((SECONDS + ${patience_s:-30}))
  while :; do
    for ip in $three; do
      curl -fs -m 5 --cacert workstation/client-ca.pem -u app:secret -XPUT "https://$ip:2379/v2/keys/services/held?ttl=30&$1" -o /dev/null && return
    done
    [ $SECONDS -lt $end ] || return 1
    sleep 1
  done
}
start_client() {
  renew value=up
  while [ ! -e client.stop ]; do renew 'refresh=true&prevExist=true' && echo renewed || echo "failed at $SECONDS s"; sleep ${pause_s:-2}; done >client.log &
  client=$!
}
check_client() { touch client.stop; wait $client; check "the client has never failed" "$(sort -u client.log)" renewed; }

# A script that sets this adds its own machines.
[ -z "${without_machines:-}" ] || return 0
add_machine 1; send_checkout 1
TIME=900 runs 1 "the installation" "$(block 'Install with pip on a server' 1 start/install | sed '/^apt-get/d; s/COMPILE=1/COMPILE=0/')"
for i in 2 3 4; do add_machine $i; on 1 'tar -C / -c opt/etcdpy' | on $i 'tar -C / -x'; done
