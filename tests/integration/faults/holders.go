// Holds leases with etcd's own client: `holders TTL ADDRESS...`, two at each address.
// It prints "held" when it has them. At the end of its input it prints two counts, as JSON:
// the leases that the client has given up, and those that still exist.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync/atomic"

	"go.etcd.io/etcd/clientv3"
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	ttl, _ := strconv.ParseInt(os.Args[1], 10, 64)
	ctx := context.Background()
	clients := map[clientv3.LeaseID]*clientv3.Client{}
	var givenUp int32
	for _, address := range append(os.Args[2:], os.Args[2:]...) {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}})
		must(err)
		lease, err := client.Grant(ctx, ttl)
		must(err)
		responses, err := client.KeepAlive(ctx, lease.ID)
		must(err)
		<-responses
		clients[lease.ID] = client
		go func() {
			for range responses {
			}
			atomic.AddInt32(&givenUp, 1)
			for { // a client that keeps trying
				if response, _ := client.KeepAliveOnce(ctx, lease.ID); response != nil {
					break
				}
				if left, _ := client.TimeToLive(ctx, lease.ID); left != nil && left.TTL < 0 {
					return
				}
			}
			responses, _ = client.KeepAlive(ctx, lease.ID)
			for range responses {
			}
		}()
	}
	fmt.Println("held")
	io.Copy(io.Discard, os.Stdin)
	alive := 0
	for id, client := range clients {
		left, err := client.TimeToLive(ctx, id)
		must(err)
		if left.TTL >= 0 {
			alive++
		}
	}
	fmt.Printf("{\"given up\": %d, \"alive\": %d}\n", atomic.LoadInt32(&givenUp), alive)
}
