#!/bin/bash
# Runs the manual's loop around `etcdpy install --restart` with a real systemd, SSH, sudo and Ansible, while a curl client must never fail.
# The section `upgrade` follows the upgrade guide from the previous release, and rolls back. It must lose no write, event, lease or renewed key.
# See machines.sh for the requirements. The checkout needs its `.venv`, and the host needs ssh.
#   restart.sh CHECKOUT
# SECTIONS="..." selects from `every` below. Each section has its own machines, and JOBS of them run side by side.
# Each section ends with "SECTION: N of M checks hold". Exit 0 only where all do.
every='upgrade setting machines mistakes renewal authority stolen disk files first forms'
if [ -z "${SECTION:-}" ]; then
  . "$(dirname "$0")/machines.sh"; prepare
  once sudo sh -c 'apt-get -o APT::Sandbox::User=root download sudo && mv sudo_*.deb sudo.deb'
  once ansible sh -c 'python3 -m venv ansible && ansible/bin/pip install ansible-core'
  [ -e "$P/builds-$digest.tar" ] || SECTION=builds "$0" "$src" || exit
  printf '%s\n' ${SECTIONS:-$every} | xargs -P "${JOBS:-3}" -I{} env SECTION={} KEEP="${KEEP:+$KEEP/{\}}" BUILDS="$P/builds-$digest.tar" "$0" "$src"
  exit
fi
# The client tries each member only once per request.
name=$SECTION without_machines=1 TIME=400 patience_s=0 pause_s=.5
. "$(dirname "$0")/lab.sh"
new=/opt/etcdpy-new old=/opt/etcdpy-venv-1 four="$three 10.0.1.13"

# The previous release is in /opt/etcdpy itself, where its manual put it.
section_builds() {
  add_machine 1; send_checkout 1; install_previous 1
  runs 1 "the new build" "python3 -m venv --without-pip $new; cp -a /opt/etcdpy/lib $new; rm -r $new/lib/*/site-packages/etcdpy*
    ETCDPY_COMPILE=0 $new/bin/python -m pip install ."
  [ $held = $all ] && on 1 'tar -C /opt -c etcdpy etcdpy-new' >builds.tar && rm -f "$P"/builds-*.tar && mv builds.tar "$P/builds-$digest.tar"
}

ssh-keygen -qt ed25519 -N '' -f key
printf '%s\n' "IdentityFile $d/key" 'IdentityAgent none' 'User admin' 'BatchMode yes' 'StrictHostKeyChecking no' 'UserKnownHostsFile /dev/null' \
  'KexAlgorithms curve25519-sha256' 'LogLevel error' >ssh_config
scp() { command scp -F "$d/ssh_config" "$@"; }
# On the machine $kill_at, this kills the command as soon as $kill_if succeeds.
ssh() {
  [ "$1" != "root@${kill_at:-}" ] || set -- "$1" "${*:2} & until $kill_if || ! kill -0 \$!; do sleep .01; done; kill -9 \$!; wait \$!"
  command ssh -F "$d/ssh_config" "$@"
}
# provide N...: machines with the builds and SSH. /opt/etcdpy is the new build, except before an upgrade.
provide() {
  local i
  for i; do
    add_machine $i
    if [[ $name =~ upgrade ]]; then on $i 'tar -C /opt -x'; else on $i "tar -C /opt -x etcdpy-new; ln -s $new /opt/etcdpy"; fi <"$BUILDS"
    on $i 'mkdir -p .ssh; cat >.ssh/authorized_keys; systemctl start ssh systemd-user-sessions' <key.pub
  done
}
serve() {
  home "the cluster is ready" ok "for ip in $three; do
    curl -K prod/root.curl -fs --retry 120 --retry-delay 1 --retry-all-errors https://\$ip:2379/readyz; done"
  home "a user" '"value":"up"' "$(block '3. Add a user for your application' 1 $page); cp prod/ca.pem client-ca.pem"
  [ $held = $all ] || conclude
  start_client
}
init_flags='--backup-url /mnt/etcdpy-backup --mail-to ops@example.com'
cluster() { provide 1 2 3; ends "a cluster" "Started Started Started 0" "etcdpy init prod $three $init_flags; $loop"; serve; }
conclude() {
  [ -z "${client:-}" ] || check_client
  for i in "${!init[@]}"; do on $i 'journalctl -u etcdpy -o short-precise'; done >>members.log
  check "no traceback or refused call" "$(cat members.log output.log | grep -cE 'Traceback|status=31')" 0
  finish
}

# ends WHAT WANTED SCRIPT: WANTED has the first word of each machine's last line, and the script's exit code. This sets $output.
ends() {
  output=$(at_home "$3" </dev/null); local code=$?
  echo "== $SECONDS s: $1: $output" >>output.log
  check "$1" "$(echo $(grep -oP '^(Nothing(?= to do:)|(Updated|Restarted|Started)(?=:))' <<<"$output") $code)" "$2"
}
says() { check "the output has the text" "$([[ $output == *"$1"* ]] && echo "$1" || echo "$output")" "$1"; }
each() { local i; echo $(for i in $(seq ${#init[@]}); do on $i "$1" 2>>errors.log; done); }
processes() { each 'systemctl show -P MainPID etcdpy'; }
state() { processes; each 'tar -c /etc/etcdpy* /etc/cron.d /etc/systemd/system --mtime @0 --sort name | cksum; realpath /opt/*'; }
process='/proc/$(systemctl show -P MainPID etcdpy)'
use() { check "the processes have $1" "$(each "grep -zcx $1 $process/environ")" "$2"; }
run_from() { check "the builds in use" "$(each "grep -om1 '/opt/[^/]*' $process/maps")" "$*"; }
set_to() { home "init with $1" "" "sed -i /^${1%%=*}=/d prod/cluster.env; echo $1 >>prod/cluster.env; etcdpy init prod"; }
changes_nothing() { local before=$(state); ends "$@"; check "$1: nothing has changed" "$(state)" "$before"; }
repeated() { changes_nothing "$1, repeated" "$(each 'echo Nothing') 0" "$2"; }
refused() {
  on 3 'systemctl stop etcdpy'
  changes_nothing "$1, with a member down" 1 "$2"; says "no quorum without it"
  on 3 'systemctl start etcdpy'
}
# interrupted WHAT LOOP CONDITION [OUTCOME]: the loop is killed on its second machine, and then run twice
interrupted() {
  kill_at=10.0.1.11 kill_if=$3 ends "$1, interrupted" "Restarted 137" "$2"
  ends "$1, continued" "Nothing ${4:-Restarted} Restarted 0" "$2"
  repeated "$1" "$2"
}

undo='sed -i /LISTEN_CLIENT/d prod/cluster.env; etcdpy init prod'
printed_renewal='etcdpy init prod --renew >printed; eval "$(sed -n "/(for/,/done)/p" printed)"'
on_path() { check "$1" "$(each "$login; command -v etcdctl python3; etcdpy --version >/dev/null || echo broken")" "$(each "echo $2/etcdctl $3/python3")"; }
serves_new_certificates() {
  home "$1" same "for ip in $three; do openssl s_client -connect \$ip:2379 2>/dev/null | openssl x509 | cmp - prod/\$ip/member.pem; done; echo same"
}

section_first() {
  provide 1 2 3
  ends "a mistyped address" "Started Started 255" "etcdpy init prod ${three/.12/.21} $init_flags; $(loop_of ${three/.12/.21})"
  power_off 3
  ends "its correction, with a machine down" "Restarted Restarted 255" "etcdpy init prod 10.0.1.12 --remove 10.0.1.21; $loop"
  boot 3; on 3 'ip address add 10.0.1.12/24 dev eth0; systemctl start ssh'
  kill_at=10.0.1.12 kill_if='[ -e /etc/etcdpy.env ]' ends "the installation, interrupted" "Nothing Nothing 137" "$loop"
  ends "the installation, continued" "Nothing Nothing Started 0" "$loop"
  serve; voting 1 "three voters"; repeated "the installation" "$loop"
}

section_setting() {
  cluster; set_to ETCD_SNAPSHOT_COUNT=5000
  changes_nothing "a dry run" 0 "${loop/--restart/--restart --dry-run}"; says /etc/etcdpy.env
  refused "a setting" "$loop"
  interrupted "a setting" "$loop" 'grep -q COUNT=5000 /etc/etcdpy.env'
  use ETCD_SNAPSHOT_COUNT=5000 "1 1 1"
  set_to ETCD_SNAPSHOT_COUNT=6000; on 1 'systemctl stop etcdpy'
  local before=$(processes)
  ends "a loop that begins at a stopped member" "Updated 1" "$loop"
  check "starts and stops none" "$(processes)" "$before"
}

section_machines() {
  cluster; provide 4; loop=$(loop_of $four)
  on 3 'systemctl stop etcdpy'
  local before=$(processes)
  kill_at=10.0.1.13 kill_if='[ -e /etc/etcdpy/ca.pem ]' ends "a new machine, interrupted" "Updated Updated Updated 137" "etcdpy init prod 10.0.1.13; $loop"
  ends "a new machine, with a member down" "Nothing Nothing Nothing Started 0" "$loop"
  check "the others were not restarted" "$(processes | cut -d' ' -f-3)" "${before% *}"
  on 3 'systemctl start etcdpy'; soon 4 "it joins" active 'systemctl is-active etcdpy'
  repeated "a new machine" "$loop"

  # With a second voter down, there would be no quorum to keep.
  on 4 'systemctl stop etcdpy'
  on 2 'journalctl -u etcdpy' >>members.log; power_off 2; umount -R m2/root; rm -rf --one-file-system m2; provide 2
  kill_at=10.0.1.11 kill_if='[ -L /etc/systemd/system/*.wants/etcdpy.service ]' ends "a rebuilt machine, interrupted" "Nothing 137" "$loop"
  ends "a rebuilt machine, with a member down" "Nothing Started Nothing Nothing 0" "$loop"
  soon 2 "it joins again" active 'systemctl is-active etcdpy'; on 4 'systemctl start etcdpy'; voting 2 "three voters"
  repeated "a rebuilt machine" "$loop"
  check "cron has the recipient and the new address" "$(each 'grep -zc "ops@example.com.*10.0.1.13" /etc/cron.d/etcdpy')" "1 1 1 1"
  soon 2 "its command is silent" "" "sed -n 's/^[*0-9][^a-z]* root //p' /etc/cron.d/etcdpy | env -i PATH=/usr/bin:/bin sh 2>&1"
}

section_upgrade() {
  local upgrade=$(upgrade_loop $new) rollback=$(rollback_loop $new $old) old_commands="export PYTHONPATH=$(previous)"
  provide 1 2 3
  home "the previous release" "" "$old_commands; python -P -m etcdpy init prod $three --backup-url /mnt/etcdpy-backup; $(install_all $three)"
  # The client of `serve` renews a v2 key, and `conclude` checks it.
  serve
  at_home ". prod/root.sh; python -P $src/tests/deploy/load.py $d/load.stop" >load.log & local load=$!
  home "nothing needs doing first" "needs no attention"$'\n'checked "$old_commands; $(block 'Does anything need doing first?' 1 guides/upgrade)"
  home "the snapshot" "Snapshot saved" "$old_commands; $(block '1. Prepare' 1 guides/upgrade)"
  home "the new init" "" "etcdpy init prod"
  refused "an upgrade" "$upgrade"
  ends "one machine is upgraded" "Restarted 0" "${upgrade/$three/10.0.1.10}"
  # The second machine's build has not moved, so the loop ends there.
  ends "and all are rolled back" "Restarted 1" "$rollback"; run_from $old /opt/etcdpy /opt/etcdpy
  interrupted "an upgrade" "$upgrade" '[ -L /opt/etcdpy ]'; run_from $new $new $new
  refused "a rollback" "$rollback"
  # systemd finishes a restart that has begun.
  interrupted "a rollback" "$rollback" '! systemctl -q is-active etcdpy' Nothing; run_from $old $old $old
  on_path "the commands after a rollback" /etc/etcdpy/bin /usr/local/bin
  voting 1 "three voters"
  touch load.stop; timeout 120 tail --pid $load -f /dev/null
  check "the writes, events and lease of the load" "$(tail -1 load.log)" "nothing is lost"
}

section_mistakes() {
  cluster; set_to ETCD_LISTEN_CLIENT_URLS=https://127.0.0.1:2379
  local before=$(processes) try ip
  for try in once twice; do ends "a setting that cuts off the clients, $try" 1 "$loop"; says "does not respond at https://10.0.1.10:2379"; done
  says "undo it in the cluster's folder"
  changes_nothing "and on the other machines" 1 "$(loop_of 10.0.1.11 10.0.1.12)"
  check "which keep running" "$(processes | cut -d' ' -f2-)" "${before#* }"
  ends "the corrected folder" "Restarted Nothing Nothing 0" "$undo; $loop"; repeated "the corrected folder" "$loop"

  set_to ETCD_SNAPSHOT_COUNT=5000
  ends "three runs at once" "Restarted Restarted Restarted 0" "$(for ip in $three; do echo "$(loop_of $ip) &"; done) wait"
  # The machines share a clock.
  check "restart one member at a time" "$(each 'systemctl show etcdpy -p ActiveExitTimestampMonotonic,ActiveEnterTimestampMonotonic' |
    tr ' ' '\n' | sort -nt= -k2 | grep -oE 'Exit|Enter' | xargs)" "Exit Enter Exit Enter Exit Enter"
  use ETCD_SNAPSHOT_COUNT=5000 "1 1 1"
}

# A line that has failed stays in cluster.env.
section_renewal() {
  local bad=ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 others
  cluster
  set_to $bad; others=$(processes | cut -d' ' -f2-)
  ends "the bad line again" 1 "$loop"; says "undo it in the cluster's folder"
  ends "a renewal stops there too" 1 "$printed_renewal"; says "undo it in the cluster's folder"
  check "and spreads nothing" "$(each "grep -cx $bad /etc/etcdpy.env")" "1 0 0"
  ends "the undo" "Restarted Updated Updated 0" "$undo; $loop"
  ends "a renewal after it" "Updated Updated Updated 0" "$printed_renewal"
  serves_new_certificates "the new certificates are served"
  check "the other members have kept running" "$(processes | cut -d' ' -f2-)" "$others"
}

section_authority() {
  local updated="Updated Updated Updated 0" restarted="Restarted Restarted Restarted 0"
  local give_ca='cp prod/ca.pem new; mv new client-ca.pem'
  cluster
  ends "a second CA" "$updated" "etcdpy init next 127.0.0.1; cat next/ca.pem >>prod/ca.pem; etcdpy init prod; $give_ca; $loop"
  ends "its certificates" "$updated" "cp next/ca-key.pem prod; $renewal"
  ends "without the first CA" "$updated" "cp next/ca.pem prod; etcdpy init prod; $give_ca; $loop"

  home "a lost folder" "" "rm -r prod; $(block Steps 1 runbooks/lost-folder); $give_ca"
  # A restarted member makes new connections, so it needs a certificate that the others trust already.
  set_to ETCD_SNAPSHOT_COUNT=5000
  ends "is installed, even with a restart" "$restarted" "$loop"
  ends "and renewed" "$updated" "$renewal"; serves_new_certificates "with the new CA"

  set_to ETCD_SNAPSHOT_COUNT=6000
  ends "the form for expired certificates" 0 "$(block 'If they have already expired' 1 runbooks/certificates)"; says "install 10.0.1.12 --restart"
  ends "and the loop after it" "$restarted" "$loop"
}

# The thief has a copy of the folder, and saves the certificate that a member shows after each rollout.
section_stolen() {
  local runbook=runbooks/lost-folder updated="Updated Updated Updated 0" give_ca='cp prod/ca.pem new; mv new client-ca.pem' i
  local token=$(openssl rand -hex 32)
  local save='openssl s_client -connect 10.0.1.11:2379 2>/dev/null | openssl x509 >$(mktemp -p shown)'
  local peer="curl -s -o /dev/null -w '%{http_code} ' --cacert prod/ca.pem https://10.0.1.10:2380/version"
  local v2='curl -s -o /dev/null -w "%{http_code} " --cacert prod/ca.pem https://10.0.1.10:2379/v2/auth/users'
  local v3='curl -s -o /dev/null -w "%{http_code} " --cacert prod/ca.pem https://10.0.1.10:2379/v3/kv/range -d {\"key\":\"YQ==\"}'
  local uses_secrets="$v2 -u root:\$(cat thief/root-password); $v3 -H \"Authorization: \$(cat thief/login)\""
  # quoted START: the command in the runbook's text that starts so. A missing command fails.
  quoted() { grep -oP "\`\K$1[^\`]*" "$src/docs/$runbook.md" || echo false; }
  cluster
  home "a theft" "200 200 " "cp -a prod thief; mkdir shown; $save
    curl -fs --cacert prod/ca.pem https://10.0.1.10:2379/v3/auth/authenticate -d '{\"name\":\"root\",\"password\":\"'\$(cat thief/root-password)'\"}' |
      grep -oP '\"token\":\"\K[^\"]*' >thief/login; $uses_secrets"
  home "the thief is accepted as a peer" 200 "$peer --cert shown/* --key thief/10.0.1.11/member-key.pem"

  home "a new folder" "" "$(quoted 'mv prod'); $(block Steps 1 $runbook); $give_ca"
  ends "both CAs" "$updated" "$loop; $save"
  ends "new keys" "$updated" "$(quoted 'rm -f'); $renewal; $save"
  ends "only the new CA" "$updated" "openssl x509 -in prod/ca.pem >first; cat first >prod/ca.pem; $rollout; $give_ca; $save"
  serves_new_certificates "the new certificates are served"
  home "a member is accepted as a peer" 200 "$peer --cert prod/10.0.1.11/member.pem --key prod/10.0.1.11/member-key.pem"
  home "the thief is not" "000 000 000 000 " "for x in shown/*; do $peer --cert \$x --key thief/10.0.1.11/member-key.pem || true; done"

  ends "a new password" "$updated" "echo other >password; printf 'other\nother\n' >twice
    $(block 'Change the root password' 1 guides/secure | sed '2s/$/ <password/; 3s/$/ <twice/'); cp password prod/root-password; $rollout"
  home "the thief's password and login are rejected" "401 401 " "$uses_secrets"
  for i in 1 2 3; do runs $i "a new join token" "echo $token >/etc/etcdpy.token; systemctl restart etcdpy"; voting $i "three voters"; done

  local new_key=$(block 'If the folder was stolen' 1 $runbook) verification=$(block 'If the folder was stolen' 2 $runbook)
  ends "a new backup" "Restarted Restarted Restarted 0" "$new_key; $rollout"
  ends "a new backup, repeated" "Nothing Nothing Nothing 0" "$new_key; $rollout"
  # verify_with KEY URL: verifies a backup with a key from the workstation
  verify_with() { echo "scp $1 root@10.0.1.10:key; ssh root@10.0.1.10 /opt/etcdpy/bin/etcdpy verify $2 --backup-key-file key"; }
  soon 1 "has a checkpoint" restorable "set -a; . /etc/etcdpy.env; etcdpy backup list \$ETCD_BACKUP_URL | grep -om1 restorable"
  home "and is intact" "result: intact" "$verification"
  home "the folder's key reads it" "result: intact" "$(verify_with prod/backup.key /mnt/etcdpy-backup/second)"
  ends "the thief's key does not" 2 "$(verify_with thief/backup.key /mnt/etcdpy-backup/second)"; says "but the key file holds key"
  home "the kept key reads the old backup" "result: intact" "$(verify_with prod/old-backup.key /mnt/etcdpy-backup)"
  home "the runbook's check" "is healthy" ". prod/root.sh; etcdctl --command-timeout 60s --dial-timeout 60s endpoint health --cluster"
}

# The data moves to network disks, and the old files stay below the mount points. At the next boot, the disks are late.
section_disk() {
  # /var/lib/containers is another file system than a machine's root. The mount helper waits until the disk is attached.
  local data=/var/lib/etcdpy/data disk=/var/lib/containers/disk i
  local helper='#!/bin/sh\nuntil [ -e /run/attached ]; do sleep 1; done\nexec mount -i --bind "$1" "$2"\n'
  local options=([1]=_netdev [2]=_netdev [3]=_netdev,noauto,x-systemd.automount)
  cluster
  for i in 1 2 3; do
    runs $i "the data moves" "printf '$helper' >/sbin/mount.late; chmod +x /sbin/mount.late; touch /run/attached
      systemctl stop etcdpy; cp -a $data $disk
      echo '$disk $data late ${options[i]},x-systemd.mount-timeout=infinity 0 0' >>/etc/fstab
      mount $data; systemctl start etcdpy"
    voting $i "three voters"
  done
  runs 1 "a write after the move" "$login; etcdctl put moved kept"
  check_client; client=

  for i in 1 2 3; do on $i 'systemctl stop etcdpy; touch /root/stopped'; done
  for i in 1 2 3; do reboot $i; done
  for i in 1 2 3; do
    soon $i "member $i refuses the old copy" "$data is not mounted" "journalctl -u etcdpy | grep -om1 '$data is not mounted'"
  done
  check "and writes nothing to it" "$(each "find $data -type f -newer /root/stopped | wc -l")" "0 0 0"
  for i in 1 2 3; do on $i 'touch /run/attached'; done
  # The machines cannot use autofs.
  runs 3 "a mount in place of the automounter" "mount $data"
  for i in 1 2 3; do soon $i "member $i starts by itself" active 'systemctl is-active etcdpy'; done
  soon 1 "the write is there" kept "$login; etcdctl get moved --print-value-only"
  voting 1 "three voters"
}

section_files() {
  local drop_in=/etc/systemd/system/etcdpy.service.d/data.conf unit=prod/10.0.1.10/etcdpy.service edit
  cluster
  changes_nothing "a unit with another data directory" 1 "sed -i s,etcdpy/data,etcdpy/own, $unit; $loop"; says "starts empty. Nothing was changed"
  home "which is undone" "" "sed -i s,etcdpy/own,etcdpy/data, $unit"
  on 1 "mkdir -p ${drop_in%/*}; echo 'ETCD_DATA_DIR=/var/lib/etcdpy/own' >/etc/other.env; cp /etc/etcdpy.env kept.env"
  for edit in "printf '[Service]\nEnvironment=ETCD_DATA_DIR=%%S/etcdpy/own\n' >$drop_in" "printf '[Service]\nEnvironmentFile=-/etc/other.env\n' >$drop_in" \
    "echo 'ETCD_DATA_DIR = /var/lib/etcdpy/own' >>/etc/etcdpy.env"; do
    on 1 "$edit"; changes_nothing "$edit" 1 "$loop"; says "move it to /var/lib/etcdpy/own,"
    on 1 "rm -f $drop_in"
  done
  on 1 'cp kept.env /etc/etcdpy.env'

  on 1 'cat >compare.py' <"$src/tests/deploy/compare_variables.py"
  gives 1 "random files mean the same to systemd" same "$new/bin/python compare.py"

  set_to ETCD_SNAPSHOT_COUNT=5000
  home "a new password" "" ". prod/root.sh; printf 'other\nother\n' | etcdctl user passwd root"
  changes_nothing "which the folder lacks" 1 "$loop"; says "rejects the root password in 10.0.1.10/root-password"
  ends "until it is written there" "Restarted Restarted Restarted 0" "echo other >prod/root-password; etcdpy init prod; $loop"
}

section_forms() {
  local i with_sudo=$(block_with guides/settings 'sudo /opt/etcdpy')
  provide 1 2 3
  for i in 1 2 3; do
    runs $i "an administrator" 'useradd -m admin; cp -r .ssh ~admin; chown -R admin: ~admin'
    on $i 'cat >sudo.deb; dpkg -i sudo.deb; echo "admin ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/admin; rm -r .ssh' <"$P/sudo.deb" >>output.log 2>&1
  done
  ends "an installation with sudo" "Started Started Started 0" "etcdpy init prod $three $init_flags; $with_sudo"; serve
  set_to ETCD_SNAPSHOT_COUNT=5000
  ends "a setting with sudo" "Restarted Restarted Restarted 0" "$with_sudo"; repeated sudo "$with_sudo"

  block_with guides/settings 'hosts:' >workstation/etcdpy.yml
  local play="LC_ALL=C.UTF-8 ANSIBLE_HOME=$d/ansible ANSIBLE_PIPELINING=1 ANSIBLE_SSH_ARGS='-F $d/ssh_config -o ControlMaster=auto -o ControlPersist=30'"
  play+=" ANSIBLE_SSH_CONTROL_PATH_DIR=$d $P/ansible/bin/ansible-playbook -v -i ${three// /,} etcdpy.yml"
  set_to ETCD_SNAPSHOT_COUNT=6000; on 3 'systemctl stop etcdpy'
  changes_nothing "the playbook, with a member down" 2 "$play"; says "no quorum without it"
  on 3 'systemctl start etcdpy'
  ends "the playbook" 0 "$play"; use ETCD_SNAPSHOT_COUNT=6000 "1 1 1"
  changes_nothing "the playbook, repeated" 0 "$play"
  check "reports no change" "$(grep -c ' changed=0 ' <<<"$output")" 3
}

section_$name || check "the section ends" $? 0
conclude
