// Calls with etcd's own Go client, clientv3, and its recipes. It connects to all members.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/mvcc/mvccpb"
)

const (
	deadline  = 10 * time.Second
	patience  = 30 * time.Second
	lossCount = 30
)

var (
	base  int64 // revisions are told from here
	input = bufio.NewReader(os.Stdin)
	ctx   = context.Background()
)

func say(value interface{}) {
	line, err := json.Marshal(value)
	must(err)
	fmt.Println(string(line))
}

func tell(call string, brought ...interface{}) { say([]interface{}{call, brought}) }

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func order(what string) {
	say(map[string]string{"order": what})
	_, err := input.ReadString('\n')
	must(err)
}

func keepTrying(call func(context.Context) error) {
	for end := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		limited, cancel := context.WithTimeout(ctx, deadline/2)
		err := call(limited)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			panic(err)
		}
	}
}

func shown(kv *mvccpb.KeyValue) []interface{} {
	if kv == nil {
		return nil
	}
	created := kv.CreateRevision
	if created != 0 {
		created -= base
	}
	return []interface{}{string(kv.Key), string(kv.Value), kv.Version, created, kv.ModRevision - base, kv.Lease != 0}
}

func all(kvs []*mvccpb.KeyValue) (list []interface{}) {
	for _, kv := range kvs {
		list = append(list, shown(kv))
	}
	return
}

// Reports the result or the error of a KV operation.
func do(client *clientv3.Client, name string, op clientv3.Op) {
	answer, err := client.Do(ctx, op)
	if err != nil {
		tell(name, fmt.Sprintf("%T", err), err.Error())
	} else if get := answer.Get(); get != nil {
		tell(name, get.Header.Revision-base, all(get.Kvs), get.More, get.Count)
	} else if put := answer.Put(); put != nil {
		tell(name, put.Header.Revision-base, shown(put.PrevKv))
	} else if del := answer.Del(); del != nil {
		tell(name, del.Header.Revision-base, del.Deleted, all(del.PrevKvs))
	} else if txn := answer.Txn(); txn != nil {
		parts := []string{}
		for _, part := range txn.Responses {
			parts = append(parts, fmt.Sprintf("%T", part.Response))
		}
		tell(name, txn.Header.Revision-base, txn.Succeeded, parts)
	}
}

func keys(client *clientv3.Client) {
	for _, pair := range [][2]string{{"a", "1"}, {"b", "3"}, {"c", "2"}, {"d/x", "ü"}, {"d/y", ""}} {
		do(client, "put "+pair[0], clientv3.OpPut(pair[0], pair[1]))
	}
	do(client, "put prev", clientv3.OpPut("a", "11", clientv3.WithPrevKV()))
	do(client, "put ignoring", clientv3.OpPut("a", "", clientv3.WithIgnoreValue()))
	do(client, "put ignoring nothing", clientv3.OpPut("no", "", clientv3.WithIgnoreValue()))
	do(client, "put nothing", clientv3.OpPut("", "x"))
	do(client, "put large", clientv3.OpPut("large", strings.Repeat("x", 1600000)))
	do(client, "get", clientv3.OpGet("a"))
	do(client, "get absent", clientv3.OpGet("no"))
	do(client, "get serializable", clientv3.OpGet("a", clientv3.WithSerializable()))
	do(client, "get old", clientv3.OpGet("a", clientv3.WithRev(base+1)))
	do(client, "get the future", clientv3.OpGet("a", clientv3.WithRev(base+1000)))
	do(client, "prefix", clientv3.OpGet("d/", clientv3.WithPrefix()))
	do(client, "range", clientv3.OpGet("a", clientv3.WithRange("c"), clientv3.WithKeysOnly()))
	do(client, "from key", clientv3.OpGet("c", clientv3.WithFromKey(), clientv3.WithLimit(2)))
	do(client, "count", clientv3.OpGet("", clientv3.WithPrefix(), clientv3.WithCountOnly()))
	do(client, "last changed", clientv3.OpGet("", clientv3.WithLastRev()...))
	do(client, "first key", clientv3.OpGet("", clientv3.WithFirstKey()...))
	do(client, "changed since", clientv3.OpGet("", clientv3.WithPrefix(), clientv3.WithMinModRev(base+3)))
	do(client, "delete", clientv3.OpDelete("b", clientv3.WithPrevKV()))
	do(client, "delete absent", clientv3.OpDelete("b"))
	do(client, "delete prefix", clientv3.OpDelete("d/", clientv3.WithPrefix(), clientv3.WithPrevKV()))
}

func transactions(client *clientv3.Client) {
	compare := []clientv3.Cmp{
		clientv3.Compare(clientv3.Value("a"), "=", "11"),
		clientv3.Compare(clientv3.Version("a"), ">", 2),
		clientv3.Compare(clientv3.CreateRevision("no"), "=", 0),
		clientv3.Compare(clientv3.LeaseValue("a"), "=", 0),
		clientv3.Compare(clientv3.ModRevision("a").WithPrefix(), "!=", 0),
	}
	inner := clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("t2", "1")}, nil)
	then := []clientv3.Op{clientv3.OpPut("t", "1"), clientv3.OpGet("a"), clientv3.OpDelete("a"), inner}
	do(client, "txn", clientv3.OpTxn(compare, then, nil))
	do(client, "txn else", clientv3.OpTxn(compare, then, []clientv3.Op{clientv3.OpGet("t")}))
	twice := []clientv3.Op{clientv3.OpPut("t", "1"), clientv3.OpPut("t", "2")}
	do(client, "txn twice", clientv3.OpTxn(nil, twice, nil))
	many := make([]clientv3.Op, 129)
	for at := range many {
		many[at] = clientv3.OpGet("t")
	}
	do(client, "txn of many", clientv3.OpTxn(nil, many, nil))
}

func leases(client *clientv3.Client) {
	lease, err := client.Grant(ctx, 60)
	must(err)
	do(client, "put leased", clientv3.OpPut("leased", "1", clientv3.WithLease(lease.ID)))
	left, err := client.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys())
	must(err)
	once, err := client.KeepAliveOnce(ctx, lease.ID)
	must(err)
	tell("lease", lease.TTL, left.GrantedTTL, left.TTL > 50, len(left.Keys), once.TTL)
	keepTrying(func(limited context.Context) error { // a follower may not have heard of it yet
		list, err := client.Leases(limited)
		if err == nil && len(list.Leases) == 0 {
			err = errors.New("no leases")
		}
		return err
	})
	_, err = client.Revoke(ctx, lease.ID)
	must(err)
	_, err = client.Revoke(ctx, lease.ID)
	tell("revoke again", err.Error())
	_, err = client.KeepAliveOnce(ctx, lease.ID)
	tell("keep revoked", err.Error())
	left, err = client.TimeToLive(ctx, lease.ID)
	must(err)
	tell("time of revoked", left.TTL)
	do(client, "get leased", clientv3.OpGet("leased"))
	do(client, "put unknown lease", clientv3.OpPut("leased", "1", clientv3.WithLease(12345)))

	short, err := client.Grant(ctx, 2)
	must(err)
	changes := client.Watch(ctx, "short", clientv3.WithPrevKV())
	do(client, "put short", clientv3.OpPut("short", "1", clientv3.WithLease(short.ID)))
	tell("expired", events(changes, 2))
}

// Returns the requested number of events, or fewer if the watch ends.
func events(changes clientv3.WatchChan, count int) (list []interface{}) {
	late := time.After(deadline)
	for len(list) < count {
		select {
		case answer, isOpen := <-changes:
			if answer.Err() != nil {
				return append(list, answer.Err().Error(), answer.CompactRevision-base)
			}
			if !isOpen {
				return
			}
			for _, event := range answer.Events {
				list = append(list, []interface{}{event.Type.String(), shown(event.Kv), shown(event.PrevKv)})
			}
		case <-late:
			return append(list, "nothing more")
		}
	}
	return
}

func watches(client *clientv3.Client) {
	begin, err := client.Put(ctx, "w/a", "1")
	must(err)
	first := begin.Header.Revision
	limited, cancel := context.WithCancel(ctx)
	created := client.Watch(limited, "w/", clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(first+1), clientv3.WithCreatedNotify())
	tell("created", (<-created).Created)
	for _, value := range []string{"2", "3"} {
		_, err = client.Put(ctx, "w/a", value)
		must(err)
	}
	_, err = client.Delete(ctx, "w/", clientv3.WithPrefix())
	must(err)
	tell("watch", events(created, 3))
	cancel()
	tell("cancelled", events(created, 1))
	since := clientv3.WithRev(first)
	tell("the past", events(client.Watch(ctx, "w/a", since), 4))
	tell("removals", events(client.Watch(ctx, "", clientv3.WithPrefix(), since, clientv3.WithFilterPut()), 1))
	_, err = client.Compact(ctx, first+2, clientv3.WithCompactPhysical())
	must(err)
	_, err = client.Compact(ctx, first+2)
	tell("compact again", err.Error())
	tell("compacted", events(client.Watch(ctx, "w/a", since), 1))
	do(client, "get compacted", clientv3.OpGet("w/a", clientv3.WithRev(first)))
}

func recipes(client *clientv3.Client) {
	one, err := concurrency.NewSession(client, concurrency.WithTTL(20))
	must(err)
	two, err := concurrency.NewSession(client, concurrency.WithTTL(20))
	must(err)
	mutex, next := concurrency.NewMutex(one, "door"), concurrency.NewMutex(two, "door")
	must(mutex.Lock(ctx))
	limited, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	tell("held", next.Lock(limited).Error())
	cancel()
	locked := make(chan error)
	go func() { locked <- next.Lock(ctx) }()
	must(mutex.Unlock(ctx))
	must(<-locked)
	do(client, "is owner", clientv3.OpTxn([]clientv3.Cmp{next.IsOwner()}, nil, nil))
	must(next.Unlock(ctx))

	leading, following := concurrency.NewElection(one, "head"), concurrency.NewElection(two, "head")
	must(leading.Campaign(ctx, "one"))
	go func() { locked <- following.Campaign(ctx, "two") }()
	must(leading.Proclaim(ctx, "one again"))
	leader, err := leading.Leader(ctx)
	must(err)
	tell("leader", string(leader.Kvs[0].Value))
	must(leading.Resign(ctx))
	must(<-locked)
	observed := <-leading.Observe(ctx)
	tell("next leader", string(observed.Kvs[0].Value))
	must(one.Close())
	must(two.Close())
	_, err = following.Leader(ctx)
	tell("none leads", err.Error())
	tell("counted", count(client))
}

// Ten clients increment one key, with transactions that are retried after a conflict.
func count(client *clientv3.Client) string {
	var writers sync.WaitGroup
	for writer := 0; writer < 10; writer++ {
		writers.Add(1)
		go func() {
			defer writers.Done()
			for round := 0; round < 10; round++ {
				_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
					value := 0
					fmt.Sscan(stm.Get("count"), &value)
					stm.Put("count", fmt.Sprint(value+1))
					return nil
				})
				must(err)
			}
		}()
	}
	writers.Wait()
	found, err := client.Get(ctx, "count")
	must(err)
	return string(found.Kvs[0].Value)
}

func cluster(client *clientv3.Client) {
	members, err := client.MemberList(ctx)
	must(err)
	for _, url := range client.Endpoints() {
		status, err := client.Status(ctx, url)
		must(err)
		tell("status", status.Leader != 0, status.RaftIndex > 0, status.IsLearner, status.Errors)
	}
	hash, err := client.HashKV(ctx, client.Endpoints()[0], 0)
	must(err)
	alarms, err := client.AlarmList(ctx)
	must(err)
	tell("members", len(members.Members), len(alarms.Alarms), hash.Hash != 0)
	must(client.Sync(ctx))
	tell("synced", len(client.Endpoints()))
}

// Kills and restarts the leader, while writes, watches, leases and locks continue.
func loss(client *clientv3.Client) {
	changes := client.Watch(ctx, "loss/", clientv3.WithPrefix())
	session, err := concurrency.NewSession(client, concurrency.WithTTL(20))
	must(err)
	mutex := concurrency.NewMutex(session, "held")
	must(mutex.Lock(ctx))
	for at := 0; at < lossCount; at++ {
		if at == lossCount/3 {
			order("kill")
		}
		if at == 2*lossCount/3 {
			order("start")
		}
		keepTrying(func(limited context.Context) error {
			_, err := client.Put(limited, fmt.Sprintf("loss/%02d", at), "x")
			return err
		})
	}
	heard, last := []string{}, int64(0)
	for len(heard) < lossCount {
		answer := <-changes
		must(answer.Err())
		for _, event := range answer.Events {
			if event.Kv.ModRevision <= last {
				panic("told twice, or out of order")
			}
			last = event.Kv.ModRevision
			if event.Kv.Version == 1 {
				heard = append(heard, string(event.Kv.Key))
			}
		}
	}
	tell("heard", heard)
	select {
	case <-session.Done():
		tell("the session has ended")
	default:
		answer, err := client.Txn(ctx).If(mutex.IsOwner()).Commit()
		must(err)
		tell("still owner", answer.Succeeded)
	}
	must(mutex.Unlock(ctx))
	must(session.Close())
}

func main() {
	config := clientv3.Config{Endpoints: os.Args[1:], DialTimeout: deadline}
	client, err := clientv3.New(config)
	must(err)
	for round := 0; round < 2; round++ {
		keepTrying(func(limited context.Context) error {
			_, err := client.Delete(limited, "", clientv3.WithPrefix())
			return err
		})
		begin, err := client.Put(ctx, "begin", "x")
		must(err)
		base = begin.Header.Revision
		for _, part := range []func(*clientv3.Client){keys, transactions, leases, watches, cluster, recipes} {
			part(client)
		}
		if round == 0 {
			base = 0
			loss(client)
		}
	}
	must(client.Close())
	tell("end")
}
