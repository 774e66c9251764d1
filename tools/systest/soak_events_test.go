package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Each event belongs to a slot, and a slot runs one event at a time. Events that make a node's
// data or vote unavailable, or corrupt its data, are in slotFault (see soak.sick).
const (
	slotFault     = "harm"
	slotPlacement = "places" // events that change where data may be placed
	slotSpace     = "space"
	class         = "class"
	address       = "address"
)

// An event is something that happens to the cluster.
type event struct {
	name   string
	slot   string
	weight int
	// lasts is the range of the delay between do and undo.
	lasts [2]time.Duration
	// plan returns the act to perform, or nil if the event cannot happen now. Events in
	// slotFault receive the affected node. All random choices are made here.
	plan func(s *soak, n *soakNode) *act
}

// An act is one occurrence of an event.
type act struct {
	what string // the target, for the log
	do   func() error
	undo func() error // may be nil
	over func() error // polled until it returns nil; if nil, the act ends at once
	// limit is how long over is polled. The default is 3 minutes.
	limit time.Duration
}

// errNothing is for an act that found nothing to do, and so does not count.
var errNothing = errors.New("nothing to do")

const second = time.Second

// events lists all events. A slow disk has its file system frozen most of the time, so writes
// and syncs take a tenth of a second or more, while reads are unaffected. Only the agenda starts an event without weight.
var events = []event{
	{"a node is killed", slotFault, 8, [2]time.Duration{second / 2, 4 * second}, (*soak).killed},
	{"a node is killed, and away for so long that its copies are rebuilt", slotFault, 2, [2]time.Duration{9 * second, 13 * second}, (*soak).killed},
	{"a node is stopped gracefully", slotFault, 3, [2]time.Duration{second / 2, 3 * second}, (*soak).stopped},
	{"a node is paused", slotFault, 7, [2]time.Duration{second / 2, 5 * second}, (*soak).paused},
	{"a cable is cut", slotFault, 7, [2]time.Duration{second / 2, 5 * second}, (*soak).cut},
	{"a node loses a disk", slotFault, 2, [2]time.Duration{second / 2, 2 * second}, (*soak).diskLost},
	{"a disk fails", slotFault, 2, [2]time.Duration{2 * second, 5 * second}, (*soak).diskFails},
	{"a disk is slow", slotFault, 4, [2]time.Duration{second / 10, second}, (*soak).diskSlow},
	{"bits flip on a disk", slotFault, 4, [2]time.Duration{second, 3 * second}, (*soak).bitsFlip},
	{"a disk is added", slotFault, 1, [2]time.Duration{second / 10, second}, (*soak).diskAdded},
	{"a node stays away beyond repair.after", slotFault, 0, [2]time.Duration{10 * second, 20 * second}, (*soak).staysAway},
	{"a disk is replaced with a larger one", slotFault, 0, [2]time.Duration{second / 2, 2 * second}, (*soak).diskEnlarged},
	{"a node is drained and undrained", slotPlacement, 4, [2]time.Duration{2 * second, 10 * second}, (*soak).nodeDrained},
	{"a disk is drained and undrained", slotPlacement, 4, [2]time.Duration{2 * second, 8 * second}, (*soak).diskDrained},
	{"a node is added", slotPlacement, 2, [2]time.Duration{0, second}, (*soak).nodeAdded},
	{"a node is drained and removed", slotPlacement, 2, [2]time.Duration{second, 2 * second}, (*soak).nodeRemoved},
	{"balancing is paused", slotPlacement, 2, [2]time.Duration{second, 5 * second}, (*soak).balancingPaused},
	{"a disk is full", slotSpace, 4, [2]time.Duration{3 * second, 8 * second}, (*soak).diskFull},
	{"all disks are full", slotSpace, 2, [2]time.Duration{4 * second, 8 * second}, (*soak).allFull},
	{"a class is converted", class, 6, [2]time.Duration{3 * second, 12 * second}, (*soak).converted},
	{"an address moves", address, 4, [2]time.Duration{second, 3 * second}, (*soak).addressMoves},
}

func eventNamed(name string) *event {
	return &events[slices.IndexFunc(events, func(e event) bool { return e.name == name })]
}

func (s *soak) killed(n *soakNode) *act {
	return &act{what: n.name(), do: func() error { s.kill(n); return nil }, undo: func() error { return s.launch(n) }}
}

func (s *soak) stopped(n *soakNode) *act {
	return &act{what: n.name(), do: func() error { return s.stopGracefully(n) }, undo: func() error { return s.launch(n) }}
}

func (s *soak) paused(n *soakNode) *act {
	return &act{
		what: n.name(),
		do:   func() error { s.c.freeze(n.i); return nil },
		undo: func() error { s.c.thaw(n.i); return nil },
	}
}

func (s *soak) cut(n *soakNode) *act {
	return &act{what: n.name(), do: func() error { return s.c.lab.Cut(n.i) }, undo: func() error { return s.c.lab.Heal(n.i) }}
}

// someDisk returns a random disk of a node, and its name for the log.
func (s *soak) someDisk(n *soakNode) (*soakDisk, string) {
	disks := s.disksOf(n)
	i := s.r.IntN(len(disks))
	return disks[i], fmt.Sprintf("%s's disk %d", n.name(), i+1)
}

// diskLost kills a node and replaces one of its disks with an empty one.
func (s *soak) diskLost(n *soakNode) *act {
	d, what := s.someDisk(n)
	old, err := s.storeOn(d)
	if err != nil {
		return nil
	}
	return &act{
		what: what,
		do:   func() error { s.kill(n); return d.replace() },
		undo: func() error { return s.launch(n) },
		over: func() error { return s.replaceStore(n, d, old) },
	}
}

func (s *soak) diskFails(n *soakNode) *act {
	d, what := s.someDisk(n)
	old, err := s.storeOn(d)
	if err != nil {
		return nil
	}
	return &act{
		what: what,
		do: func() error {
			if err := s.until(time.Minute, n.name()+" to serve", func() error { return s.serves(n) }); err != nil {
				return err
			}
			return d.fail()
		},
		undo: func() error {
			s.stop(n)
			return errors.Join(d.replace(), s.launch(n))
		},
		over: func() error { return s.replaceStore(n, d, old) },
	}
}

// replaceStore puts a new disk into service, which a node never does by itself in a used path.
// If the command is interrupted after that, well removes the old store.
func (s *soak) replaceStore(n *soakNode, d *soakDisk, old uint32) error {
	if s.serves(n) == nil {
		return nil
	}
	if _, err := s.c.admin(n.i, "disk", "replace", fmt.Sprint(old), d.storeDir(), "--allow-unmounted"); err != nil {
		return err
	}
	return s.serves(n)
}

func (s *soak) diskSlow(n *soakNode) *act {
	d, what := s.someDisk(n)
	lasts := 2*second + time.Duration(s.r.Int64N(int64(3*second)))
	return &act{what: what, do: func() error { return d.slow(s.pause, lasts) }}
}

// bitsFlip flips bits on a node's disk while it is being read. It flips enough to hit copies
// that are in use, but too few to take the disk out of service. It then restarts the node and
// scrubs the disk, so that a damaged record header, which only matters after a restart, does no
// harm later.
func (s *soak) bitsFlip(n *soakNode) *act {
	d, what := s.someDisk(n)
	bits, seed := 10+s.r.IntN(20), s.r.Uint64()
	return &act{
		what: fmt.Sprintf("%d bits, %s", bits, what),
		do: func() error {
			r, found := newRand(seed), errNothing
			for range bits {
				where, err := d.flip(r)
				if err != nil {
					return err
				}
				if where != "" {
					found = nil
				}
			}
			return found
		},
		undo: func() error { s.kill(n); return s.launch(n) },
		over: func() error {
			if err := s.serves(n); err != nil {
				return err
			}
			id, err := s.storeOn(d)
			if err != nil {
				return err
			}
			out, err := s.adminOnce("scrub", "--store", fmt.Sprint(id))
			if err == nil {
				s.log("%s: %s", what, lastLine(out))
			}
			return err
		},
	}
}

// diskAdded adds a disk to a node, up to three in all.
func (s *soak) diskAdded(n *soakNode) *act {
	if len(s.disksOf(n)) > 2 {
		return nil
	}
	return &act{
		what: n.name(),
		do: func() error {
			return errors.Join(s.stopGracefully(n), s.addDisk(n), s.configure(n))
		},
		undo: func() error { return s.launch(n) },
		over: func() error { return s.serves(n) },
	}
}

func (s *soak) nodeDrained(*soakNode) *act {
	n := s.healthy()
	return &act{
		what: n.name(),
		do:   func() error { return s.adminRetry("node", "drain", n.name()) },
		undo: func() error { return s.adminRetry("node", "undrain", n.name()) },
	}
}

func (s *soak) diskDrained(*soakNode) *act {
	n := s.healthy()
	d, what := s.someDisk(n)
	id, err := s.storeOn(d)
	if err != nil {
		return nil // its disk was replaced just now
	}
	return &act{
		what: fmt.Sprintf("%s, store %d", what, id),
		do:   func() error { return s.adminRetry("disk", "drain", fmt.Sprint(id)) },
		// The disk may have been lost and removed meanwhile.
		undo: func() error {
			return s.until(time.Minute, "a disk's draining to end", func() error {
				_, err := s.adminOnce("disk", "undrain", fmt.Sprint(id))
				if err != nil && strings.Contains(err.Error(), "not found or already removed") {
					return nil
				}
				return err
			})
		},
	}
}

const (
	// usual is the normal number of nodes.
	usual = 5
	// exchangeEvery makes at least every third event in slotPlacement add or remove a node.
	exchangeEvery = 3
	// nameReused is the counter of the nodeAdded events that reuse a name.
	nameReused = "(an added node has a removed one's name)"
)

// exchange returns the event that adds a node or the one that removes a node, whichever is
// possible now.
func (s *soak) exchange() *event {
	name := "a node is added"
	if len(s.live()) > usual {
		name = "a node is drained and removed"
	}
	return eventNamed(name)
}

func (s *soak) nodeAdded(*soakNode) *act {
	if len(s.live()) > usual {
		return nil
	}
	n, first := s.newNode(), s.healthy()
	again, what := n.host, n.name()
	if again {
		what += ", as there was one before"
	}
	return &act{
		what: what,
		do:   func() error { return s.provision(n) },
		over: func() error {
			if _, err := s.c.admin(n.i, "cluster", "join", "--timeout", "20s", s.c.lab.HostAddr(first.i)+":7420"); err != nil {
				return err
			}
			if err := s.serves(n); err != nil {
				return err
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			n.joining = false
			if again {
				s.counts[nameReused]++
			}
			return nil
		},
	}
}

func (s *soak) nodeRemoved(*soakNode) *act {
	if len(s.live()) <= usual {
		return nil
	}
	n := s.healthy()
	s.mu.Lock()
	n.leaving = true
	s.mu.Unlock()
	return &act{
		what:  n.name(),
		limit: 6 * time.Minute,
		do:    func() error { return s.adminRetry("node", "drain", n.name()) },
		over: func() error {
			if _, err := s.adminOnce("node", "remove", n.name()); err != nil {
				return err
			}
			return s.decommission(n)
		},
	}
}

func (s *soak) balancingPaused(*soakNode) *act {
	return &act{do: func() error { return s.adminRetry("rebalance", "cancel") }, undo: func() error { return s.adminRetry("rebalance") }}
}

func (s *soak) diskFull(*soakNode) *act {
	d, what := s.someDisk(s.healthy())
	return &act{
		what: what,
		do: func() error {
			if err := d.fill(); !errors.Is(err, unix.EIO) {
				return err
			}
			return errNothing // the disk has failed
		},
		undo: d.free,
	}
}

// allFull fills all disks. Clients may get ENOSPC only from then until the servers learn that
// space is free again.
func (s *soak) allFull(*soakNode) *act {
	var disks []*soakDisk
	for _, n := range s.live() {
		disks = append(disks, s.disksOf(n)...)
	}
	return &act{
		do: func() error {
			s.mu.Lock()
			s.full = append(s.full, window{from: time.Now()})
			s.mu.Unlock()
			for _, d := range disks {
				// A disk that is being replaced ends up empty.
				if err := d.fill(); err != nil {
					s.log("a disk is not full: %v", err)
				}
			}
			return nil
		},
		undo: func() error {
			var errs []error
			for _, d := range disks {
				errs = append(errs, d.free())
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			s.full[len(s.full)-1].to = time.Now().Add(freeSpaceDelay)
			return errors.Join(errs...)
		},
	}
}

// freeSpaceDelay is how long all nodes may take, on a busy machine, to learn that the disks have free
// space again.
const freeSpaceDelay = 15 * time.Second

// converted converts one of the clients' directories, with its contents, to another class. The
// conversion is sometimes canceled. Otherwise it finishes during the following events.
func (s *soak) converted(*soakNode) *act {
	path := []string{"/main/a", "/main/b"}[s.r.IntN(2)]
	to := [][]string{{"ec=2+1"}, {"ec=2+1"}, {"ec=none", "copies=3"}, {"ec=none", "copies=2"}}[s.r.IntN(4)]
	a := &act{
		what: path + " to " + strings.Join(to, " "),
		do: func() error {
			return s.adminRetry(append([]string{"class", "set", path, "--convert", "--no-wait"}, to...)...)
		},
	}
	if s.r.IntN(3) == 0 {
		a.what += ", and cancelled"
		a.undo = func() error {
			return s.until(time.Minute, "a conversion to be cancelled", func() error {
				if _, err := s.adminOnce("class", "cancel", path); err == nil || strings.Contains(err.Error(), "is not being converted") {
					return nil // it was canceled or had already finished
				} else {
					return err
				}
			})
		}
	}
	return a
}

// converting returns an error while a conversion is running.
func (s *soak) converting() error {
	out, err := s.adminOnce("class", "conversions", "-o", "json")
	if err != nil {
		return err
	}
	var list []struct{ Path, State string }
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		return err
	}
	for _, x := range list {
		if x.State == "running" {
			return fmt.Errorf("%s is being converted:\n%s", x.Path, out)
		}
	}
	return nil
}

func (s *soak) addressMoves(*soakNode) *act {
	a, n := floating(s.r.IntN(soakClients)), s.healthy()
	if s.isBeingPlaced(n) {
		return nil // the node may not accept addresses at the moment
	}
	return &act{what: fmt.Sprintf("%s to %s", a, n.name()), do: func() error { return s.adminRetry("address", "move", a, n.name()) }}
}

// isBeingPlaced reports whether a running event adds, drains or removes a node or one of its disks.
func (s *soak) isBeingPlaced(n *soakNode) bool {
	return slices.ContainsFunc(s.running, func(x *running) bool {
		return x.event.slot == slotPlacement && strings.Contains(x.act.what, n.name())
	})
}
