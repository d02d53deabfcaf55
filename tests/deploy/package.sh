#!/bin/bash
# Takes the .deb through the production page. Then upgrades a cluster from the previous release's virtual environment to the .deb, and rolls
# it back, while a client renews a key and must never fail. Both use the manual's commands, a real systemd and a backup to a mock of S3.
# See machines.sh for the requirements. The checkout needs its `.venv`.
#   DEB=FILE package.sh CHECKOUT
# Last line: "package: N of M checks hold". Exit 0 only where all do.
DEB=$(realpath -e "${DEB:?must name the .deb of make package}") || exit
without_machines=1 TIME=400
. "$(dirname "$0")/lab.sh"

package=$(dpkg-deb -f "$DEB" Package)
mkdir workstation/dist; cp "$DEB" workstation/dist
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=s3 -addext subjectAltName=IP:10.0.1.1 -keyout s3.key -out s3.crt 2>/dev/null
"$src/.venv/bin/python" -P "$src/tests/deploy/mock_s3.py" 10.0.1.1 9000 s3.crt s3.key 2>s3.log &
aws='AWS_ENDPOINT_URL=https://10.0.1.1:9000 AWS_CA_BUNDLE=/etc/s3.crt AWS_REGION=us-east-1 AWS_ACCESS_KEY_ID=mock AWS_SECRET_ACCESS_KEY=mock'
aws+=' AWS_EC2_METADATA_DISABLED=true'
# apt would spend most of its time on the lists of Debian.
for i in 1 2 3; do add_machine $i; on $i 'cat >/etc/s3.crt; rm -f /var/lib/apt/lists/*Packages*' <s3.crt; done

guide() { block "$1" "${2:-1}" guides/upgrade | sed "s/etcdpy-[0-9.]*-1/$package/g"; }
settings="$login; set -a; . /etc/etcdpy.env"
pid='systemctl show -P MainPID etcdpy'
runs_from() { gives $1 "machine $1 runs from $2" $2 "dirname \$(readlink /proc/\$($pid)/exe)"; }
is_ok() { soon $1 "the check on machine $1" OK "$login; etcdctl cluster status --check --command-timeout 30s | sed 's/^OK.*/OK/'"; }
# backs_up KEY: a new key reaches the backup, which is intact
backs_up() {
  runs 1 "a write $1" "$login; etcdctl --command-timeout 60s put /$1 1"
  soon 1 "is in the backup" /$1 "$settings; /opt/$package/etcdpy backup log \$ETCD_BACKUP_URL / | grep -om1 /$1"
  soon 1 "which is intact" "result: intact" "$settings; etcdpy verify \$ETCD_BACKUP_URL | grep -o 'result: intact'"
}

home "step 1" "Setting up $package" "$(block '1. Install etcdpy' 1 $page | sed '/^make package/d')"
home "step 2" ok "$(block '2. Start the cluster' 1 $page |
  sed "s|/mnt/etcdpy-backup|s3://bucket/new|; 1s|\$|; printf '%s\\\\n' $aws >>prod/cluster.env; etcdpy init prod|")"
home "step 3" '"value":"up"' "$(block '3. Add a user for your application' 1 $page)"
runs_from 1 /opt/$package/python/bin
backs_up installed; is_ok 2
runs 1 "the package in use cannot be removed" "dpkg -r $package 2>&1 | grep 'cannot be removed'"
reboot 1; soon 1 "and starts after a reboot" active 'systemctl is-active etcdpy'
runs 1 "the host's CAs are trusted" "cat /etc/s3.crt >>/etc/ssl/certs/ca-certificates.crt
  ETCDCTL_API=2 etcdctl --endpoints https://10.0.1.1:9000 --no-sync --timeout 30s get /trusted || true"
check "so the request arrives" "$(grep -om1 /v2/keys/trusted s3.log)" /v2/keys/trusted
for i in 1 2 3; do
  gives $i "a retired machine has no files left" "" "{ systemctl stop etcdpy; etcdpy uninstall --delete-data; rm /opt/etcdpy; dpkg -r $package; } >&2
    find /opt -name 'etcdpy*'"
done

install_previous 1 '[s3]'
for i in 2 3; do on 1 'tar -C / -c opt/etcdpy' | on $i 'tar -C / -x'; done
home "forms a cluster" ok "rm -r prod; PYTHONPATH=$(previous) python -P -m etcdpy init prod $three --backup-url s3://bucket/old
  for ip in $three; do printf '%s\n' $aws >>prod/\$ip/etcdpy.env; done; $(install_all $three); $(block '2. Start the cluster' 1 $page | tail -1)"
home "with a user" '"value":"up"' "$(block '3. Add a user for your application' 1 $page); cp prod/ca.pem client-ca.pem"
start_client

home "nothing needs doing first" "needs no attention"$'\n'checked "$(guide 'Does anything need doing first?')"
home "the preparation" "Snapshot saved" "$(guide '1. Prepare'; guide '1. Prepare' 3 | sed 's|^~[^ ]*/||')"
before=$(on 1 "$pid")
home "the package is installed" "Setting up $package" "$(guide '2. Install the new release beside the old one')"
gives 1 "beside the running member" "$before" "test -f /opt/etcdpy/pyvenv.cfg && $pid"
home "the switch" Restarted: "$(upgrade_loop /opt/$package)"
for i in 1 2 3; do runs_from $i /opt/$package/python/bin; done
before=$(on 1 "$pid")
home "both steps can be repeated" "Nothing to do:" "$(guide '2. Install the new release beside the old one'; upgrade_loop /opt/$package)"
gives 1 "without a restart" "$before" "$pid"
backs_up upgraded; is_ok 3
home "the rollback" Restarted: "$(rollback_loop /opt/$package /opt/etcdpy-venv-1)"
for i in 1 2 3; do runs_from $i $python_home/bin; done
soon 1 "leaves all healthy" 3 "$login; etcdctl endpoint health --cluster 2>&1 | grep -c 'is healthy'"
backs_up returned
gives 2 "and keeps the data" 1 "$login; etcdctl --command-timeout 60s get /upgraded --print-value-only"
runs 1 "the unused package can be removed" "dpkg -r $package; test ! -e /opt/$package; etcdpy --version"

check_client
for i in 1 2 3; do on $i 'journalctl -u etcdpy -o short-precise' >>"$d/members.log"; done
check "no traceback or refused call in a log" "$(grep -cE 'Traceback|status=31' "$d/members.log")" 0
finish
