// Opens many connections with mutual TLS at once, and creates ten watches on each:
//
//	reconnects CA_FILE CERT_FILE KEY_FILE URL CONNECTIONS
//
// Prints the seconds until the last watch was created. Any error ends the program.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/pkg/transport"
)

const (
	watchesEach = 10
	timeout     = 2 * time.Minute
)

func main() {
	files := transport.TLSInfo{TrustedCAFile: os.Args[1], CertFile: os.Args[2], KeyFile: os.Args[3]}
	config := clientv3.Config{Endpoints: []string{os.Args[4]}, TLS: must(files.ClientConfig())}
	count := must(strconv.Atoi(os.Args[5]))
	time.AfterFunc(timeout, func() { log.Fatal("watches are missing") })

	start := time.Now()
	var running sync.WaitGroup
	for number := 0; number < count; number++ {
		running.Add(1)
		go func(number int) {
			defer running.Done()
			watch(must(clientv3.New(config)), number)
		}(number)
	}
	running.Wait()
	fmt.Println(time.Since(start).Seconds())
}

func watch(client *clientv3.Client, number int) {
	for i := 0; i < watchesEach; i++ {
		key := fmt.Sprintf("/%d/%d", number, i)
		response := <-client.Watch(context.Background(), key, clientv3.WithCreatedNotify())
		if !response.Created || response.Canceled {
			log.Fatal("a watch has failed: ", response.Err())
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
