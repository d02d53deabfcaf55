// Clients of etcd's own library that know all members: `movers COUNT TTL ENDPOINT...`.
// Each holds a lease and watches the key "news". The program prints "ready", then "event" for each
// event, and "lost" for each lease or watch that ends. It stops when its input is closed.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"

	"go.etcd.io/etcd/clientv3"
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func start(endpoints []string, ttl int64) {
	ctx := context.Background()
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints})
	must(err)
	lease, err := client.Grant(ctx, ttl)
	must(err)
	renewals, err := client.KeepAlive(ctx, lease.ID)
	must(err)
	<-renewals
	responses := client.Watch(ctx, "news", clientv3.WithCreatedNotify())
	<-responses
	go func() {
		for range renewals {
		}
		fmt.Println("lost")
	}()
	go func() {
		for response := range responses {
			for range response.Events {
				fmt.Println("event")
			}
		}
		fmt.Println("lost")
	}()
}

func main() {
	count, err := strconv.Atoi(os.Args[1])
	must(err)
	ttl, err := strconv.ParseInt(os.Args[2], 10, 64)
	must(err)
	for number := 0; number < count; number++ {
		start(os.Args[3:], ttl)
	}
	fmt.Println("ready")
	io.Copy(io.Discard, os.Stdin)
}
