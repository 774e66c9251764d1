package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A filled cluster has no administrator, except to plug in hardware. Nobody drains, moves or rebalances anything.

const (
	// filledRepairAfter is repair.after in a filled cluster. A reboot is shorter, as it is in practice.
	filledRepairAfter = 30 * time.Second
	// filledRest is the time between a node's recovery and the next random fault in a filled cluster.
	filledRest = 10 * time.Second
	// filledConversionEvery is the time between two conversions in a filled cluster.
	filledConversionEvery = time.Minute
	// largerDiskSize is the size of a larger replacement disk.
	largerDiskSize = diskSize * 4 / 3
	// firstCrash is the event that ends the calm part of the run.
	firstCrash = "a node is killed"
)

// agenda lists the events that a filled soak must meet, in their order. Each is due after a share of the run,
// and the run does not end before the last is over.
var agenda = []struct {
	share float64
	name  string
}{
	{0, "a node is stopped gracefully"},
	{0.03, "a node stays away beyond repair.after"},
	{0.13, "a disk is replaced with a larger one"},
	{0.23, "a node is added"},
	{0.45, firstCrash},
	{0.52, "a node stays away beyond repair.after"},
	{0.65, "a disk fails"},
	{0.75, "a disk is full"},
	{0.80, "all disks are full"},
}

// calmEvents happen at random in a filled cluster. From firstCrash on, roughEvents do too.
var (
	calmEvents  = []string{"a node is stopped gracefully", "a class is converted"}
	roughEvents = []string{firstCrash, "a node is paused", "a cable is cut", "a node loses a disk", "a disk is slow", "bits flip on a disk"}
)

// hasAgenda reports whether an event of the agenda is still to come, or in progress.
func (s *soak) hasAgenda() bool { return s.fill > 0 && s.met < len(agenda) }

// dueEvent returns the event of the agenda that should begin now, or nil.
func (s *soak) dueEvent() *event {
	if !s.hasAgenda() || slices.ContainsFunc(s.running, func(x *running) bool { return x.isDue }) {
		return nil
	}
	next := agenda[s.met]
	if time.Since(s.began).Seconds() < next.share*s.lasts.Seconds() {
		return nil
	}
	return eventNamed(next.name)
}

// mayHappen reports whether an event may begin at random.
func (s *soak) mayHappen(e *event) bool {
	if s.fill == 0 {
		return true
	}
	if e.slot == slotFault && time.Since(s.wellSince) < filledRest {
		return false
	}
	if e.slot == class && time.Since(s.lastConversion) < filledConversionEvery {
		return false
	}
	return slices.Contains(calmEvents, e.name) || s.hasCrashed.Load() && slices.Contains(roughEvents, e.name)
}

// staysAway keeps a node down until the cluster has repaired as much of its data as it can.
func (s *soak) staysAway(n *soakNode) *act {
	leave := func() error { return s.stopGracefully(n) }
	if s.hasCrashed.Load() {
		leave = s.killed(n).do
	}
	return &act{
		what: n.name(),
		do: func() error {
			before := s.countMoves()["repair"]
			if err := leave(); err != nil {
				return err
			}
			s.setAway(n, true)
			s.pause(filledRepairAfter)
			return s.until(recoveryLimit, "the repair of its data", func() error {
				if err := s.repairRests(); err != nil {
					return err
				}
				if s.countMoves()["repair"] == before {
					return errors.New("no set has been repaired")
				}
				return nil
			})
		},
		undo: func() error {
			s.log("%s returns: %v", n.name(), s.sampleRoom())
			s.setAway(n, false)
			return s.launch(n)
		},
	}
}

func (s *soak) setAway(n *soakNode, is bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n.away = is
}

func (s *soak) diskEnlarged(n *soakNode) *act {
	d, what := s.someDisk(n)
	old, err := s.storeOn(d)
	if err != nil {
		return nil
	}
	return &act{
		what: what,
		do: func() error {
			if err := s.stopGracefully(n); err != nil {
				return err
			}
			d.size = largerDiskSize
			return d.replace()
		},
		undo: func() error { return s.launch(n) },
		over: func() error { return s.replaceStore(n, d, old) },
	}
}

// A soakRepair is what the soak reads of one volume in `hawser repair status -o json`.
type soakRepair struct {
	Volume, Error string
	Status        struct {
		Moves, Waits []struct{ Reason, Why string }
	}
}

func (s *soak) repairStatus() (volumes []soakRepair, err error) {
	out, err := s.adminOnce("repair", "status", "-o", "json")
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal([]byte(out), &volumes); err != nil {
		return nil, err
	}
	for _, v := range volumes {
		if v.Error != "" {
			return nil, errors.New(v.Error)
		}
	}
	return volumes, nil
}

// repairRests returns an error while a repair is running or queued. It ignores the repairs that are blocked.
func (s *soak) repairRests() error {
	volumes, err := s.repairStatus()
	for _, v := range volumes {
		for _, x := range slices.Concat(v.Status.Moves, v.Status.Waits) {
			if x.Reason == "repair" && x.Why == "" {
				return fmt.Errorf("volume %s is being repaired", v.Volume)
			}
		}
	}
	return err
}

// countMoves returns how many moves the nodes' logs show as finished, by reason.
func (s *soak) countMoves() map[string]int {
	counts := map[string]int{}
	for line := range strings.Lines(s.logs()) {
		if strings.Contains(line, "moved replica set") {
			_, rest, _ := strings.Cut(line, " reason=")
			reason, _, _ := strings.Cut(rest, " ")
			counts[reason]++
		}
	}
	return counts
}

// checkAgenda checks that the events of a filled soak have happened, and have made data move.
func (s *soak) checkAgenda() {
	wanted := map[string]int{}
	for _, x := range agenda {
		wanted[x.name]++
	}
	for name, least := range wanted {
		if s.counts[name] < least {
			s.t.Errorf("%q happened %d times; it must happen %d times", name, s.counts[name], least)
		}
	}
	moves := s.countMoves()
	s.t.Logf("sets were moved for these reasons: %v; %d datasets were replaced", moves, s.ledger.removed)
	if moves["balance"] == 0 {
		s.t.Error("balancing has moved nothing")
	}
	if s.ledger.removed == 0 {
		s.t.Error("no dataset was replaced")
	}
}
