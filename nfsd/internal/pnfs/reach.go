package pnfs

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs"
)

const (
	// MinStall is the age of a layout from which bypassing it suggests a timeout. Earlier
	// requests may have been sent before the layout arrived.
	MinStall = 5 * time.Second

	maxLayouts = 16 << 10
	maxClients = 64 << 10
)

// restrictionTimes are the lengths of a client's successive restrictions. One timeout may come from an outage
// that has passed, so the first is short. A client with a broken path waits once more after each of them.
var restrictionTimes = wait.Backoff{First: 5 * time.Minute, Max: 2 * time.Hour}

// A Holder names a client's layout of a file.
type Holder struct {
	Client uint64
	File   vfs.File
	Write  bool
}

// A Layout maps a file onto a device, as a vfs.Striping does.
type Layout struct {
	Device      DeviceID
	Unit, First uint32
	Granted     cluster.Time
}

type watchedLayout struct {
	Layout
	checked []netip.Addr // servers that Suspect has reported
}

// A restriction follows a client's timeout at one server.
type restriction struct {
	timedOut netip.Addr
	servers  []netip.Addr // that it may still use
	until    cluster.Time
	relapses int // earlier restrictions, each of which ended at most restrictionTimes.Max before the next
}

// Reach tracks which data servers each client can use. Clients do not report an unreachable
// one; they only send its stripes to the metadata server. Forgetting an entry costs a client
// one more timeout. Reach is safe for concurrent use.
type Reach struct {
	devices *Devices
	layouts *lru.Cache[Holder, *watchedLayout]
	allowed *lru.Cache[uint64, restriction] // by client; absent: all servers

	mu sync.Mutex // guards watchedLayout.checked, and orders the changes of allowed
}

// NewReach returns a Reach for layouts on the given devices.
func NewReach(devices *Devices) *Reach {
	// New fails only if the size is not positive.
	layouts, _ := lru.New[Holder, *watchedLayout](maxLayouts)
	allowed, _ := lru.New[uint64, restriction](maxClients)
	return &Reach{devices: devices, layouts: layouts, allowed: allowed}
}

// Granted records a layout.
func (r *Reach) Granted(h Holder, l Layout) { r.layouts.Add(h, &watchedLayout{Layout: l}) }

// Returned forgets a layout.
func (r *Reach) Returned(h Holder) { r.layouts.Remove(h) }

// Suspect returns the data server that h bypasses by sending I/O at off to the metadata
// server, unless excused finds another explanation. It reports each server once per layout.
func (r *Reach) Suspect(h Holder, off uint64, now cluster.Time, excused func() bool) (netip.Addr, bool) {
	l, ok := r.layouts.Peek(h)
	if !ok && !h.Write { // a write layout also serves reads
		l, ok = r.layouts.Peek(Holder{h.Client, h.File, true})
	}
	if !ok || time.Duration(now-l.Granted) < MinStall {
		return netip.Addr{}, false
	}
	server, ok := r.devices.server(l.Device, uint64(l.First)+off/uint64(l.Unit))
	if !ok || !r.Allows(h.Client, server, now) || excused() {
		return netip.Addr{}, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(l.checked, server) {
		return netip.Addr{}, false
	}
	l.checked = append(l.checked, server)
	return server, true
}

// Restrict limits the layouts of a client that has timed out at one server to the given others, for some time.
// It reports whether this is a relapse, which shows that the cause has not passed.
func (r *Reach) Restrict(client uint64, timedOut netip.Addr, servers []netip.Addr, now cluster.Time) (relapse bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := restriction{timedOut: timedOut, servers: servers}
	last, known := r.allowed.Peek(client)
	switch {
	case known && now < last.until: // layouts from before the restriction name other servers too
		x.relapses = last.relapses
	case known && time.Duration(now-last.until) <= restrictionTimes.Max:
		x.relapses = last.relapses + 1
	}
	x.until = now + cluster.Time(restrictionTimes.Delay(x.relapses))
	r.allowed.Add(client, x)
	return x.relapses > 0
}

// Relapsed returns the clients that are restricted after a relapse, each with the server that it could not reach.
func (r *Reach) Relapsed(now cluster.Time) map[uint64]netip.Addr {
	all := map[uint64]netip.Addr{}
	for _, client := range r.allowed.Keys() {
		if x, ok := r.allowed.Peek(client); ok && x.relapses > 0 && now < x.until {
			all[client] = x.timedOut
		}
	}
	return all
}

// Allows reports whether a client's layouts may name a server.
func (r *Reach) Allows(client uint64, server netip.Addr, now cluster.Time) bool {
	x, known := r.allowed.Get(client)
	return !known || now >= x.until || slices.Contains(x.servers, server)
}
