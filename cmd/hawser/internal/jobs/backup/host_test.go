package backup

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A testHost is the cluster around a site. It records how the site's jobs store data.
type testHost struct {
	site    *site
	remotes map[string]cluster.RemoteID
	exports []Export
	above   []OuterDir
	rules   Rules // to save, or restored
	unfit   []Form
	paused  bool
	ssds    int
	busy    bool
	level   cluster.Level
	awaited []Form

	mu       sync.Mutex
	settled  map[cluster.Ino][]Form  // of each blob
	forms    map[cluster.BlobID]Form // of the settled blobs
	offsets  map[uint64]bool         // of those blobs
	uploaded int                     // bytes
}

// newHost gives a site a new host, whose remote "lake" has an id.
func (s *site) newHost(lake cluster.RemoteID) *testHost {
	h := &testHost{site: s, level: cluster.NewestLevel, remotes: map[string]cluster.RemoteID{"lake": lake}, settled: map[cluster.Ino][]Form{}, offsets: map[uint64]bool{}, forms: map[cluster.BlobID]Form{}}
	s.Host = h
	return h
}

var takeOver = SettingsRequest{TakeOver: true, Remotes: map[string]string{"lake": "lake"}}

// restoreWith requests the restore of a backup with its settings, or repeats that.
func (s *site) restoreWith(number uint64, req SettingsRequest) {
	must(s.repo().Restore(s.t.Context(), s, Options{Backup: number}, &req))
}

func (h *testHost) Level() cluster.Level                { return h.level }
func (h *testHost) Busy() bool                          { return h.busy }
func (h *testHost) Disks() (ssds, others int)           { return h.ssds, 0 }
func (h *testHost) Rules() Rules                        { return h.rules }
func (h *testHost) AwaitSets(_ context.Context, f Form) { h.awaited = append(h.awaited, f) }

func (h *testHost) Remotes() (map[string]cluster.RemoteID, error) {
	return h.remotes, h.site.injected()
}

func (h *testHost) Exports() ([]Export, []OuterDir, error) {
	return h.exports, h.above, h.site.injected()
}

func (h *testHost) Fits(f Form) (bool, error) {
	err := h.site.injected()
	return err == nil && !slices.Contains(h.unfit, f), err
}

func (h *testHost) PauseDeletions(context.Context) error {
	if err := h.site.injected(); err != nil {
		return err
	}
	h.paused = true
	return nil
}

func (h *testHost) RestoreRule(_ context.Context, rule Rule, _ RemoteMap) error {
	if err := h.site.injected(); err != nil {
		return err
	}
	if !h.paused && !rule.Paused {
		h.site.t.Errorf("the rule %s is restored before deletions are paused", rule.Name)
	}
	h.rules.Rules = append(h.rules.Rules, rule)
	return nil
}

func (h *testHost) PutSettled(ctx context.Context, c cluster.Class, ino cluster.Ino, off uint64, data [][]byte) (volume.NewBlob, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.settled[ino] = append(h.settled[ino], FormOf(c))
	h.offsets[off] = true
	blob, err := h.site.PutData(ctx, c, ino, off, data)
	h.forms[blob.ID] = FormOf(c)
	return blob, err
}

func (h *testHost) Upload(ctx context.Context, remote cluster.RemoteID, data []byte) (volume.Offload, error) {
	if err := h.site.injected(); err != nil {
		return volume.Offload{}, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.uploaded += len(data)
	blob, err := h.site.PutData(ctx, cluster.Class{}, 0, 0, [][]byte{data})
	sums := make([]uint32, (len(data)+volume.ObjectChunk-1)/volume.ObjectChunk)
	object := volume.Object{Remote: remote, Key: fmt.Sprint(blob.ID), Len: blob.Len, Sums: sums}
	return volume.Offload{To: blob.ID, CRC: blob.CRC, Object: object}, err
}

func (s *site) dir(parent cluster.Ino, name string, class cluster.Class) cluster.Ino {
	ino := s.make(volume.Create{Dir: parent, Name: name, Type: cluster.TypeDirectory})
	s.do(volume.SetClass{Ino: ino, Class: class})
	return ino
}

func (s *site) fileIn(dir cluster.Ino, name string, size int) cluster.Ino {
	ino := s.make(volume.Create{Dir: dir, Name: name, Type: cluster.TypeRegular})
	s.do(s.write(ino, 0, size))
	return ino
}

func (s *site) class(ino cluster.Ino) cluster.Class {
	a, _ := s.View().Inode(ino)
	return a.Class
}

// sealState returns the state of the seal that has marked an inode.
func (s *site) sealState(ino cluster.Ino) (state volume.SealState, sealed bool) {
	a, _ := s.View().Inode(ino)
	seal, ok := s.View().Seal(a.Seal)
	return seal.State, ok
}

// seal plays the parts of the job and of the front-end.
func (s *site) seal(dir cluster.Ino) { s.sealAs(volume.SealUser{}, dir) }

func (s *site) sealAs(user volume.SealUser, dir cluster.Ino) {
	s.do(volume.BeginSeal{Dir: dir, Path: "/main/sealed", User: user})
	a, _ := s.View().Inode(dir)
	for range 10 {
		switch state, _ := s.sealState(dir); state {
		case volume.Sealed:
			return
		case volume.SealFlushing:
			s.do(volume.ConfirmSeal{ID: a.Seal, State: state})
		}
		s.do(volume.AdvanceSeal{ID: a.Seal})
	}
	s.t.Fatal("the seal does not end")
}

func treeQuota(dir cluster.Ino) volume.QuotaTarget {
	return volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(dir)}
}

func hardLimit(bytes uint64) volume.Limits { return volume.Limits{Hard: volume.Usage{Bytes: bytes}} }
