package systest

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// statusLag is how long a disk may refuse writes before a sample of the status shows it as full.
	statusLag = 3 * time.Second
	// maxShortShare is the part of a run in which a lack of room may excuse ENOSPC, apart from the
	// events that fill all disks. Beyond it, the run says too little about wrong errors.
	maxShortShare = 0.25
)

// A roomSample is the free space of the cluster at one time.
type roomSample struct {
	at      time.Time
	isShort bool   // fewer than three nodes have a disk that takes new data
	disks   string // for the log
}

// watchRoom samples the free space of a filled cluster until the events end. Drains and the repair of
// a lost disk fill the other disks, so such a cluster can really run out of room.
func (s *soak) watchRoom() {
	if s.fill == 0 {
		return
	}
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-ticker.C:
		}
		nodes := s.usableNodes()
		if st, err := s.status(nodes[0].i); err == nil && len(st.Cluster.Stores) > 0 {
			s.rooms = append(s.rooms, sampleRoom(st))
		}
	}
}

// sampleRoom judges a status. A disk that is down counts, because a write must wait for its return.
func sampleRoom(st soakStatus) roomSample {
	withRoom := map[string]bool{}
	var disks []string
	for _, d := range st.Cluster.Stores {
		state := d.State
		if d.Full {
			state += ", full"
		}
		if !d.Full && !strings.Contains(state, "draining") && !strings.Contains(state, "failed") {
			withRoom[d.Node] = true
		}
		disks = append(disks, fmt.Sprintf("%s/%d %d MiB (%s)", d.Node, d.ID, d.Free>>20, state))
	}
	return roomSample{at: time.Now(), isShort: len(withRoom) < 3, disks: strings.Join(disks, "; ")}
}

// areAllFull reports whether an event had filled all disks at a time, or had just done so.
func (s *soak) areAllFull(at time.Time) bool {
	return slices.ContainsFunc(s.full, func(w window) bool { return at.After(w.from.Add(-guestClock)) && at.Before(w.to) })
}

// isShort reports whether the cluster lacked room at a time, without an event that filled all disks.
func (s *soak) isShort(at time.Time) bool {
	return slices.ContainsFunc(s.rooms, func(r roomSample) bool {
		isNear := at.After(r.at.Add(-statusLag-guestClock)) && at.Before(r.at.Add(freeSpaceDelay))
		return r.isShort && isNear && !s.areAllFull(r.at)
	})
}

// checkNoSpaceErrors checks that a client got ENOSPC only while the cluster had no room.
// The times are in nanoseconds of the client's clock.
func (s *soak) checkNoSpaceErrors(client int, times []int64) {
	whileShort := 0
	var shown time.Time
	for _, nanoseconds := range times {
		at := time.Unix(0, nanoseconds)
		if s.areAllFull(at) {
			continue
		}
		if s.isShort(at) {
			whileShort++
			continue
		}
		s.t.Errorf("client %d got ENOSPC at %s, although there was free space", client, at.UTC().Format("15:04:05.000"))
		for _, r := range s.rooms {
			if r.at.Sub(at).Abs() < 10*time.Second && r.at.After(shown) {
				s.t.Logf("%s: %s", r.at.UTC().Format("15:04:05.000"), r.disks)
				shown = r.at
			}
		}
	}
	if whileShort > 0 {
		s.t.Logf("client %d got ENOSPC %d times while no event had filled all disks, but fewer than three nodes had room", client, whileShort)
	}
}

// checkShortages checks that a lack of room would not have excused ENOSPC for most of the run.
func (s *soak) checkShortages(lasted time.Duration) {
	var full, short time.Duration
	for since := time.Duration(0); since < lasted; since += time.Second {
		switch at := s.began.Add(since); {
		case s.areAllFull(at):
			full += time.Second
		case s.isShort(at):
			short += time.Second
		}
	}
	s.t.Logf("ENOSPC was allowed for %v after events filled all disks, and for another %v in which the cluster lacked room", full, short)
	if short.Seconds() > maxShortShare*lasted.Seconds() {
		s.t.Errorf("the cluster lacked room for %v of %v, so wrong errors would have gone unnoticed", short, lasted.Round(time.Second))
	}
}
