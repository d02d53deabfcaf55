// Repeats one operation on several connections:
//
//	clientv3 URL Range|Put|Txn|KeepAlive|Watch KEY VALUE CLIENTS SECONDS
//
// Prints the number of failures, the duration and the latency of each operation, in microseconds.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	watchers = 1000
	timeout  = 30 * time.Second
)

var (
	method, key, value = os.Args[2], os.Args[3], os.Args[4]
	failed             atomic.Int64
)

func main() {
	config := clientv3.Config{Endpoints: []string{os.Args[1]}}
	clients := make([]*clientv3.Client, must(strconv.Atoi(os.Args[5])))
	for i := range clients {
		clients[i] = must(clientv3.New(config))
	}
	measure := repeat
	if method == "Watch" {
		measure = watch
	}
	took, times := measure(clients, must(time.ParseDuration(os.Args[6]+"s")))

	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	fmt.Fprintln(out, failed.Load(), took.Microseconds())
	for _, ofOne := range times {
		for _, latency := range ofOne {
			fmt.Fprintln(out, latency.Microseconds())
		}
	}
}

// Returns a client's operation, which reports whether it has succeeded.
func prepare(client *clientv3.Client, number int) func(context.Context) bool {
	switch method {
	case "Txn": // compare-and-put of the client's own key
		own := fmt.Sprint(key, number)
		revision := must(client.Put(context.Background(), own, value)).Header.Revision
		return func(ctx context.Context) bool {
			unchanged := clientv3.Compare(clientv3.ModRevision(own), "=", revision)
			response, err := client.Txn(ctx).If(unchanged).Then(clientv3.OpPut(own, value)).Commit()
			if err == nil {
				revision = response.Header.Revision
			}
			return err == nil && response.Succeeded
		}
	case "KeepAlive": // each call opens a stream
		lease := must(client.Grant(context.Background(), 3600))
		return func(ctx context.Context) bool {
			response, err := client.KeepAliveOnce(ctx, lease.ID)
			return err == nil && response.TTL == lease.TTL
		}
	}
	operation := clientv3.OpGet(key)
	if method == "Put" {
		operation = clientv3.OpPut(key, value)
	}
	must(client.Do(context.Background(), operation))
	return func(ctx context.Context) bool {
		_, err := client.Do(ctx, operation)
		return err == nil
	}
}

func repeat(clients []*clientv3.Client, duration time.Duration) (time.Duration, [][]time.Duration) {
	operations := make([]func(context.Context) bool, len(clients))
	for i, client := range clients {
		operations[i] = prepare(client, i)
	}
	start, times := time.Now(), make([][]time.Duration, len(clients))
	var running sync.WaitGroup
	for i := range clients {
		running.Add(1)
		go func(i int) {
			defer running.Done()
			for began := time.Now(); began.Sub(start) < duration; began = time.Now() {
				ctx, cancel := context.WithTimeout(context.Background(), timeout)
				if !operations[i](ctx) {
					failed.Add(1)
				}
				cancel()
				times[i] = append(times[i], time.Since(began))
			}
		}(i)
	}
	running.Wait()
	return time.Since(start), times
}

// Writes the key again as soon as all watchers have the previous write. An operation is one event.
func watch(clients []*clientv3.Client, duration time.Duration) (time.Duration, [][]time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), duration+timeout)
	time.AfterFunc(duration+timeout, func() { log.Fatal("watch events are missing") })
	defer cancel()
	times := make([][]time.Duration, watchers)
	var written time.Time
	var waiting sync.WaitGroup
	for i := range times {
		responses := clients[i%len(clients)].Watch(ctx, key, clientv3.WithCreatedNotify())
		<-responses
		go func(i int) {
			for response := range responses {
				for _, event := range response.Events {
					if string(event.Kv.Value) != value {
						failed.Add(1)
					}
					times[i] = append(times[i], time.Since(written))
					waiting.Done()
				}
			}
		}(i)
	}
	start := time.Now()
	for written = start; written.Sub(start) < duration; written = time.Now() {
		waiting.Add(watchers)
		must(clients[0].Put(ctx, key, value))
		waiting.Wait()
	}
	return time.Since(start), times
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
