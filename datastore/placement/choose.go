package placement

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// A rank orders replica sets by preference. Lower is better.
type rank int64

// What each drawback adds to a rank. Each outweighs any number of those before it.
const (
	remoteRank  rank = 1       // no member is on this node
	aheadRank   rank = 1 << 1  // a member is fuller than most stores
	suspectRank rank = 1 << 6  // a member was recently slow or returned an error
	slowRank    rank = 1 << 12 // a member is far slower than its peers
	reserveRank rank = 1 << 18 // a member has room only for upkeep, which is the reserve of repair
	missingRank rank = 1 << 24 // a copy is missing
	failedRank  rank = 1 << 30 // a member is unreachable or has failed
)

// suspect reports whether the set has a suspect, slow or failed member, or one that is full for clients.
func (r rank) suspect() bool { return r >= failedRank || r%missingRank >= suspectRank }

// ahead reports whether the set has a member that is fuller than most stores.
func (r rank) ahead() bool { return r%suspectRank >= aheadRank }

// choose returns the set of the best rank that is not in tried; of two random
// equals the less loaded wins. Sets with a member that is down or full are left
// out. It chooses a reduced set when a store is unavailable, not slow or full.
func (p *Placement) choose(sets []SetInfo, tried []cluster.ReplicaSetID, upkeep bool) (SetInfo, bool) {
	const worst = rank(1 << 40)
	best, n := worst, 0
	ranks := make([]rank, len(sets))
	for i := range sets {
		ranks[i] = worst
		if slices.Contains(tried, sets[i].ID) {
			continue
		}
		if r, ok := p.rank(&sets[i], upkeep); ok {
			ranks[i] = r
			switch {
			case r < best:
				best, n = r, 1
			case r == best:
				n++
			}
		}
	}
	if n == 0 {
		return SetInfo{}, false
	}
	nth := func(k int) *SetInfo {
		for i := range sets {
			if ranks[i] == best {
				if k == 0 {
					return &sets[i]
				}
				k--
			}
		}
		return nil
	}
	a := nth(p.cfg.Rand(n))
	if n > 1 {
		if b := nth(p.cfg.Rand(n)); p.loadOf(b) < p.loadOf(a) {
			a = b
		}
	}
	if a.reduced() && !p.mayReduce(sets, len(a.Members), upkeep) {
		return SetInfo{}, false
	}
	return *a, true
}

// reduced reports whether the set has fewer members than its class asks for.
func (s *SetInfo) reduced() bool { return len(s.Members) < int(s.Copies) }

// mayReduce reports whether a set of only width members may be used: there is no
// larger set, or none of them is usable and one has an unavailable member.
func (p *Placement) mayReduce(sets []SetInfo, width int, upkeep bool) bool {
	larger, outage := false, false
	for i := range sets {
		if len(sets[i].Members) <= width {
			continue
		}
		larger = true
		if slices.ContainsFunc(sets[i].Members, p.unavailable) {
			outage = true
		} else if _, usable := p.rank(&sets[i], upkeep); usable {
			return false
		}
	}
	return outage || !larger
}

// up reports whether a put may try a store.
func (p *Placement) up(id cluster.StoreID) bool {
	if _, up := p.cfg.Map.Addr(id); up || p.cfg.Client.Local(id) {
		return true
	}
	return !p.cfg.Monitor.Status(id).Down && !p.stores.get(id).failed.isSet()
}

// full reports whether a store has reached its watermark.
func (p *Placement) full(id cluster.StoreID, upkeep bool) bool {
	return p.stores.get(id).isFull(p.cfg.Suspect, upkeep) || !upkeep && p.cfg.Monitor.Status(id).Full
}

func (p *Placement) rank(s *SetInfo, upkeep bool) (rank, bool) {
	if len(s.Members) == 0 {
		return 0, false
	}
	r := missingRank * rank(max(0, int(s.Copies)-len(s.Members)))
	local := false
	for _, id := range s.Members {
		isLocal := p.cfg.Client.Local(id)
		_, heard := p.cfg.Map.Addr(id)
		late := !heard && !isLocal
		if late && !p.up(id) {
			return 0, false
		}
		st, status := p.stores.get(id), p.cfg.Monitor.Status(id)
		fullForClients := status.Full || st.isFull(p.cfg.Suspect, false)
		if upkeep && st.isFull(p.cfg.Suspect, true) || !upkeep && fullForClients {
			return 0, false
		}
		if st.failed.within(p.cfg.Suspect) {
			r += failedRank
		} else if late || st.suspect(p.cfg.Suspect) {
			r += suspectRank
		}
		if status.Slow {
			r += slowRank
		}
		if fullForClients {
			r += reserveRank
		}
		if status.Ahead {
			r += aheadRank
		}
		local = local || isLocal
	}
	if !local || !p.favorsLocal(s) {
		r += remoteRank
	}
	return r, true
}

// favorsLocal reports whether sets of the kind of s are preferred for having a member on this
// node. They are not if the volume uses less than half of the stores. It may then have just one
// of this node's, which would get a copy of everything that the node writes.
func (p *Placement) favorsLocal(s *SetInfo) bool {
	return s.Breadth == 0 || 2*int(s.Breadth) >= p.cfg.Monitor.Usable(s.Disk)
}

// noSetReason returns the reason why none of sets can be chosen. It is ENOSPC if there are no stores, or
// if a set whose members are all up is full and no store's return would bring space. It is EAGAIN
// if stores are down, or if the sets of an existing disk class have not been created yet. Both
// are temporary, and ENOSPC would make the client discard its data needlessly.
func (p *Placement) noSetReason(sets []SetInfo, disk cluster.DiskClass, upkeep bool) cluster.Errno {
	if len(sets) == 0 {
		if p.cfg.Monitor.Has(disk) {
			return cluster.EAGAIN
		}
		return cluster.ENOSPC
	}
	if p.spaceIsDown(sets, upkeep) {
		return cluster.EAGAIN
	}
	for i := range sets {
		up, full := true, false
		for _, id := range sets[i].Members {
			up = up && p.up(id)
			full = full || p.full(id, upkeep)
		}
		if up && full {
			return cluster.ENOSPC
		}
	}
	return cluster.EAGAIN
}

// spaceIsDown reports whether one of the widest sets has space, but also a member that is down.
// Narrower sets do not count, because they cannot be used once all stores are back.
func (p *Placement) spaceIsDown(sets []SetInfo, upkeep bool) bool {
	width := 0
	for i := range sets {
		width = max(width, len(sets[i].Members))
	}
	return slices.ContainsFunc(sets, func(s SetInfo) bool {
		return len(s.Members) == width && p.hasSpace(&s, upkeep) &&
			slices.ContainsFunc(s.Members, func(id cluster.StoreID) bool { return !p.up(id) })
	})
}

// hasSpace reports whether all members of a set have space, even if some are down. A lost store
// has none, because a writer could wait for it for ever.
func (p *Placement) hasSpace(s *SetInfo, upkeep bool) bool {
	return !slices.ContainsFunc(s.Members, func(id cluster.StoreID) bool {
		return p.cfg.Monitor.Status(id).Lost || p.full(id, upkeep)
	})
}

// loadOf returns the load of the set's busiest member, because a put waits for the slowest one.
func (p *Placement) loadOf(s *SetInfo) (l int64) {
	for _, id := range s.Members {
		l = max(l, p.stores.get(id).load())
	}
	return l
}
