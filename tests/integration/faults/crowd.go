// Lets a crowd of leases expire in the same second, and a lock with them: `crowd ADDRESS COUNT`.
// It prints how many seconds after their time the lock and the crowd ended, as JSON.
package main

import (
	"context"
	"fmt"
	"math"
	"os"
	"strconv"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const workers = 500

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	count, _ := strconv.Atoi(os.Args[2])
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Args[1]}})
	must(err)
	ctx := context.Background()
	end := time.Now().Add(time.Duration(7+count/5000) * time.Second)
	var group sync.WaitGroup
	for worker := 0; worker < workers; worker++ {
		group.Add(1)
		go func() {
			defer group.Done()
			for number := 0; number < count/workers; number++ {
				_, err := client.Grant(ctx, int64(math.Ceil(time.Until(end).Seconds())))
				must(err)
			}
		}()
	}
	group.Wait()
	time.Sleep(time.Until(end.Add(-4500 * time.Millisecond))) // in the middle of the crowd
	lock, err := client.Grant(ctx, 5)
	must(err)
	due := time.Now().Add(5 * time.Second)
	put, err := client.Put(ctx, "lock", "", clientv3.WithLease(lock.ID))
	must(err)
	<-client.Watch(ctx, "lock", clientv3.WithRev(put.Header.Revision+1))
	late := time.Since(due).Seconds()
	for {
		time.Sleep(time.Second)
		leases, err := client.Leases(ctx)
		must(err)
		if len(leases.Leases) == 0 {
			break
		}
	}
	fmt.Printf("{\"lock\": %.2f, \"crowd\": %.2f}\n", late, time.Since(due).Seconds())
}
