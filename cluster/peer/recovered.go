package peer

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A cluster that is recovered from one node gets a new id, ORIGINAL.TIME.NONCE, where TIME is
// the Unix time of the recovery and both are hexadecimal. Nodes from before the recovery, or
// from another recovery, are refused, because they might form a majority of their own or have a
// longer log.

// RecoveredID returns the new id of a cluster that is recovered at a given time. id may be that
// of an earlier recovery, and the new id then always has a later time. nonce must be random.
func RecoveredID(id string, at time.Time, nonce [4]byte) string {
	first, before, _ := splitID(id)
	return first + "." + strconv.FormatInt(max(at.Unix(), before+1), 16) + "." + hex.EncodeToString(nonce[:])
}

// splitID returns a cluster's original id and the time of its last recovery. ok is false if it
// was never recovered.
func splitID(id string) (first string, at int64, ok bool) {
	first, rest, ok := strings.Cut(id, ".")
	if !ok {
		return id, 0, false
	}
	when, _, _ := strings.Cut(rest, ".")
	at, err := strconv.ParseInt(when, 16, 64)
	if err != nil || at < 0 {
		return id, 0, false
	}
	return first, at, true
}

// SameOrigin reports whether two cluster ids are equal apart from recoveries.
func SameOrigin(a, b string) bool {
	x, _, _ := splitID(a)
	y, _, _ := splitID(b)
	return x == y
}

// RecoveredSince returns the time of the recovery in id, if id belongs to the same cluster as
// old and is more recent.
func RecoveredSince(old, id string) (at time.Time, ok bool) {
	_, before, _ := splitID(old)
	_, now, _ := splitID(id)
	if !SameOrigin(old, id) || now <= before {
		return time.Time{}, false
	}
	return time.Unix(now, 0), true
}

// A Recovered reports that the cluster was recovered without this node.
type Recovered struct {
	Node cluster.NodeID // the node that reported it
	Addr string         // its address, if known
	At   time.Time
}

// OnRecovered sets the function to call when a peer's hello shows a later recovery of the
// cluster, which excluded this node. fn must not block.
func (e *Endpoint) OnRecovered(fn func(Recovered)) { e.recovered.Store(&fn) }

// noteRecovery calls the function of OnRecovered if h shows a later recovery.
func (e *Endpoint) noteRecovery(h *hello, addr string) {
	at, later := RecoveredSince(e.clusterID(), h.cluster)
	if fn := e.recovered.Load(); later && fn != nil {
		(*fn)(Recovered{Node: h.node, Addr: addr, At: at})
	}
}

// A Presence describes what responds at an address.
type Presence struct {
	// Connected reports whether a program accepts connections there, even if it sends no hello.
	Connected bool
	Node      cluster.NodeID // empty if it sent no hello
	Cluster   string
}

// Probe finds out which node listens at an address. With an error, it returns what it has
// learned so far.
func (e *Endpoint) Probe(ctx context.Context, addr string) (Presence, error) {
	conn, a, err := e.dial(ctx, addr, useCalls, 0, nil)
	if conn != nil {
		_ = conn.Close()
	}
	var connecting *net.OpError
	p := Presence{Connected: err == nil || a.node != "", Node: a.node, Cluster: a.cluster}
	if err != nil && a.node == "" {
		p.Connected = !(errors.As(err, &connecting) && connecting.Op == "dial")
		return p, fmt.Errorf("%s: %w", addr, err)
	}
	return p, nil
}
