// The driver for etcd's own Go client, clientv3. See __init__.py for the protocol.
package main

import (
	"context"
	"encoding/json"
	"os"
	"sync"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/pkg/transport"
)

type command struct {
	ID, Revision   int64
	Op, Key, Value string
}

var output sync.Mutex

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func (c command) send(field string, value interface{}) {
	output.Lock()
	defer output.Unlock()
	must(json.NewEncoder(os.Stdout).Encode(map[string]interface{}{"id": c.ID, field: value}))
}

func (c command) run(client *clientv3.Client) (interface{}, error) {
	ctx, prefix := context.Background(), clientv3.WithPrefix()
	switch c.Op {
	case "put":
		_, err := client.Put(ctx, c.Key, c.Value)
		return nil, err
	case "delete":
		_, err := client.Delete(ctx, c.Key, prefix)
		return nil, err
	case "get":
		response, err := client.Get(ctx, c.Key)
		if err != nil {
			return nil, err
		}
		return string(response.Kvs[0].Value), nil
	case "list":
		response, err := client.Get(ctx, c.Key, prefix)
		if err != nil {
			return nil, err
		}
		pairs := [][]string{}
		for _, pair := range response.Kvs {
			pairs = append(pairs, []string{string(pair.Key), string(pair.Value)})
		}
		return pairs, nil
	}
	for response := range client.Watch(ctx, c.Key, prefix, clientv3.WithRev(c.Revision)) {
		if err := response.Err(); err != nil {
			return nil, err
		}
		for _, event := range response.Events {
			c.send("event", []string{string(event.Kv.Key), string(event.Kv.Value)})
		}
	}
	return nil, nil
}

func main() {
	var given struct {
		URLs                          []string
		User, Password, CA, Cert, Key string
	}
	must(json.Unmarshal([]byte(os.Args[2]), &given))
	config := clientv3.Config{Endpoints: given.URLs, Username: given.User, Password: given.Password}
	if given.CA != "" {
		files := transport.TLSInfo{TrustedCAFile: given.CA, CertFile: given.Cert, KeyFile: given.Key}
		var err error
		config.TLS, err = files.ClientConfig()
		must(err)
	}
	client, err := clientv3.New(config)
	must(err)
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var next command
		must(input.Decode(&next))
		go func() {
			if result, err := next.run(client); err != nil {
				next.send("error", err.Error())
			} else {
				next.send("result", result)
			}
		}()
	}
}
