// Bursts on one connection with etcd's own client: `bursts ADDRESS CASE COUNT SIZE`.
// It prints how many calls ended with each result, as JSON.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
)

func atOnce(count int, call func(int) error) map[string]int {
	results := map[string]int{}
	var lock sync.Mutex
	var group sync.WaitGroup
	for number := 0; number < count; number++ {
		group.Add(1)
		go func(number int) {
			defer group.Done()
			result := "ok"
			if err := call(number); err != nil {
				result = err.Error()
			}
			lock.Lock()
			defer lock.Unlock()
			results[result]++
		}(number)
	}
	group.Wait()
	return results
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// openWatch uses the stub, because clientv3 would hide a lost connection by reconnecting.
func openWatch(ctx context.Context, client *clientv3.Client) (pb.Watch_WatchClient, error) {
	stream, err := pb.NewWatchClient(client.ActiveConnection()).Watch(ctx)
	if err != nil {
		return nil, err
	}
	create := &pb.WatchCreateRequest{Key: []byte("watched")}
	union := &pb.WatchRequest_CreateRequest{CreateRequest: create}
	if err = stream.Send(&pb.WatchRequest{RequestUnion: union}); err == nil {
		_, err = stream.Recv()
	}
	return stream, err
}

func main() {
	count, _ := strconv.Atoi(os.Args[3])
	size, _ := strconv.Atoi(os.Args[4])
	value := strings.Repeat("v", size)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Args[1]}})
	must(err)
	ctx, stop := context.WithTimeout(context.Background(), 120*time.Second)
	defer stop()
	_, err = client.Put(ctx, "key", value)
	must(err)
	var results map[string]int
	switch os.Args[2] {
	case "puts":
		results = atOnce(count, func(number int) error {
			_, err := client.Put(ctx, fmt.Sprint("key", number), value)
			return err
		})
	case "gets":
		results = atOnce(count, func(int) error {
			_, err := client.Get(ctx, "key")
			return err
		})
	case "cancels":
		survivor, err := openWatch(ctx, client)
		must(err)
		doomed, cancel := context.WithCancel(ctx)
		results = atOnce(count, func(int) error {
			_, err := openWatch(doomed, client)
			return err
		})
		cancel()
		time.Sleep(2 * time.Second) // the client resets the streams in the background
		if _, err = client.Put(ctx, "watched", "v"); err == nil {
			_, err = survivor.Recv()
		}
		if err != nil {
			results[err.Error()]++
		}
	}
	must(json.NewEncoder(os.Stdout).Encode(results))
}
