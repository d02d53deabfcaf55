// Large writes beside small calls, with etcd's own client: `narrow_links LEADER FOLLOWER`.
// It prints the errors and the median duration of each kind of call, in seconds, as JSON.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"sort"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
)

var (
	lock      sync.Mutex
	durations = map[string][]float64{}
	errors    = []string{}
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func connect(address string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}})
	must(err)
	return client
}

func measure(kind string, call func() error) {
	start := time.Now()
	err := call()
	lock.Lock()
	defer lock.Unlock()
	durations[kind] = append(durations[kind], time.Since(start).Seconds())
	if err != nil {
		errors = append(errors, kind+": "+err.Error())
	}
}

func main() {
	ctx, stop := context.WithTimeout(context.Background(), 60*time.Second)
	defer stop()
	leader, follower := connect(os.Args[1]), connect(os.Args[2])
	lease, err := leader.Grant(ctx, 60)
	must(err)
	value := strings.Repeat("v", 500000)
	var writers sync.WaitGroup
	for number := 0; number < 8; number++ {
		writers.Add(1)
		go func(client *clientv3.Client, key string) {
			defer writers.Done()
			for round := 0; round < 3; round++ {
				measure("write", func() error { _, err := client.Put(ctx, key, value); return err })
			}
		}(connect(os.Args[1]), fmt.Sprint("large", number))
	}
	done := make(chan struct{})
	go func() { writers.Wait(); close(done) }()
	for isWriting := true; isWriting; {
		select {
		case <-done:
			isWriting = false
		case <-time.After(200 * time.Millisecond):
			measure("read", func() error { _, err := leader.Get(ctx, "small"); return err })
			measure("renewal", func() error { _, err := follower.KeepAliveOnce(ctx, lease.ID); return err })
		}
	}
	result := map[string]interface{}{"errors": errors}
	for kind, all := range durations {
		sort.Float64s(all)
		result[kind] = all[len(all)/2]
	}
	must(json.NewEncoder(os.Stdout).Encode(result))
}
