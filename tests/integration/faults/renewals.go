// Keeps leases alive with etcd's own client: `renewals COUNT ADDRESS...`.
// It grants the leases, prints "granted", and waits for a line of input. Then it starts to renew
// them, and prints how many got a response. The client repeats unanswered renewals twice a second.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const clientCount = 10

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	count, _ := strconv.Atoi(os.Args[1])
	addresses, ctx := os.Args[2:], context.Background()
	clients := make([]*clientv3.Client, clientCount)
	for number := range clients {
		// The dial timeout also limits the wait for a lease's first response.
		endpoints := []string{addresses[number%len(addresses)]}
		client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: time.Minute})
		must(err)
		clients[number] = client
	}
	ids, seats := make([]clientv3.LeaseID, count), make(chan bool, 500)
	var group sync.WaitGroup
	for number := range ids {
		group.Add(1)
		seats <- true
		go func(number int) {
			defer group.Done()
			lease, err := clients[number%clientCount].Grant(ctx, 600)
			must(err)
			ids[number] = lease.ID
			<-seats
		}(number)
	}
	group.Wait()
	fmt.Println("granted")
	_, err := bufio.NewReader(os.Stdin).ReadString('\n')
	must(err)
	channels := make([]<-chan *clientv3.LeaseKeepAliveResponse, count)
	for number, id := range ids {
		channels[number], err = clients[number%clientCount].KeepAlive(ctx, id)
		must(err)
	}
	renewed := 0
	for _, channel := range channels {
		if response := <-channel; response != nil && response.TTL > 0 {
			renewed++
		}
	}
	fmt.Println(renewed)
}
