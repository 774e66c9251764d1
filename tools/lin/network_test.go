package lin

import (
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// A network relays the traffic between nodes. Each node advertises the address of a relay, which
// can drop data. Clients connect directly, so a node that is cut off from its peers keeps its
// clients.
type network struct {
	listeners [3]net.Listener
	targets   [3]string
	in, out   [3]atomic.Bool // drop the data sent to, or by, a node
	wg        sync.WaitGroup

	mu     sync.Mutex
	closed bool
	links  map[*link]struct{}
}

// A link is a connection between two nodes.
type link struct {
	from, to int
	a, b     net.Conn // the dialer's side and the listener's side; b may be nil
}

func (l *link) close() {
	_ = l.a.Close()
	if l.b != nil {
		_ = l.b.Close()
	}
}

// newNetwork returns a network whose relays listen on an address of this machine.
func newNetwork(t *testing.T, host string) *network {
	n := &network{links: map[*link]struct{}{}}
	for i := range n.listeners {
		ln, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			t.Fatal(err)
		}
		n.listeners[i] = ln
	}
	return n
}

// addr returns the address at which the other nodes reach node i.
func (n *network) addr(i int) string { return n.listeners[i].Addr().String() }

// start starts relaying to the nodes' real addresses.
func (n *network) start() {
	for i, ln := range n.listeners {
		n.wg.Go(func() {
			for {
				c, err := ln.Accept()
				if err != nil {
					return
				}
				n.wg.Go(func() { n.serve(c, i) })
			}
		})
	}
}

func (n *network) close() {
	for _, ln := range n.listeners {
		_ = ln.Close()
	}
	n.mu.Lock()
	n.closed = true
	for l := range n.links {
		l.close()
	}
	n.mu.Unlock()
	n.wg.Wait()
}

// cut drops the data sent to node i, by it, or both, until heal is called.
func (n *network) cut(i int, in, out bool) {
	n.in[i].Store(in)
	n.out[i].Store(out)
}

// heal ends a cut. It closes the node's connections, because a stream that has lost data is
// unusable.
func (n *network) heal(i int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for l := range n.links {
		if l.from == i || l.to == i {
			l.close()
		}
	}
	n.in[i].Store(false)
	n.out[i].Store(false)
}

func (n *network) loses(from, to int) bool { return n.out[from].Load() || n.in[to].Load() }

// enter adds a link, unless the network is closed.
func (n *network) enter(l *link) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[l] = struct{}{}
	return !n.closed
}

func (n *network) leave(l *link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.links, l)
}

func (n *network) serve(a net.Conn, to int) {
	l := &link{a: a, from: -1, to: to}
	defer func() { l.close() }()
	if !n.enter(l) {
		return
	}
	// The hello identifies the sender.
	hello, from, err := readHello(a)
	n.leave(l)
	if err != nil {
		return
	}
	b, err := net.Dial("tcp", n.targets[to])
	if err != nil {
		return
	}
	l = &link{from: from, to: to, a: a, b: b}
	defer n.leave(l)
	if !n.enter(l) {
		return
	}
	if !n.loses(from, to) {
		if _, err := b.Write(hello); err != nil {
			return
		}
	}
	var back sync.WaitGroup
	back.Go(func() { n.relay(a, b, to, from) })
	n.relay(b, a, from, to)
	back.Wait()
}

// relay copies the data that node from sends to node to from src to dst. It closes both when
// either ends.
func (n *network) relay(dst, src net.Conn, from, to int) {
	defer dst.Close()
	defer src.Close()
	p := make([]byte, 64<<10)
	for {
		k, err := src.Read(p)
		if k > 0 && !n.loses(from, to) {
			if _, err := dst.Write(p[:k]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// readHello reads a connection's hello, which ends with the names of the cluster and of the
// sending node.
func readHello(r io.Reader) (all []byte, from int, err error) {
	const fixed, sum = 28, 4
	all = make([]byte, fixed)
	if _, err := io.ReadFull(r, all); err != nil {
		return nil, 0, err
	}
	names := int(all[24]) + int(all[25])
	all = append(all, make([]byte, names+sum)...)
	if _, err := io.ReadFull(r, all[fixed:]); err != nil {
		return nil, 0, err
	}
	name := string(all[fixed+int(all[24]) : fixed+names])
	from = slices.Index([]string{"n1", "n2", "n3"}, strings.TrimSpace(name))
	if from < 0 {
		return nil, 0, io.ErrUnexpectedEOF
	}
	return all, from, nil
}
