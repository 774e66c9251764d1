package exports

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/hawserfs/hawser/internal/lastgood"
)

// A flakyServer is a DNS server in which every name has the address 192.0.2.1, and no IPv6 address.
type flakyServer struct {
	failsA, removed atomic.Bool
}

func (s *flakyServer) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go s.serve(server)
	return client, nil
}

// serve answers one query as over TCP. The answer for IPv6 comes last.
func (s *flakyServer) serve(conn net.Conn) {
	defer conn.Close()
	var size uint16
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	query := make([]byte, size)
	var m dnsmessage.Message
	if _, err := io.ReadFull(conn, query); err != nil || m.Unpack(query) != nil {
		return
	}
	m.Response, m.Authoritative, m.Additionals = true, true, nil
	switch q := m.Questions[0]; {
	case q.Type != dnsmessage.TypeA:
		time.Sleep(50 * time.Millisecond)
	case s.failsA.Load():
		m.RCode = dnsmessage.RCodeServerFailure
	case !s.removed.Load():
		header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}
		m.Answers = []dnsmessage.Resource{{Header: header, Body: &dnsmessage.AResource{A: [4]byte{192, 0, 2, 1}}}}
	}
	if reply, err := m.Pack(); err == nil {
		_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...))
	}
}

// TestHalfAnsweredLookup has DNS return between the two queries of a lookup, so that only the one for IPv6 gets its empty
// answer. That must not count as the host's removal, which would give the host its network's rule.
func TestHalfAnsweredLookup(t *testing.T) {
	server := new(flakyServer)
	resolver := systemResolver{&net.Resolver{PreferGo: true, StrictErrors: true, Dial: server.dial}}
	hosts := lastgood.Table[[]netip.Addr]{Store: lastgood.New(lastgood.Config{}), Service: lastgood.DNS, Kind: "host"}
	const name = "gpu1.lab.test"
	for _, step := range []struct {
		failsA, removed bool
		known           int
	}{{failsA: true}, {known: 1}, {failsA: true, known: 1}, {removed: true}} {
		server.failsA.Store(step.failsA)
		server.removed.Store(step.removed)
		addrs, err := resolver.Addrs(t.Context(), name)
		answer, err := hosts.Settle(name, addrs, err)
		if (err != nil) != step.failsA || len(answer.Value) != step.known {
			t.Errorf("%+v: got the addresses %v and the error %v", step, answer.Value, err)
		}
	}
}
