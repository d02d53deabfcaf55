package main

// The role "ordinary" runs one case of benchmarks/compare, whose cases.py describes the fields.
// The first URL is the way in, and the second is the member, which receives the data directly.
// It reports "seconds", the time for all calls, and "unfinished" if -duration ended them. The time
// for which the clients are stopped counts in neither.

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	headStart      = 300 * time.Millisecond // of the other client
	crowdHeadStart = 64 << 10               // the bytes for each client of a crowd
	probeEvery     = time.Second
	vanishAfter    = 30 * time.Millisecond
	megabyte       = 1_000_000
	downloadValues = 20
	uploadValues   = 40
	probePrefix    = "/probe/"
	watchersPerKey = 10
)

var caseText = flag.String("case", "", "the case of the role ordinary, in JSON")

type ordinaryCase struct {
	Request, Way, Pace, Beside, Link string
	Size, Clients, Calls, Identities int
	RoundTripMs                      int `json:"round_trip_ms"`
	LossPercent                      int `json:"loss_percent"`
	BytesPerS                        int `json:"bytes_per_s"`
	QueueMs                          int `json:"queue_ms"`
	StopS                            int `json:"stop_s"`
	DeadlineS                        int `json:"deadline_s"`
	CrowdS                           int `json:"crowd_s"`
	Crowd                            int
	Tokens                           []string // of each user, if the clients log in

	value   string
	run     int64 // makes the names of locks unique
	running sync.RWMutex
}

func ordinary() {
	rand.Seed(time.Now().UnixNano())
	c := &ordinaryCase{run: rand.Int63()}
	must(json.Unmarshal([]byte(*caseText), c))
	c.value = strings.Repeat("v", c.Size)
	c.load()
	all, _ := c.connect(c.Clients)
	if c.Pace == "vanishing" {
		c.vanish()
	}
	if c.Crowd > 0 {
		c.startCrowd()
	} else if c.Beside != "" {
		c.startOther()
	}
	var returned atomic.Int64
	var stopped time.Duration
	stop := time.Duration(c.StopS) * time.Second
	*duration += stop
	limit, began := awaitStart(), time.Now()
	together(len(all), func(n int) {
		busy, finish := context.WithCancel(limit)
		defer finish()
		go c.probe(busy, all[n])
		width := 1
		if c.Pace == "bursts" {
			width = c.Calls
		}
		share(c.Calls, width, func(call int) {
			ctx, cancel := context.WithTimeout(limit, time.Duration(c.DeadlineS+c.CrowdS)*time.Second)
			defer cancel()
			if err := c.request(ctx, all[n], n, call); limit.Err() != nil {
				add("unfinished", 1)
			} else if err != nil {
				fail(c.Request, err)
			}
			if stop > 0 && int(returned.Add(1)) == 1+c.Clients*c.Calls/4 {
				c.running.Lock()
				time.Sleep(stop)
				stopped = stop
				c.running.Unlock()
			}
		})
	})
	add("seconds", (time.Since(began) - stopped).Seconds())
}

// probe sends small requests while a client is busy. They stand for its watches, renewals and
// keepalive pings, which must pass while large requests on the same connection wait.
func (c *ordinaryCase) probe(busy context.Context, client api) {
	for sleep(busy, probeEvery) {
		ctx, cancel := context.WithTimeout(busy, time.Duration(c.DeadlineS)*time.Second)
		if err := expect(ctx, client, probePrefix+"0", 1); err != nil && busy.Err() == nil {
			fail("a small get beside the calls", err)
		}
		cancel()
	}
}

// client returns the client with number n. Without a login, its address is its identity.
func (c *ordinaryCase) client(way, url string, over *link, n int) api {
	identity, user, token := n%c.Identities, "", ""
	over.source = net.IPv4(127, 0, 0, byte(1+identity))
	if len(c.Tokens) > 0 {
		user, token = fmt.Sprint("user", identity), c.Tokens[identity]
	}
	switch {
	case strings.HasPrefix(way, "v2"):
		return &v2{client: httpClient(over), url: url, user: user}
	case way == "gateway":
		return &v3{send: overGateway(url, over, token)}
	}
	return &v3{send: overGrpc(url, over, token)}
}

// congested returns a bottleneck whose queue is full when `count` connections use it.
func (c *ordinaryCase) congested(count int) *bottleneck {
	window := c.BytesPerS * c.QueueMs / 1000 / count
	if window < packetBytes {
		window = packetBytes
	}
	return &bottleneck{bytesPerS: c.BytesPerS, windowBytes: window}
}

func (c *ordinaryCase) connect(count int) ([]api, []*link) {
	all, links, shared := make([]api, count), make([]*link, count), c.congested(count)
	together(count, func(n int) {
		links[n] = &link{lossPercent: c.LossPercent}
		switch c.Link {
		case "lossy":
			for direction := range links[n].losses { // every run loses the same packets
				links[n].losses[direction] = rand.New(rand.NewSource(int64(2*n + direction)))
			}
			fallthrough
		case "far":
			links[n].roundTrip = time.Duration(c.RoundTripMs) * time.Millisecond
		case "narrow":
			links[n].through = narrow()
		case "congested":
			links[n].through = shared
		}
		if c.StopS > 0 {
			links[n].running = &c.running
		}
		all[n] = c.client(c.Way, urls[0], links[n], n)
		must(all[n].prepare(background, c.Request == "lock" || c.Request == "renewal"))
	})
	return all, links
}

func (c *ordinaryCase) prefix() string { return fmt.Sprintf("/%s-%d/", c.Request, c.Size) }

// load writes the keys that the case reads, unless an earlier case has done so.
func (c *ordinaryCase) load() {
	way := "gRPC"
	if strings.HasPrefix(c.Way, "v2") {
		way = "v2"
	}
	loader := c.client(way, urls[1], &link{}, 0)
	fill := func(prefix string, count, size int) {
		if found, _ := loader.read(background, fmt.Sprint(prefix, count-1)); found == 0 {
			value := strings.Repeat("v", size)
			share(count, 1+megabyte/(size+20_000), func(n int) {
				must(loader.put(background, fmt.Sprint(prefix, n), value))
			})
		}
	}
	fill(probePrefix, 1, len(smallValue))
	switch c.Request {
	case "get":
		fill(c.prefix(), 1, c.Size)
	case "list", "txn":
		fill(c.prefix(), c.Size, len(smallValue))
	}
	if strings.HasSuffix(c.Beside, "download") {
		fill("/download/", downloadValues, megabyte)
	}
}

func (c *ordinaryCase) request(ctx context.Context, client api, n, call int) error {
	switch own := fmt.Sprint("/own/", n); c.Request {
	case "get":
		return expect(ctx, client, c.prefix()+"0", 1)
	case "list":
		return expect(ctx, client, c.prefix(), c.Size)
	case "put":
		return client.put(ctx, own, c.value)
	case "txn":
		return client.txn(ctx, own, c.prefix())
	case "lock":
		return client.lock(ctx, fmt.Sprint("/lock/", c.run, "-", n, "-", call))
	case "renewal":
		return client.renew(ctx)
	}
	key := fmt.Sprint("/watched/", n/watchersPerKey, "-", call)
	awaitEvent, err := client.watch(ctx, key)
	if err == nil {
		err = client.put(ctx, key, c.value)
	}
	if err != nil {
		return err
	}
	return awaitEvent()
}

func expect(ctx context.Context, client api, key string, count int) error {
	found, err := client.read(ctx, key)
	if err == nil && found != count {
		return fmt.Errorf("%d keys instead of %d", found, count)
	}
	return err
}

// vanish lets as many other clients exit during their first request.
func (c *ordinaryCase) vanish() {
	all, links := c.connect(c.Clients)
	together(len(all), func(n int) {
		go c.request(background, all[n], c.Clients+n, 0)
		time.Sleep(vanishAfter)
		links[n].close()
	})
}

// startOther starts the long request of another client, which has a narrow link and the identity
// of the first client. It is not waited for, and only a silent client's errors are expected.
func (c *ordinaryCase) startOther() {
	over := &link{through: narrow()}
	if c.Beside == "silent upload" {
		over.silentAfter = megabyte / 4
	}
	other, value := c.client(c.Way, urls[0], over, 0), strings.Repeat("v", megabyte)
	check := func(err error) {
		if err != nil && over.silentAfter == 0 {
			fail("the other client's "+c.Beside, err)
		}
	}
	if c.Beside == "download" {
		go func() { check(expect(background, other, "/download/", downloadValues)) }()
	} else {
		go together(uploadValues, func(n int) {
			check(other.put(background, fmt.Sprint("/upload/", n), value))
		})
	}
	time.Sleep(headStart)
}

// startCrowd starts one large request for each of many other clients, which share a congested link
// and have the same identities as the measured clients. They are not waited for.
func (c *ordinaryCase) startCrowd() {
	all, shared, value := make([]api, c.Crowd), c.congested(c.Crowd), strings.Repeat("v", megabyte)
	together(len(all), func(n int) {
		all[n] = c.client(c.Way, urls[0], &link{through: shared}, n)
		must(all[n].prepare(background, false))
	})
	go together(len(all), func(n int) {
		var err error
		if c.Beside == "crowd download" {
			err = expect(background, all[n], "/download/0", 1)
		} else {
			err = all[n].put(background, fmt.Sprint("/upload/", n), value)
		}
		if err != nil {
			fail("the "+c.Beside, err)
		}
	})
	time.Sleep(time.Duration(c.Crowd*crowdHeadStart) * time.Second / time.Duration(c.BytesPerS))
}
