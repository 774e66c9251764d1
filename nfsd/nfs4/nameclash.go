package nfs4

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/event"
)

// These limits bound the memory that clients can make a NameClashes use.
const (
	maxWatchedNames  = 1024
	maxNameAddresses = 16
)

// minClashMemory is the least time for which the use of a name by another address is remembered.
const minClashMemory = 5 * time.Minute

// A NameClash is a client name that several machines use.
type NameClash struct {
	Name      string   // as the clients send it; it need not be printable
	Addresses []string // sorted; only one if the machines are behind one NAT address
}

// NameClashes finds the machines that share a client name. Programs can share one, so that a clash
// is logged once. The zero value is ready for concurrent use.
type NameClashes struct {
	mu    sync.Mutex
	names map[string]*nameUse
}

// A nameUse records the addresses that have recently used one name.
type nameUse struct {
	addresses []string
	// left has the addresses from which the name has moved away. A machine with a new address leaves the
	// old one once at each identity, but only two machines make the name return.
	left []string
	// ended has the verifiers that the name has lost. A machine has a new one after each boot, so a
	// verifier that returns shows two machines even if they share an address.
	ended    []uint64
	clashing bool
	until    time.Time // when the record is forgotten
}

// A nameEvent is the use of a name by one client while another client has it.
type nameEvent struct {
	name, from, holder string
	boot, holderBoot   uint64 // the verifiers of the two clients, if the name has changed hands
	refused            bool   // the holder has kept the name, which proves that both are in use
}

// purgeVerifier is what Linux sends to drop its own state, before it returns to its usual verifier.
const purgeVerifier = math.MaxUint64

// moved reports whether the two clients have different addresses.
func (e nameEvent) moved() bool { return e.from != e.holder }

// rebooted reports whether the two clients stem from different boots.
func (e nameEvent) rebooted() bool {
	return e.boot != e.holderBoot && e.boot != purgeVerifier && e.holderBoot != purgeVerifier
}

// note records an event, and remembers its name for some time. It reports whether the name now clashes, and whether that is new.
func (n *NameClashes) note(e nameEvent, now time.Time, memory time.Duration) (clashing, isNew bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	use := n.names[e.name]
	if use == nil || now.After(use.until) {
		n.forget(now)
		if len(n.names) >= maxWatchedNames {
			return false, false
		}
		if n.names == nil {
			n.names = map[string]*nameUse{}
		}
		use = &nameUse{}
		n.names[e.name] = use
	}
	was := use.clashing
	if e.moved() {
		use.clashing = use.clashing || e.refused || slices.Contains(use.left, e.from)
		use.left = addBounded(use.left, e.holder)
	}
	if e.rebooted() {
		use.clashing = use.clashing || slices.Contains(use.ended, e.boot)
		use.ended = addBounded(use.ended, e.holderBoot)
	}
	use.addresses = addBounded(addBounded(use.addresses, e.holder), e.from)
	use.until = now.Add(memory)
	return use.clashing, use.clashing && !was
}

func addBounded[T comparable](list []T, x T) []T {
	if len(list) >= maxNameAddresses || slices.Contains(list, x) {
		return list
	}
	return append(list, x)
}

// forget drops the names that have not changed hands for some time. n.mu is held.
func (n *NameClashes) forget(now time.Time) {
	maps.DeleteFunc(n.names, func(_ string, use *nameUse) bool { return now.After(use.until) })
}

func (n *NameClashes) list(now time.Time) (list []NameClash) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.forget(now)
	for name, use := range n.names {
		if use.clashing {
			list = append(list, NameClash{name, slices.Sorted(slices.Values(use.addresses))})
		}
	}
	slices.SortFunc(list, func(a, b NameClash) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// NameClashes returns the current clashes by name, including those at the Programs that share Config.Clashes.
func (p *Program) NameClashes() []NameClash { return p.cfg.Clashes.list(time.Now()) }

// noteName reports whether several machines use a name, and logs the beginning of such a clash. An
// idle client notices its eviction when it renews its lease, so a clash is remembered for two leases.
func (p *Program) noteName(e nameEvent) (clashing bool) {
	if e.holder == "" || !e.moved() && !e.rebooted() {
		return false
	}
	clashing, isNew := p.cfg.Clashes.note(e, time.Now(), max(minClashMemory, 2*p.cfg.Lease))
	if isNew {
		p.log.Warn("two machines use one client name; give each a distinct host name or nfs4_unique_id", event.Client.Attr(),
			"client", e.name, "from", e.from, "other", e.holder)
	}
	return clashing
}

// refusedName logs that a client cannot have its name, because another principal has it.
func (p *Program) refusedName(name []byte, v40 bool, from string) {
	e := nameEvent{name: string(name), from: from, holder: p.state.PeerOf(string(name), v40), refused: true}
	if !p.noteName(e) {
		p.log.Warn("client name is in use by another principal; give each client a distinct nfs4_unique_id", "client", e.name, "from", from)
	}
}
