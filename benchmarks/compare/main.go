// The clients of the comparison with a release. One process has one role:
//
//	clients -ca FILE -cert FILE -key FILE [OPTIONS] ROLE URL...
//
// A role is "ordinary" or "link". The process prepares, prints a line, waits for a line of input,
// runs, and prints its result. Each line of output is a JSON object.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/pkg/transport"
)

const password = "password"

var (
	duration = flag.Duration("duration", 10*time.Second, "of the run")

	urls       []string
	tlsConfig  *tls.Config
	input      = bufio.NewScanner(os.Stdin)
	background = context.Background()

	resultLock sync.Mutex
	figures    = map[string]float64{}
	firstError string
)

func main() {
	var files transport.TLSInfo
	flag.StringVar(&files.TrustedCAFile, "ca", "", "")
	flag.StringVar(&files.CertFile, "cert", "", "")
	flag.StringVar(&files.KeyFile, "key", "", "")
	flag.Parse()
	var err error
	tlsConfig, err = files.ClientConfig()
	must(err)
	pair, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	must(err)
	// etcd's configuration would read the files again for each handshake.
	tlsConfig.Certificates, tlsConfig.GetClientCertificate = []tls.Certificate{pair}, nil
	urls = flag.Args()[1:]
	roles[flag.Arg(0)]()
	resultLock.Lock()
	must(json.NewEncoder(os.Stdout).Encode(map[string]any{"figures": figures, "error": firstError}))
}

var roles = map[string]func(){
	"ordinary": ordinary,
	"link":     relay,
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// awaitStart reports that the process is prepared, and returns a context that ends with the run.
func awaitStart() context.Context {
	os.Stdout.WriteString("{}\n")
	if !input.Scan() {
		os.Exit(1)
	}
	return lasting(*duration)
}

// lasting returns a context that is cancelled after `span`. A deadline would reach the member, and
// shorten that of the last calls.
func lasting(span time.Duration) context.Context {
	ctx, cancel := context.WithCancel(background)
	time.AfterFunc(span, cancel)
	return ctx
}

func add(name string, amount float64) {
	resultLock.Lock()
	defer resultLock.Unlock()
	figures[name] += amount
}

func fail(what string, err error) {
	resultLock.Lock()
	defer resultLock.Unlock()
	figures["errors"]++
	if firstError == "" {
		firstError = what + ": " + err.Error()
	}
}

// together calls `work` for all numbers below `count` at once, and waits.
func together(count int, work func(n int)) {
	var group sync.WaitGroup
	group.Add(count)
	for n := 0; n < count; n++ {
		go func(n int) { defer group.Done(); work(n) }(n)
	}
	group.Wait()
}

// share calls `work` for all numbers below `count`, at most `width` at once, and waits.
func share(count, width int, work func(n int)) {
	var next atomic.Int64
	together(width, func(int) {
		for n := int(next.Add(1)) - 1; n < count; n = int(next.Add(1)) - 1 {
			work(n)
		}
	})
}

// sleep returns whether `ctx` outlasted the pause.
func sleep(ctx context.Context, pause time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(pause):
	}
	return ctx.Err() == nil
}
