package main

// Links between a client and a server. They are simulated here, and not by the harness's proxy for
// peers, because a Python process would take too much CPU time from the members. The kernel's
// netem is often missing, and would lose different packets in each run.

import (
	"flag"
	"fmt"
	"math/rand"
	"net"
	"net/url"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	chunkBytes      = 32 << 10
	chunksInFlight  = 128 // like a TCP window of 4 MiB
	narrowBytesPerS = 1_250_000
	packetBytes     = 1448
	retransmitMin   = 200 * time.Millisecond // Linux's shortest retransmission timeout
)

var roundTrip = flag.Duration("round-trip", 0, "of the role link")

// A bottleneck has one queue in each direction. Several links may share it.
type bottleneck struct {
	bytesPerS int
	// A connection queues this much, and then waits until that has passed, like TCP with its
	// congestion window. So its data arrives in bursts, which are the queue's delay apart.
	windowBytes int

	lock   sync.Mutex
	freeAt [2]time.Time
}

func narrow() *bottleneck { return &bottleneck{bytesPerS: narrowBytesPerS} }

// reserve returns the time at which `size` more bytes will have passed.
func (b *bottleneck) reserve(direction, size int) time.Time {
	b.lock.Lock()
	defer b.lock.Unlock()
	if now := time.Now(); b.freeAt[direction].Before(now) {
		b.freeAt[direction] = now
	}
	span := time.Duration(size) * time.Second / time.Duration(b.bytesPerS)
	b.freeAt[direction] = b.freeAt[direction].Add(span)
	return b.freeAt[direction]
}

// A link carries all connections of one client. Its zero value is a direct connection.
type link struct {
	roundTrip   time.Duration
	through     *bottleneck   // nil is unlimited
	lossPercent int           // of the packets
	losses      [2]*rand.Rand // for each direction, if there are any
	silentAfter int           // the bytes after which the client sends no more; 0 is never
	running     *sync.RWMutex // if the client may stop; locked meanwhile
	source      net.IP

	lock        sync.Mutex
	sentBytes   int
	connections []net.Conn
	isClosed    bool
}

const up, down = 0, 1

// A stoppable is neither read nor written while its client is stopped. The kernel still sends and
// acknowledges data, as it does for a stopped process.
type stoppable struct {
	net.Conn
	running *sync.RWMutex
}

func (s stoppable) wait() { s.running.RLock(); s.running.RUnlock() }

func (s stoppable) Read(data []byte) (int, error)  { defer s.wait(); return s.Conn.Read(data) }
func (s stoppable) Write(data []byte) (int, error) { s.wait(); return s.Conn.Write(data) }

func (l *link) dial(address string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: l.source}}
	connection, err := dialer.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	if l.roundTrip > 0 || l.through != nil {
		near, far := socketPair()
		l.join(far, connection)
		connection = near
	}
	if l.running != nil {
		connection = stoppable{connection, l.running}
	}
	l.lock.Lock()
	defer l.lock.Unlock()
	if l.isClosed {
		connection.Close()
		return nil, net.ErrClosed
	}
	l.connections = append(l.connections, connection)
	return connection, nil
}

// socketPair stands for the client's send buffer. Without one, as with net.Pipe, a client would obey
// a smaller HTTP/2 window at once, while a real one has already written much more.
func socketPair() (near, far net.Conn) {
	descriptors, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	must(err)
	open := func(descriptor int) net.Conn {
		file := os.NewFile(uintptr(descriptor), "link")
		defer file.Close()
		connection, err := net.FileConn(file)
		must(err)
		return connection
	}
	return open(descriptors[0]), open(descriptors[1])
}

// close ends the connections as the exit of the client's process would, without cancelling calls.
func (l *link) close() {
	l.lock.Lock()
	defer l.lock.Unlock()
	l.isClosed = true
	for _, connection := range l.connections {
		connection.Close()
	}
}

func (l *link) join(client, server net.Conn) {
	go l.carry(up, client, server)
	go l.carry(down, server, client)
}

func (l *link) carry(direction int, from, to net.Conn) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, chunksInFlight)
	defer close(inFlight)
	go func() {
		defer to.Close()
		for next := range inFlight {
			time.Sleep(time.Until(next.due))
			to.Write(next.data) // after a failure, the other direction closes `from`
		}
	}()
	buffer, queuedBytes := make([]byte, chunkBytes), 0
	if l.through != nil && l.through.windowBytes > 0 && l.through.windowBytes < chunkBytes {
		buffer = buffer[:l.through.windowBytes]
	}
	for {
		size, err := from.Read(buffer)
		if err != nil {
			return
		}
		time.Sleep(l.silence(direction, size))
		passed := time.Now()
		if l.through != nil {
			passed = l.through.reserve(direction, size)
			if queuedBytes += size; queuedBytes >= l.through.windowBytes {
				queuedBytes = 0
				time.Sleep(time.Until(passed))
			}
		}
		inFlight <- chunk{append([]byte(nil), buffer[:size]...), passed.Add(l.roundTrip / 2)}
	}
}

// silence returns how long a connection is held up before its next `size` bytes. A lost packet
// costs a round trip, and each loss of its retransmission a timeout that doubles.
func (l *link) silence(direction, size int) (span time.Duration) {
	l.lock.Lock()
	defer l.lock.Unlock()
	if direction == up && l.silentAfter > 0 {
		if l.sentBytes += size; l.sentBytes > l.silentAfter {
			return time.Hour
		}
	}
	for ; l.lossPercent > 0 && size > 0; size -= packetBytes {
		delay, timeout := l.roundTrip, l.roundTrip+retransmitMin
		for ; l.losses[direction].Intn(100) < l.lossPercent; delay, timeout = timeout, 2*timeout {
			span += delay
		}
	}
	return span
}

func hostOf(address string) string {
	parsed, err := url.Parse(address)
	must(err)
	return parsed.Host
}

// relay prints a port, and forwards its connections to the first URL until the process is killed.
func relay() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	fmt.Printf("{\"port\": %d}\n", listener.Addr().(*net.TCPAddr).Port)
	for far := (&link{roundTrip: *roundTrip}); ; {
		client, err := listener.Accept()
		must(err)
		server, err := net.Dial("tcp", hostOf(urls[0]))
		must(err)
		far.join(client, server)
	}
}
