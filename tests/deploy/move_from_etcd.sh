#!/bin/bash
# Moves a v2 cluster of three members from etcd to etcdpy, back, and to etcdpy again, with the guide's commands and a real systemd.
# The machines reboot in each phase, and no acknowledged write may be lost. tests/acceptance/test_v2_migration.py covers the steps for Patroni.
# See machines.sh for the requirements. The checkout needs its `.venv`, and the host needs
# Debian's packages jq and etcd-server, whose program and unit the machines get.
#   move_from_etcd.sh CHECKOUT
# Last line: "move_from_etcd: N of M checks hold". Exit 0 only where all do.
. "$(dirname "$0")/lab.sh"
power_off 4

three="10.0.1.10 10.0.1.11 10.0.1.12" guide=guides/migrate
forward() { block 'Move a v2 cluster' $1 $guide; }
back() { block 'Migrate back to etcd' $1 reference/import; }
on_all() { echo "for ip in $three; do ssh root@\$ip '$1'; done"; }
# v2 ADDRESS PATH [FLAG...]: a request of root, to etcd or etcdpy
v2() { (cd "$d/workstation"; curl -fsS -m 60 --cacert both-ca.pem -u "root:$(cat etcd-password)" "https://$1:2379/v2/$2" "${@:3}" 2>>"$d/errors.log"); }
wait_for() { local ip; for ip in $three; do v2 $ip "$1" --retry 120 --retry-delay 1 --retry-all-errors "${@:2}" >/dev/null || return; done; }
# The way back changes the indexes, so they are left out.
contents() {
  local path
  for path in keys/{config,_private,queue}'?recursive=true&sorted=true&quorum=true' auth/{users,roles,enable}; do
    v2 $1 "$path" || echo "\"no $path at $EPOCHREALTIME\""
  done | jq -S 'walk(if type == "object" then del(.createdIndex, .modifiedIndex, .expiration) | .ttl |= (. != null) else . end)'
}
etcd_port() { on_all "sed -i -E \"/CLIENT_URLS/s/[0-9]+\\\$/$1/\" /etc/default/etcd"; }

# write_keys PHASE: also overwrites and deletes a key of the phase before, so that outdated data cannot pass for the latest
phases=()
write_keys() {
  home "$1: writes" "" "v2 10.0.1.10 'keys/config/$1/[1-20]' -XPUT -d value=é; v2 10.0.1.11 keys/_private/$1 -XPUT -d value=hidden
    v2 10.0.1.11 keys/queue -d value=$1; v2 10.0.1.10 keys/config/latest -XPUT -d value=$1 -d ttl=86400
    v2 10.0.1.11 keys/config/${phases[0]:-$1}/$((${#phases[@]} + 1)) -XDELETE"
  phases+=("$1"); expected=$(contents 10.0.1.10)
}
start_client() {
  rm -f client.stop
  while [ ! -e client.stop ]; do
    for ip in $three; do key=$EPOCHREALTIME; v2 $ip keys/client/$key -XPUT >/dev/null && echo /client/$key; sleep .5; done
  done >>client.log & client=$!
}

# serves WHEN SERVICE: only that service runs, as one cluster that has all data
serves() {
  local i ip mark=$EPOCHREALTIME
  for i in 1 2 3; do
    soon $i "$1: machine $i runs only $2" "$2 active enabled" 'for unit in etcd etcdpy; do
      echo $unit $(systemctl is-active $unit; systemctl is-enabled $unit); done | grep -v "inactive disabled"'
  done
  wait_for 'keys/?quorum=true'
  # Two clusters at the same addresses can have the same IDs, so each member must also see the writes of the others.
  for ip in $three; do v2 $ip keys/marks/$mark/$ip -XPUT --retry 5 >/dev/null; done
  check "$1: one cluster ID" "$(for ip in $three; do v2 $ip keys/ -i | grep -i ^x-etcd-cluster-id; done | uniq -c | awk '{print $1}')" 3
  for ip in $three; do
    check "$1: $ip is in one cluster with the others" \
      "$(v2 $ip members | jq '.members | length') $(v2 $ip "keys/marks/$mark?quorum=true" | jq '.node.nodes | length')" "3 3"
    check "$1: $ip has the keys, users and roles" "$(diff <(echo "$expected") <(contents $ip))" ""
  done
  check "$1: the queue is in order" "$(v2 $ip 'keys/queue?sorted=true' | jq -r '[.node.nodes[].value] | join(" ")')" "${phases[*]}"
  check "$1: the client has lost no write" "$(grep -vxFf <(v2 $ip 'keys/client?quorum=true' | jq -r '.node.nodes[].key') client.log)" ""
  check "$1: logins" "$(for request in 'queue -u app:secret' 'queue -u app:wrong' 'config -u app:secret' queue; do
    curl -s -o /dev/null -w '%{http_code} ' --cacert workstation/both-ca.pem https://$ip:2379/v2/keys/$request; done)" "200 401 401 401 "
}
reboot_all() { local i; for i in 1 2 3; do reboot $i; on $i 'systemctl is-system-running --wait' >/dev/null; done; }

move() {
  local i count
  home "$1: step 1" "does not start at boot" "$(forward 1)"
  reboot_all; serves "$1, prepared and rebooted" etcd
  for i in 1 2 3; do gives $i "$1: prepared member $i has stayed down" 0 'systemctl show -P InactiveExitTimestampMonotonic etcdpy'; done
  count=$(wc -l <client.log); start_client
  home "$1: step 2" '"user":"app"' "{ $(forward 2)
    } >out; cat out; [ \$(grep -cx ready out) = 3 ]"
  home "$1: step 4" "Would copy" "$(forward 4)"
  write_keys "$1-on-two-members"
  home "$1: step 5" "Imported into" "$(forward 5)"
  home "$1: step 6" "size 3" "$(forward 6)"
  voting 1 "$1: three voters"
  touch client.stop; wait $client
  check "$1: the client has written" $(($(wc -l <client.log) > count)) 1
  serves "$1" etcdpy
  write_keys "$1-on-etcdpy"
  soon 2 "$1: the backup has the last write" 1 "etcdpy backup log /mnt/etcdpy-backup /config/$1-on-etcdpy/20 --backup-key-file /etc/etcdpy/backup.key |
    grep -cm1 /config/$1-on-etcdpy/20"
  reboot_all; serves "$1, rebooted" etcdpy
}

: >client.log
home "etcd's certificate and passwords" "" 'new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
  $new -subj /CN=etcd-ca -keyout etcd-ca.key -out etcd-ca.pem -addext keyUsage=keyCertSign; cp etcd-ca.pem both-ca.pem
  $new -subj /CN=etcd -keyout etcd.key -out etcd.pem -CA etcd-ca.pem -CAkey etcd-ca.key -addext basicConstraints=CA:FALSE \
    -addext subjectAltName=IP:10.0.1.10,IP:10.0.1.11,IP:10.0.1.12
  echo "a long secret" >etcd-password; jq -R "{root: ., app: \"secret\"}" etcd-password >passwords.json'
for i in 1 2 3; do
  tar -C / -c usr/bin/etcd usr/lib/systemd/system/etcd.service | on $i 'tar -C / -x; useradd -rm -d /var/lib/etcd etcd'
  tar -C workstation -c etcd-ca.pem etcd.pem etcd.key | on $i 'mkdir /etc/etcd; tar -C /etc/etcd -x; chown -R etcd: /etc/etcd'
  # etcd listens on all addresses, because a machine gets its own only after the boot has begun.
  printf 'ETCD_%s\n' ENABLE_V2=true SNAPSHOT_COUNT=50 ELECTION_TIMEOUT=5000 \
    LISTEN_CLIENT_URLS=https://0.0.0.0:2379 ADVERTISE_CLIENT_URLS=https://10.0.1.$((9 + i)):2379 \
    LISTEN_PEER_URLS=https://0.0.0.0:2380 INITIAL_ADVERTISE_PEER_URLS=https://10.0.1.$((9 + i)):2380 \
    INITIAL_CLUSTER=m1=https://10.0.1.10:2380,m2=https://10.0.1.11:2380,m3=https://10.0.1.12:2380 \
    {,PEER_}CERT_FILE=/etc/etcd/etcd.pem {,PEER_}KEY_FILE=/etc/etcd/etcd.key PEER_TRUSTED_CA_FILE=/etc/etcd/etcd-ca.pem | on $i 'cat >/etc/default/etcd'
done
# The v2 authentication API appears only once the members have agreed on the cluster's version.
home "etcd starts" "" "$(on_all 'systemctl enable --now --no-block etcd'); wait_for auth/enable"
home "with v2 users" "" 'put() { v2 10.0.1.10 auth/$1 -XPUT -d "$(jq "$2" passwords.json)"; }
  put roles/guest "{role: \"guest\"}"; put roles/app "{role: \"app\", permissions: {kv: {read: [\"/queue*\"], write: [\"/queue*\"]}}}"
  for user in root app; do put users/$user "{user: \"$user\", password: .$user, roles: [\"$user\"]}"; done; put enable empty'
write_keys on-etcd

move first

home "back: step 1" "" "$(back 1)"
start_etcd=$(sed -n 's/^Then run `\(systemctl [^`]*\)` on each machine.*/\1/p' "$src/docs/reference/import.md")
: "${start_etcd:?the guide does not start etcd}"
home "back: step 2" '{"enabled":false}' "$(back 2); $(etcd_port 12379); $(on_all "$start_etcd")
  curl -fsS --retry 120 --retry-delay 1 --retry-all-errors --cacert etcd-ca.pem https://10.0.1.10:12379/v2/auth/enable"
# The reader's shell still has the login of step 1.
home "back: steps 3 and 4" "" ". prod/root.sh; $(back 3; back 4)"
home "back: step 5" "" "$(etcd_port 2379); $(on_all 'systemctl restart etcd')"
reboot_all; serves "back, rebooted" etcd
write_keys back-on-etcd

check "step 2 finds the old data" "$(at_home "$(forward 2)" | grep -c 'STOP: etcdpy has old data')" 3
home "which is moved aside" "" "$(block 'Before a second attempt' 1 $guide)"
move second

for i in 1 2 3; do on $i 'journalctl -u etcd -u etcdpy -o short-precise' >>"$d/members.log"; done
check "no traceback, refused call or port conflict in a log" "$(grep -ciE 'Traceback|status=31|already in use' "$d/members.log")" 0
finish
