package datapath

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/vfs"
)

const (
	// maxFreeDelay is the longest Config.FreeDelay for which clients are kept waiting.
	maxFreeDelay = 5 * time.Minute
	// surveyTimeout bounds the wait for a node's report.
	surveyTimeout = 2 * time.Second
	// surveyAge is how long a survey serves health and the writes that wait.
	surveyAge = 3 * time.Second
	// healthWait bounds the wait of health for a survey.
	healthWait = 500 * time.Millisecond
	// outlookPeriod is the least time for which space is expected after a survey has found it. That
	// bridges an election, and the time until the writers learn that a store has room again.
	outlookPeriod = 10 * time.Second
)

// Returning decides whether a write that finds the disks full would fit once the garbage is freed.
// It surveys all nodes, because the volumes of all pools share the disks. It does so only when a
// write lacks space. Bins count as garbage, because they are freed for a writer that waits.
type Returning struct {
	path      *Path
	local     *blob.Server
	freeDelay time.Duration
	collected func(cluster.VolumeID) uint64
	behind    func(cluster.VolumeID) []cluster.StoreID

	reports   rounds[spaceReport]
	estimates map[cluster.VolumeID]estimate // owned by the running round of reports
	surveys   rounds[bool]                  // the result says that no node was too slow
	waits     spaceWaits

	weighings rounds[*weighing]
	weighed   atomic.Pointer[weighing]
	open      context.Context // ends with Close
	cancel    context.CancelFunc

	relieving sync.Mutex
	offers    atomic.Pointer[[]offer] // of the last survey, oldest first
	unsent    atomic.Pointer[demand]  // the next survey carries it to all nodes

	mu       sync.Mutex
	surveyed time.Time // when the last survey was requested
	// outlooks holds the greatest free space that the surveys of the last two periods have
	// predicted, for the stores that are gaining space. The current period is first.
	outlooks [2]outlook
}

type outlook struct {
	began  time.Time
	stores map[cluster.StoreID]segment.Usage
	rooms  map[cluster.StoreID]segment.Room // of all stores, with the coming space as Dead
}

// A forecast returns the capacity and the future free space of a store, or zeros.
type forecast func(cluster.StoreID) segment.Usage

// A spaceReport is the reply of peer.ServiceGarbage.
type spaceReport struct {
	Garbage storeBytes                       `json:"garbage"`        // of the volumes that the node leads
	Stores  map[cluster.StoreID]segment.Room `json:"stores"`         // the node's own
	Held    bool                             `json:"held,omitempty"` // some garbage may wait for the end of volume.HoldTime
	// Garbage is the most that may return, and includes the Offers. Coming is the part that returns without them.
	// Coming is measured where Garbage is guessed, so that a volume's activity on some disks hides no shortage of others.
	Coming storeBytes `json:"coming,omitzero"`
	Offers []offer    `json:"offers,omitempty"`
}

func newReturning(p *Path, cfg Config) *Returning {
	r := &Returning{path: p, local: cfg.Local, freeDelay: cfg.FreeDelay, collected: cfg.Collected, behind: cfg.Behind}
	r.reports.run, r.surveys.run, r.weighings.run = r.report, r.survey, r.weighBins
	r.open, r.cancel = context.WithCancel(context.Background())
	// A volume's new leader begins the delay again.
	r.waits.limit = 2*cfg.FreeDelay + time.Minute
	return r
}

// Handle serves peer.ServiceGarbage.
func (r *Returning) Handle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	var d demand
	if len(req.Body) > 0 && json.Unmarshal(req.Body, &d) != nil {
		return peer.Reply{}, cluster.EINVAL.Errorf("malformed request from %s", req.From)
	}
	return req.ServeJSON(ctx, func(ctx context.Context, _ peer.NoBody) (spaceReport, error) {
		r.obey(ctx, d)
		return r.reports.next(ctx)
	})
}

// Close waits until nothing reads the volumes and the stores any more.
func (r *Returning) Close() {
	r.cancel()
	r.surveys.close()
	r.reports.close()
	r.weighings.close()
}

func (r *Returning) report() spaceReport {
	report := r.estimateGarbage()
	report.Stores = map[cluster.StoreID]segment.Room{}
	for _, id := range r.local.Stores() {
		st, _ := r.local.Local(id)
		if measured, ok := st.(interface{ Room() segment.Room }); ok {
			report.Stores[id] = measured.Room()
		}
	}
	return report
}

// askNodes returns the reports of the nodes. That of a node which does not answer is empty. inTime is
// false if the wait for one has timed out.
func (r *Returning) askNodes() (reports []spaceReport, inTime bool) {
	m := r.path.member
	records, err := m.Registry()
	if err != nil {
		return nil, true
	}
	ctx, cancel := context.WithTimeout(context.Background(), surveyTimeout)
	defer cancel()
	var d demand
	if unsent := r.unsent.Swap(nil); unsent != nil {
		d = *unsent
	}
	nodes := records.Nodes()
	reports = make([]spaceReport, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		switch {
		case node.ID == m.Self():
			wg.Go(func() {
				r.obey(ctx, d)
				reports[i], _ = r.reports.next(ctx)
			})
		case node.State != registry.NodeDown && node.State != registry.NodeRemoved && !m.LinkBroken(node.ID):
			to := peer.Target{Addr: node.PeerAddr, Service: peer.ServiceGarbage, Node: node.ID}
			wg.Go(func() { reports[i], _ = r.path.peer.CallJSON[spaceReport](ctx, to, d) })
		}
	}
	wg.Wait()
	return reports, ctx.Err() == nil
}

// survey adds the nodes' reports to the outlook.
func (r *Returning) survey() (inTime bool) {
	facts := r.path.Space.summary().stores
	reports, inTime := r.askNodes()
	garbage, coming := storeBytes{}, storeBytes{}
	var offers []offer
	for _, report := range reports {
		if report.Coming == nil { // release 0.8 frees its bins itself
			report.Coming = report.Garbage
		}
		garbage.addAll(report.Garbage)
		coming.addAll(report.Coming)
		offers = append(offers, report.Offers...)
		if report.Held {
			r.waits.restart()
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.outlooks[0].began) >= outlookPeriod {
		next := outlook{time.Now(), map[cluster.StoreID]segment.Usage{}, map[cluster.StoreID]segment.Room{}}
		r.outlooks = [2]outlook{next, r.outlooks[0]}
	}
	expected, rooms := r.outlooks[0].stores, r.outlooks[0].rooms
	for _, report := range reports {
		for id, room := range report.Stores {
			// A store that counts as full may have gained space since its last heartbeat.
			mayGain := garbage[id] > 0 || room.Dead > 0 || facts[id].Full
			if free := room.FreeAfter(garbage[id]); mayGain && free > expected[id].Free {
				expected[id] = segment.Usage{Capacity: room.Capacity, Free: free}
			}
			room.Dead += coming[id]
			keepRoomier(rooms, id, room)
		}
	}
	slices.SortStableFunc(offers, func(a, b offer) int { return cmp.Compare(a.Removed, b.Removed) })
	if !inTime { // the slow node may have garbage, or older bins
		offers = nil
	}
	r.offers.Store(&offers)
	return inTime
}

// keepRoomier stores the room of a store, unless rooms has one that will have more free space.
func keepRoomier(rooms map[cluster.StoreID]segment.Room, id cluster.StoreID, room segment.Room) {
	if room.FreeAfter(0) >= rooms[id].FreeAfter(0) {
		rooms[id] = room
	}
}

// expectedRooms returns the rooms of the stores, with the coming space as Dead.
func (r *Returning) expectedRooms() map[cluster.StoreID]segment.Room {
	r.mu.Lock()
	defer r.mu.Unlock()
	rooms := map[cluster.StoreID]segment.Room{}
	for _, o := range slices.Backward(r.outlooks[:]) {
		for id, room := range o.rooms {
			if time.Since(o.began) < 2*outlookPeriod {
				keepRoomier(rooms, id, room)
			}
		}
	}
	return rooms
}

// expected returns the capacity and the predicted free space of a store, or zeros if it gains no space.
func (r *Returning) expected(id cluster.StoreID) (u segment.Usage) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range r.outlooks {
		if time.Since(o.began) < 2*outlookPeriod && o.stores[id].Free > u.Free {
			u = o.stores[id]
		}
	}
	return u
}

// takeSurveyTurn reports whether the last survey is too old. The caller then requests the next.
func (r *Returning) takeSurveyTurn() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := time.Since(r.surveyed) >= surveyAge
	if due {
		r.surveyed = time.Now()
	}
	return due
}

func (r *Returning) enabled() bool { return r.freeDelay <= maxFreeDelay }

// willFit reports whether a put would find a replica set by a forecast.
func (r *Returning) willFit(f forecast, g cluster.GroupID, o placement.Options) bool {
	marks := r.path.Space.marks()
	return r.path.Placement.FitsAfter(g, o, func(id cluster.StoreID) bool {
		u := f(id)
		return u.Free > 0 && !marks.Full(u, o.Upkeep)
	})
}

// available returns the available space of Space.Fit by a forecast.
func (r *Returning) available(f forecast, id cluster.VolumeID, class cluster.Class) uint64 {
	views, _ := r.path.Space.views()
	views = slices.Clone(views)
	for i := range views {
		views[i].Free = max(views[i].Free, f(views[i].ID).Free)
	}
	future := Space{marks: r.path.Space.marks, views: func() ([]member.StoreView, bool) { return views, true }}
	_, _, avail := future.Fit(id, class)
	return avail
}

// Expected reports for health whether the writes with a policy, which lack space now, will fit.
func (r *Returning) Expected(id cluster.VolumeID, policy cluster.Replication) bool {
	if !r.enabled() {
		return false
	}
	if r.takeSurveyTurn() {
		ctx, cancel := context.WithTimeout(context.Background(), healthWait)
		defer cancel()
		_, _ = r.surveys.next(ctx) // without it, the earlier surveys decide
	}
	return r.willFit(r.expected, id, placement.Replicas(policy))
}

// ShouldWait reports whether a change that lacks space should wait, as vfs.Space.SpaceReturns describes.
func (r *Returning) ShouldWait(ctx context.Context, id cluster.VolumeID, file cluster.Attr, need uint64) bool {
	o := placement.Replicas(file.Class.Replication())
	o.Copies = max(1, o.Copies)
	return r.shouldWait(ctx, waiter{volume: id, file: file.Ino}, file.Change, file.Class, need, func(f forecast) bool {
		return r.willFit(f, id, o) && (need == 0 || need <= r.available(f, id, file.Class))
	})
}

// reviewPut implements placement.Config.Review. A write that was admitted can still find the disks
// full.
func (r *Returning) reviewPut(ctx context.Context, g cluster.GroupID, o placement.Options, err error) error {
	w := waiter{volume: g, puts: cluster.Replication{Copies: o.Copies, MinCopies: o.MinCopies, Disk: o.Disk}}
	if err == nil {
		r.waits.end(w)
		return nil
	}
	// A blob whose shards do not fit is put again as replicas.
	refused := errors.Is(err, cluster.ENOSPC) && o.Code.IsZero()
	if refused && r.shouldWait(ctx, w, 0, cluster.Class{Copies: o.Copies, Disk: o.Disk}, 0, func(f forecast) bool { return r.willFit(f, g, o) }) {
		return fmt.Errorf("%v: %w", err, vfs.ErrSpaceReturning)
	}
	return err
}

// shouldWait refuses only after a survey that began after the call, because the writer may just
// have removed a file. A node that was too slow for that survey may have garbage, so the writer waits for another.
func (r *Returning) shouldWait(ctx context.Context, w waiter, progress uint64, class cluster.Class, need uint64, willFit func(forecast) bool) bool {
	if !r.enabled() {
		return false
	}
	fits := !r.takeSurveyTurn() && willFit(r.expected)
	if !fits {
		inTime, err := r.surveys.next(ctx)
		fits = willFit(r.expected)
		if err == nil && inTime && !fits {
			r.waits.end(w)
			return false
		}
	}
	if fits { // bins do not yield to a writer that only waits for a slow node's report
		total, _, _ := r.path.Space.Fit(w.volume, class)
		r.relieve(ctx, shortage{volume: w.volume, class: class, ends: willFit, ample: need + total/scarceShare})
	}
	return r.waits.extend(w, progress)
}
