// Makes one call again and again:
//
//	clientv3 URL Range|Put KEY VALUE CLIENTS SECONDS [CA_FILE CERT_FILE KEY_FILE]
//
// Prints how many calls have failed, then the microseconds that each call took.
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
	"go.etcd.io/etcd/pkg/transport"
)

func main() {
	operation := clientv3.OpGet(os.Args[3])
	if os.Args[2] == "Put" {
		operation = clientv3.OpPut(os.Args[3], os.Args[4])
	}
	config := clientv3.Config{Endpoints: []string{os.Args[1]}}
	if len(os.Args) > 7 {
		files := transport.TLSInfo{TrustedCAFile: os.Args[7], CertFile: os.Args[8], KeyFile: os.Args[9]}
		config.TLS = must(files.ClientConfig())
	}
	clients := make([]*clientv3.Client, must(strconv.Atoi(os.Args[5])))
	for i := range clients {
		clients[i] = must(clientv3.New(config))
		must(clients[i].Do(context.Background(), operation))
	}

	end := time.Now().Add(must(time.ParseDuration(os.Args[6] + "s")))
	times := make([][]time.Duration, len(clients))
	var failed atomic.Int64
	var running sync.WaitGroup
	for i := range clients {
		running.Add(1)
		go func(i int) {
			defer running.Done()
			for began := time.Now(); began.Before(end); began = time.Now() {
				ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
				if _, err := clients[i].Do(ctx, operation); err != nil {
					failed.Add(1)
				}
				cancel()
				times[i] = append(times[i], time.Since(began))
			}
		}(i)
	}
	running.Wait()

	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	fmt.Fprintln(out, failed.Load())
	for _, ofOne := range times {
		for _, took := range ofOne {
			fmt.Fprintln(out, took.Microseconds())
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
