# Sourced by chart.sh. The steps up to `one_member` share one cluster and one list of acknowledged writes; `from_030` creates it.
every='from_030 password immutable guard applied from_main password immutable cure one_member parents'
page=guides/kubernetes
on 1 'cat >/root/writer.py' <<'E'
import base64, json, sys, time, urllib.request
host, log = sys.argv[1:]; token = ""
def call(path, body, **headers):  # a connection for each, so that the Service may choose any pod
    request = urllib.request.Request(f"http://{host}:2379/v3/{path}", json.dumps(body).encode(), headers)
    return json.load(urllib.request.urlopen(request, timeout=3))
while time.sleep(0.3) is None:
    key = f"w/{time.time_ns()}"
    try:
        call("kv/put", {"key": base64.b64encode(key.encode()).decode()}, Authorization=token)
        with open(log, "a") as file: print(key, file=file)
    except Exception:
        try: token = call("auth/authenticate", {"name": "root", "password": open("/root/password").read()})["token"]
        except Exception: token = ""
E
on 1 'cat >/root/tools.sh' <<'E'
chart=deploy/helm/etcdpy members='-l app.kubernetes.io/name=etcdpy'
ctl() { local pod=$1; shift; kubectl exec etcdpy-$pod -- env ETCDCTL_PASSWORD="$(cat /root/password)" etcdctl --command-timeout 20s "$@"; }
secret() { kubectl get secret etcdpy-root -o 'go-template={{index .data "etcd-root-password" | base64decode}}'; }
secrets() { kubectl get secret etcdpy-join etcdpy-root -o jsonpath='{..uid}{..data}' | sha1sum; }
pods() { kubectl get pod $members -o jsonpath='{.items[*].metadata.uid} {..restartCount}'; }
ready() { kubectl get statefulset etcdpy -o 'go-template={{or .status.readyReplicas 0}}'; }
up() { $H upgrade etcdpy $chart --reuse-values "$@"; }
write() { systemd-run -q --collect -u writer python3 /root/writer.py $(kubectl get service ${1:-etcdpy-client} -o jsonpath={.spec.clusterIP}) ${2:-/root/acknowledged}; }
pause() { systemctl stop writer 2>/dev/null || :; }
# A volume that does not attach.
hide() { v=/srv/$(kubectl get pvc data-etcdpy-0 -o jsonpath={.spec.volumeName}); mv $v $v.away; }
show() { for v in /srv/*.away; do mv $v ${v%.away}; done; }
# audit LOG COMMAND...: whether the writer advances, and how many of its keys the command does not list
audit() { local log=$1 n; shift; n=$(cat $log | wc -l); for _ in $(seq 60); do [ $(cat $log | wc -l) -gt $n ] && break; sleep .5; done
  sort $log >/root/wanted; [ $(wc -l </root/wanted) -gt $n ] || echo -n "stalled "; "$@" get w/ --prefix --keys-only | sort | comm -23 /root/wanted - | wc -l; }
E
on 1 'cat >/root/src/values.yaml' <<'E'
image: {repository: localhost/etcdpy, tag: one}
resources: {requests: {cpu: 100m}}
backup: {existingClaim: backups}
E
: ${H:=helm}; TIME=400
t() { echo "H=$H; . /root/tools.sh; $1"; }
does() { runs 1 "$1" "$(t "$2")"; }; is() { gives 1 "$1" "$2" "$(t "$3")"; }; becomes() { WAIT=180 soon 1 "$1" "$2" "$(t "$3")"; }
whole() {
  becomes "$2: voters and ready pods" "$1 $1" "echo \$(ctl 0 member list | grep -c 'started.*false\$') \$(ready)"
  is "$2: writes that each member lacks" "$(echo $(yes 0 | head -$1))" "echo \$(for i in \$(seq 0 $(($1 - 1))); do audit /root/acknowledged ctl \$i; done)"
  echo "  $2: $(on 1 'wc -l </root/acknowledged') writes acknowledged"
}
bad="--set-json 'extraEnvVars=[{\"name\":\"ETCD_HEARTBEAT_INTERVAL\",\"value\":\"x\"}]'"
from() {
  does "$H installs $1" "\$H install etcdpy /root/$1 --wait -f values.yaml; secret >/root/password; write"
  local before=$(on 1 "$(t secrets)")
  does "$H upgrades from $1" 'up --wait'
  is "the Secrets are the same" "$before" secrets
  is "the manifest has no Secret" 0 "\$H get manifest etcdpy | grep -c '^kind: Secret'"; whole 3 "from $1"
}
from_030() {
  on 1 'kubectl create -f -' >/dev/null <<<$'---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: backups}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}'
  H=helm; from 99b96a00
}
from_main() { H=helm3; from dae893ee; }
password() {
  does "$H: a new password, an upgrade and a rollback" 'new=p$RANDOM; echo $new | kubectl exec -i etcdpy-0 -- env ETCDCTL_PASSWORD=$(secret) etcdctl user passwd root --interactive=false
    printf $new >/root/password; kubectl patch secret etcdpy-root -p "{\"stringData\": {\"etcd-root-password\": \"$new\"}}"
    up --wait --set jobs.labels.team=$new; $H rollback etcdpy --wait'
  is "$H: the working password stays" same '[ "$(secret)" = "$(cat /root/password)" ] && echo same'; whole 3 "rolled back"
}
immutable() {
  local before=$(on 1 "$(t 'pods; $H history etcdpy')")
  for x in size=20Gi storageClass=other; do is "one member and $x" 1 "up --set replicaCount=1,persistence.$x 2>&1 | grep -c 'cannot be changed'"; done
  is "nothing has changed" "$before" 'pods; $H history etcdpy'
  is "one member and a label that Kubernetes rejects" 1 "up --set replicaCount=1,podLabels.a=b/c 2>&1 | grep -c '^Error.*pre-upgrade'"
  is "no pod has changed" "$(head -1 <<<"$before" | sed 's/REVISION.*//')" pods; does "the rollback" '$H rollback etcdpy --wait'
  does "the same size in another unit" 'up --dry-run=server --set persistence.size=10240Mi >/dev/null'; whole 3 immutable
}
guard() {
  does "pod 0 goes down" 'hide; kubectl delete pod etcdpy-0'; becomes "a quorum is ready" 2 ready
  local before=$(on 1 "$(t pods)")
  is "a rejected value is refused" 1 "up $bad 2>&1 | grep -c 'only 2 of 3 members are ready'"
  does "an upgrade that changes no pod" 'up --set jobs.labels.team=b'
  is "no pod was stopped" "$before" pods; is "the cluster serves" 0 'audit /root/acknowledged ctl 1'
  does "the value forces it" "up $bad --timeout 40s --set \$(up $bad 2>&1 | grep -o 'forceRevision=[0-9]*') || :"
  becomes "the quorum is lost" 0 ready
  does "a rollback without a quorum" '$H rollback etcdpy'; becomes "the quorum is back" 2 ready
  does "the volume attaches" 'show; kubectl delete pod etcdpy-0'; whole 3 forced
  does "a rejected value while all are ready" "up $bad"; becomes "the rollout is stuck" 2 ready
  does "its cure is accepted" "up --wait --set-json 'extraEnvVars=[]'"; whole 3 cured
}
applied() {
  local size="sed -i '/^replicaCount/d' values.yaml; echo replicaCount:" all_at_once='helm template etcdpy $chart -f values.yaml | kubectl apply -f -'
  does "helm template takes the volumes over" "pause; \$H uninstall etcdpy --wait; kubectl wait pod \$members --for=delete --timeout=2m; cp values.yaml /root/plain.yaml
    printf '%s\n' 'joinToken: {existingSecret: etcdpy-join}' 'auth: {rbac: {existingSecret: etcdpy-root}}' >>values.yaml; $all_at_once; write
    kubectl wait job --all --for=condition=Complete --timeout=3m"; whole 3 applied
  does "from 3 to 1 at once" "$size 1 >>values.yaml; kubectl delete job --all; $all_at_once; kubectl wait job/etcdpy-resize --for=condition=Failed --timeout=2m"
  is "the job names the cure" 1 "kubectl logs job/etcdpy-resize | grep -c 'Set replicaCount back to 3'"
  does "growing back" "$size 3 >>values.yaml; $(block 'With helm template' 1 $page)"; whole 3 "grown back"
  does "the manual's way to 1" "$size 1 >>values.yaml; $(block 'With helm template' 1 $page)"; whole 1 shrunk
  becomes "one claim is left" 1 'kubectl get pvc $members -o name | wc -l'
  does "and to 3" "$size 3 >>values.yaml; $(block 'With helm template' 1 $page)"; whole 3 grown
  does "the objects are deleted" 'pause; helm template etcdpy $chart -f values.yaml | kubectl delete -f -; kubectl wait pod $members --for=delete --timeout=2m; cp /root/plain.yaml values.yaml'
}
cure() {
  # The backup is two seconds behind, so the writer rests while the volumes are lost.
  does "all volumes are lost" 'pause; sleep 8; kubectl delete pvc $members --wait=false; kubectl delete pod $members; write'
  becomes "all pods wait" 3 "for i in 0 1 2; do kubectl logs etcdpy-\$i | grep -m1 -- --if-empty; done | wc -l"
  local notes="\$H get notes etcdpy | grep -A1 ' revision='"
  does "the cure, and the manual's command while Helm waits" "old=\$(kubectl get pod etcdpy-2 -o jsonpath={.metadata.uid})
    up --wait --set-json 'extraEnvVars=[{\"name\":\"ETCD_IF_EMPTY\",\"value\":\"restore\"}]' & helm=\$!
    until [ \"\$(kubectl get pod etcdpy-2 -o jsonpath={..env} | grep -c IF_EMPTY)\" = 1 ]; do sleep 1; done; sleep 5
    [ \$(kubectl get pod \$members -o yaml | grep -c IF_EMPTY) = 1 ]
    $(block 'Upgrade without a quorum' 1 $page)
    wait \$helm"
  is "the notes have the command, which now finds no pod" "No resources found" "$notes | bash"; whole 3 restored
}
one_member() {
  does "one member" 'up --wait --set replicaCount=1'; whole 1 "one member"
  is "the copy for validation is gone" 1 'kubectl get statefulset -o name | wc -l'
  does "a claim is left from a larger cluster" 'kubectl wait pvc/data-etcdpy-2 --for=delete --timeout=1m; mkdir -p /srv/left/data; touch /srv/left/data/old; chown -R 65532 /srv/left; kubectl create -f - <<X
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: left}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], storageClassName: left, local: {path: /srv/left},
 nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data-etcdpy-2, labels: {app.kubernetes.io/name: etcdpy}}, spec: {accessModes: [ReadWriteOnce], storageClassName: left, resources: {requests: {storage: 1Gi}}}}
X'
  # The writer rests from the snapshot until the members have stopped.
  does "the manual's restore, with a volume that is 15 s late" "pause; ctl 0 snapshot save /tmp/s.db; kubectl exec etcdpy-0 -- cat /tmp/s.db >backup.db; ctl 0 put later 1
    kubectl() { case \"\$1 \$2\" in patch*) write;; 'rollout undo') hide; (sleep 15; show) & ;; esac; command kubectl \"\$@\"; }
    $(block 'Restore in containers' 1 $page; block 'Restore in containers' 3 $page)
    wait"
  whole 1 "restored at size 1"
  is "one pod, the snapshot's state, and every volume cleared" "1 0 0" 'echo $(kubectl get pod $members -o name | wc -l) $(ctl 0 get later | wc -l) $(ls /srv/left | grep -cx data)'
  does "growth after that" 'up --wait --set replicaCount=3'; whole 3 "grown after the restore"
  does "the release is removed" 'pause; $H uninstall etcdpy --wait'
}
# The parents' own images are not here, so each is installed with its real values and without its templates.
parents() {
  for x in APISIX Milvus Mayastor; do
    local p=${x,,} more=
    [ $x != Mayastor ] || more=,etcd.podAntiAffinityPreset=soft,etcd.persistence.storageClass=local   # one node, and no OpenEBS
    on 1 "rm -rf /root/$p; mkdir -p /root/$p/charts; cat >/root/$p/values.yaml; cp -r deploy/helm/etcdpy /root/$p/charts/
      echo '{apiVersion: v2, name: $p, version: 1.0.0, dependencies: [{name: etcdpy, alias: etcd, version: 0.3.0, condition: etcd.enabled}]}' >/root/$p/Chart.yaml" <"${PARENTS:-/nonexistent}/$p/values.yaml"
    sed -n "/^etcd:  # for $x/,/^\`\`\`/p" "$src/docs/$page.md" | sed '$d; s/registry.example.com/localhost/; s/VERSION/one/' | on 1 "cat >/root/$p.yaml"
    does "$x installs" "helm install $p /root/$p --wait -f /root/$p.yaml --set etcd.resources.requests.cpu=100m$more; write $p-etcd-client /root/$p.log; sleep 3; kubectl delete pod $p-etcd-0"
    becomes "$x: ready pods" 3 "kubectl get statefulset $p-etcd -o jsonpath={.status.readyReplicas}"
    is "$x: writes that are lacking" 0 "audit /root/$p.log kubectl exec $p-etcd-0 -- etcdctl --endpoints $p-etcd:2379"
    does "$x is removed" "pause; helm uninstall $p"
  done
}
