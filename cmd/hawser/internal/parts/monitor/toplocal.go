package monitor

import (
	"net/netip"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/activity"
	"github.com/hawserfs/hawser/internal/optrace"
)

// A topRequest asks a node for its first clients, users and files, and also for the listed ones.
type topRequest struct {
	TopQuery
	Clients []netip.Addr   `json:"clients"`
	Users   []uint32       `json:"users"`
	Files   []optrace.File `json:"files"`
}

type topReply struct {
	Window    time.Duration                       `json:"window"`
	Total     activity.Stats                      `json:"total"`
	Untracked uint64                              `json:"untracked"`
	Volumes   map[cluster.VolumeID]activity.Stats `json:"volumes"`
	Clients   map[netip.Addr]activity.Stats       `json:"clients"`
	Users     map[uint32]activity.User            `json:"users"`
	Files     []fileCounts                        `json:"files"`
	Queues    []TopQueue                          `json:"queues"`
}

type fileCounts struct {
	optrace.File
	activity.Counts
	Parent cluster.Ino `json:"parent"`
}

func (m *Monitor) localTop(req topRequest) (topReply, error) {
	if !m.cfg.Activity {
		return topReply{}, errActivityOff
	}
	m.history.mu.RLock()
	defer m.history.mu.RUnlock()
	sum := m.Recorder.Summary()
	r := topReply{
		Window: m.history.lastWindow, Total: sum.Last, Untracked: sum.Untracked,
		Volumes: map[cluster.VolumeID]activity.Stats{}, Clients: m.topClients(req), Users: m.topUsers(req), Files: m.topFiles(req),
		Queues: slowestQueues(m.history.queues.last, req.Limit),
	}
	for id, a := range m.Recorder.Volumes() {
		if a.Last.Ops > 0 {
			r.Volumes[id] = a.Last
		}
	}
	return r, nil
}

func (m *Monitor) topClients(req topRequest) map[netip.Addr]activity.Stats {
	scores := map[netip.Addr]score{}
	m.Recorder.EachClient(func(addr netip.Addr, a *activity.Account) {
		if a.Last.Ops > 0 {
			scores[addr] = req.Sort.score(&a.Last)
		}
	})
	wanted, clients := union(highest(scores, req.Limit), req.Clients), map[netip.Addr]activity.Stats{}
	m.Recorder.EachClient(func(addr netip.Addr, a *activity.Account) {
		if wanted[addr] {
			clients[addr] = a.Last
		}
	})
	return clients
}

func (m *Monitor) topUsers(req topRequest) map[uint32]activity.User {
	all, scores, users := m.Recorder.Users(), map[uint32]score{}, map[uint32]activity.User{}
	for uid, u := range all {
		scores[uid] = req.Sort.score(&u.Stats)
	}
	for uid := range union(highest(scores, req.Limit), req.Users) {
		if u := all[uid]; u != nil {
			users[uid] = *u
		}
	}
	return users
}

func (m *Monitor) topFiles(req topRequest) (files []fileCounts) {
	counts, scores := m.Recorder.Files(), map[optrace.File]score{}
	for f, c := range counts {
		scores[f] = req.Sort.score(&activity.Stats{Counts: c})
	}
	for f := range union(highest(scores, req.Limit), req.Files) {
		files = append(files, fileCounts{f, counts[f], m.Parents.Get(f)})
	}
	return files
}

func union[K comparable](a, b []K) map[K]bool {
	set := map[K]bool{}
	for _, key := range slices.Concat(a, b) {
		set[key] = true
	}
	return set
}
