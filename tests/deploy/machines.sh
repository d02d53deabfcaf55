# shellcheck shell=bash
# Machines and checks for the scripts in this folder, which take a checkout as $1. It needs root on Debian, apt, pip, micromamba and cgroup2.
# Their Debian tree takes 2 GB, and is built once in DEPLOY_DIR. Delete that folder when etcdpy's dependencies or the image's Python change.
# A "machine" is a Debian 13 tree with its own systemd as PID 1, in its own user, PID, mount, network and cgroup namespaces.
# Its root is an unprivileged user of the host, and its network is a bridge with no way out.
set -u
[ -f "${1:-}/deploy/Dockerfile" ] || { sed -n '2,/^[^#]/{/^#/p}' "$0"; exit 2; }
src=$(cd "$1" && pwd) name=${name:-$(basename "$0" .sh)} held=0 all=0 uid0=1000000
P=${DEPLOY_DIR:-${TMPDIR:-/tmp}/etcdpy-deploy}; mkdir -p "$P"; chmod 755 "$P"
declare -A init
# The machines have the image's Python. It has a folder of its own, so that conda's libraries do not replace Debian's.
py=$(sed -n 's/^FROM python:\(.*\)-slim-trixie$/\1/p' "$src/deploy/Dockerfile") python_home=/usr/local/lib/conda

# once NAME COMMAND...: runs the command in $P, unless it has succeeded before
once() {
  local f=$P/$1 t=$SECONDS; shift
  [ -e "$f.done" ] && return
  (set -e; cd "$P"; "$@") >"$f.log" 2>&1
  [ $? = 0 ] || { tail -5 "$f.log"; echo "$name: 0 of 1 checks hold (no ${f##*/})"; exit 1; }
  touch "$f.done"; echo "  made ${f##*/} in $((SECONDS - t)) s"
}
_apt() {
  unshare -m -p -f --kill-child --mount-proc="$P/tree/proc" chroot "$P/tree" env -u TMPDIR DEBIAN_FRONTEND=noninteractive LC_ALL=C \
    sh -c 'apt-get install -y -qq --no-install-recommends "$@" && apt-get clean' sh "$@"
}
_tar() { tar -C tree --exclude './var/lib/apt/lists/*' --exclude './usr/share/doc/*' --exclude './usr/share/locale/*' -cf "$1" .; }
# A substitute for the image python:$py-slim-trixie. Debian's own Python is too old for etcdpy.
_slim() {
  rm -rf tree boot; mkdir boot; (cd boot; apt-get -o APT::Sandbox::User=root download debootstrap; dpkg-deb -x ./*.deb .)
  local mirror; mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | head -1)
  mkdir -p tree/etc/dpkg/dpkg.cfg.d; echo force-unsafe-io >tree/etc/dpkg/dpkg.cfg.d/fast
  DEBOOTSTRAP_DIR=$P/boot/usr/share/debootstrap unshare -m -p -f --kill-child env -u TMPDIR boot/usr/sbin/debootstrap --variant=minbase trixie tree "$mirror"
  printf '#!/bin/sh\nexit 101\n' >tree/usr/sbin/policy-rc.d; chmod +x tree/usr/sbin/policy-rc.d
  cp /etc/hosts /etc/resolv.conf tree/etc/; chroot tree env -u TMPDIR apt-get -qq -o Acquire::Languages=none update
  _apt ca-certificates netbase tzdata
  # _machine changes the owner of each file, so none may be a hard link into micromamba's cache.
  micromamba create -q -y --always-copy --override-channels -c conda-forge -p "$P/tree$python_home" --relocate-prefix $python_home \
    "python=$py.*=*_cp${py/./}"
  ln -s $python_home/bin/python{3,$py} tree/usr/local/bin/
  _tar slim.tar
}
# What pip needs in the machines, which have no network.
_wheels() {
  python3 - "$src/pyproject.toml" >wheels.txt <<'E'
import sys, tomllib
file = tomllib.load(open(sys.argv[1], "rb")); extras = file["project"]["optional-dependencies"]
print(*file["build-system"]["requires"], *file["project"]["dependencies"], *extras["s3"],
      "wheel", "mypy>=2.5,<3", "types-PyYAML", "types-protobuf", "auditwheel", "patchelf", sep="\n")
E
  python3 -m pip download -q --python-version $py --only-binary :all: -d wheels -r wheels.txt
}
# A substitute for the image python:$py-trixie.
_full() {
  _apt gcc make libc6-dev
  cp -r wheels tree/; printf '[global]\nno-index = true\nfind-links = /wheels\n' >tree/etc/pip.conf
  _tar full.tar
}
_machine() {
  _apt systemd dbus iproute2 nftables iptables curl openssl procps openssh-server openssh-client podman podman-docker \
    crun netavark aardvark-dns catatonit containerd containernetworking-plugins
  cd tree; rm -f usr/sbin/policy-rc.d etc/containers/registries.conf.d/* etc/systemd/system/*.wants/{podman,containerd,netavark,apt}*
  for x in systemd-modules-load.service sys-kernel-{debug,tracing}.mount; do ln -sf /dev/null etc/systemd/system/$x; done
  : >etc/machine-id; : >etc/containers/nodocker; : >etc/containers/registries.conf
  echo 'nameserver 127.0.0.1' >etc/resolv.conf; echo '127.0.0.1 localhost' >etc/hosts
  # No cgroup controller is handed to the machines, so containers cannot have limits.
  printf '%s\n' '[containers]' 'pids_limit = 0' 'keyring = false' 'default_ulimits = ["nofile=1024:16384", "nproc=16384:16384"]' \
    '[engine]' 'pull_policy = "never"' '[network]' 'firewall_driver = "nftables"' >etc/containers/containers.conf
  python3 - $uid0 <<'E'
import os, stat, sys
first = int(sys.argv[1])
for path in [".", *(os.path.join(top, one) for top, folders, files in os.walk(".") for one in folders + files)]:
    old = os.lstat(path)
    if old.st_uid < first:
        os.lchown(path, old.st_uid + first, old.st_gid + first)
        if not stat.S_ISLNK(old.st_mode):
            os.chmod(path, old.st_mode)
E
}
prepare() { once slim _slim; once wheels _wheels; once full _full; once machine _machine; }

# Runs the script again, in namespaces and a cgroup of its own. KEEP=FOLDER keeps the logs there.
enter() {
  if [ -z "${DEPLOY_RUN:-}" ]; then
    prepare
    DEPLOY_CGROUP=$(findmnt -n -t cgroup2 -o TARGET | head -1)$(sed -n 's/^0:://p' /proc/self/cgroup)/etcdpy-deploy-$$
    DEPLOY_RUN=$(mktemp -d -p "$P"); chmod 755 "$DEPLOY_RUN"; export DEPLOY_RUN DEPLOY_CGROUP
    mkdir "$DEPLOY_CGROUP" || { echo "$name: 0 of 1 checks hold (no cgroup)"; exit 1; }
    trap leave EXIT
    timeout --foreground -s KILL "${LIMIT:-2400}" unshare -n -p -f --mount-proc --kill-child bash "$0" "$src"; exit
  fi
  d=$DEPLOY_RUN; cd "$d"; SECONDS=0
  ip link set lo up; ip link add br0 type bridge; ip link set br0 up
}
leave() {
  [ -z "${KEEP:-}" ] || { mkdir -p "$KEEP"; cp "$DEPLOY_RUN"/*.log "$KEEP"/; }
  for _ in $(seq 20); do find "$DEPLOY_CGROUP" -depth -type d -exec rmdir {} + 2>/dev/null && break; sleep .5; done
  rm -rf --one-file-system "$DEPLOY_RUN"
}
_init() {
  set -e; hostname "$2"; mount --rbind "$1/root" "$1/root"; cd "$1/root"
  mount -t proc proc proc; mount -t sysfs -o ro sysfs sys; mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs -o mode=755 dev dev; mkdir dev/pts dev/shm
  for x in null zero full random urandom tty; do touch dev/$x; mount --bind /dev/$x dev/$x; done
  mount -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts dev/pts; ln -s pts/ptmx dev/ptmx
  for x in containers containerd kubelet; do mkdir -p var/lib/$x; mount --bind "$1/$x" var/lib/$x; done   # overlays do not nest
  pivot_root . mnt; umount -l /mnt; mount --make-rshared /
  exec env -i container=other /usr/lib/systemd/systemd
}
# boot N: starts the machine mN at 192.0.2.N, with the disk that it had before
boot() {
  local m=$d/m$1 group=$DEPLOY_CGROUP/m$1-$RANDOM p
  if [ ! -d "$m" ]; then
    mkdir -p "$m"/{upper,work,root,containers,containerd,kubelet}; chown -R $uid0:$uid0 "$m"
    mount -t overlay -o "lowerdir=$P/tree,upperdir=$m/upper,workdir=$m/work" overlay "$m/root"
    echo m$1 >"$m/root/etc/hostname"; echo "192.0.2.$1 m$1" >>"$m/root/etc/hosts"
  fi
  mkdir "$group"; chown -R $uid0:$uid0 "$group"
  (echo 0 >"$group/cgroup.procs"; exec unshare -U -n --keep-caps bash -c 'until grep -q . /proc/self/uid_map; do sleep .1; done
    exec setpriv --reuid 0 --regid 0 --clear-groups --inh-caps -all --ambient-caps -all unshare -m -p -f -u -i -C --kill-child bash -c "$@"' \
    sh "$(declare -f _init); _init \"\$@\"" sh "$m" m$1) >>"$d/boot.log" 2>&1 </dev/null & p=$!; disown
  until [ "$(readlink /proc/$p/ns/net)" != "$(readlink /proc/self/ns/net)" ]; do sleep .1; done
  ip link del v$1 2>/dev/null; ip link add v$1 type veth peer name eth0 netns $p; ip link set v$1 master br0 up
  nsenter -t $p -n sh -c "ip link set lo up; ip address add 192.0.2.$1/24 dev eth0; ip link set eth0 up"
  echo "0 $uid0 65536" >/proc/$p/gid_map; echo "0 $uid0 65536" >/proc/$p/uid_map
  for _ in $(seq 300); do
    init[$1]="$(pgrep -P $p -x systemd) $group"
    [ -d "$group/init.scope" ] && on $1 'systemctl -q is-active basic.target dbus.socket' 2>/dev/null && return; sleep .3
  done
  tail -3 "$d/boot.log"; echo "$name: $held of $((all + 1)) checks hold (no machine)"; exit 1
}
power_off() { local p=${init[$1]% *}; kill -9 $p; while [ -e /proc/$p ]; do sleep .2; done; }
# on N SCRIPT: runs it as root of that machine, in the checkout if there is one
on() {
  (echo 0 >"${init[$1]#* }/init.scope/cgroup.procs"
   exec timeout -s KILL "${TIME:-120}" nsenter -t "${init[$1]% *}" -U -m -p -n -u -i -C env -i HOME=/root LANG=C.UTF-8 SYSTEMD_PAGER= ${VARIABLES:-} \
     PATH=/usr/local/bin:/usr/sbin:/usr/bin:/opt/etcdpy/bin:/opt/kubernetes bash -c "cd /root/src 2>/dev/null || cd; $2")
}
send_checkout() { (cd "$src"; git ls-files -z | tar --null -T - -c) | on $1 'mkdir -p /root/src; tar -C /root/src -x'; }
# block HEADING [N] [PAGE]: the Nth sh block of that section of the manual, so that it runs as it is written. A missing block fails.
block() {
  awk -v h="$1" -v n="${2:-1}" '
    /^ *```/ {fenced = !fenced; wanted = fenced && on && $1 == "```sh" && ++k == n; margin = index($0, "`"); next}
    !fenced && /^#+ / {on = substr($0, length($1) + 2) == h}
    wanted {print substr($0, margin)}
    END {if (k < n) print "echo the manual lacks block " n " of " h "; false"}' "$src/docs/${3:-guides/kubernetes}.md"
}
# Names the cached builds of this checkout.
digest=$(cd "$src"; git ls-files -z etcdpy etcdpy_pytest setup.py pyproject.toml Makefile deploy/Dockerfile .dockerignore | xargs -0 cat | sha1sum | cut -c1-8)

# check WHAT GOT WANTED
check() { all=$((all + 1)); if [ "$2" = "$3" ]; then held=$((held + 1)); else echo "  $1: wanted '$3', got '$(echo "$2" | tail -c 400)'"; fi; echo "$SECONDS s: $1: $2" >>"$d/checks.log"; }
# gives N WHAT WANTED SCRIPT; soon N WHAT WANTED SCRIPT: the script prints that on the machine at once, or within $WAIT seconds
gives() { check "$2" "$(on $1 "$4" 2>>"$d/errors.log" </dev/null)" "$3"; }
soon() { local got end=$((SECONDS + ${WAIT:-120})); while got=$(on $1 "$4" 2>>"$d/soon.log" </dev/null); [ "$got" != "$3" ] && [ $SECONDS -lt $end ]; do sleep 2; done; check "$2" "$got" "$3"; }
# runs N WHAT SCRIPT: every command of the script succeeds
runs() { local out; out=$(on $1 "set -e; $3" 2>&1 </dev/null) && check "$2" done done || check "$2" "$out" done; echo "== $2: $out" >>"$d/output.log"; }
finish() { echo "$name: $held of $all checks hold, in $SECONDS s"; [ $held = $all ]; exit; }
