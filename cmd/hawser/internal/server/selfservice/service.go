package selfservice

import (
	"context"
	"encoding/json"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/twogen"
	"github.com/hawserfs/hawser/vfs"
)

// A user can make changeBurst changes at once, and then one in each changeInterval. Further ones wait, so that
// a loop does not push the administrators' entries out of the audit log.
const (
	changeBurst    = 100
	changeInterval = 10 * time.Second
	maxChangers    = 4096 // users whose recent changes a node counts
)

// Config holds the components that a Service uses.
type Config struct {
	Member *member.Node
	Audit  *audit.Log
	// Admit waits for a user's turn while the disk of the metadata is saturated.
	Admit func(ctx context.Context, uid uint32)
	// Warm loads the files below root that a user can read, and returns a result for each node.
	Warm func(ctx context.Context, v *member.Volume, root cluster.Attr, user warm.User) ([]api.WarmResult, error)
	// AnnounceEpoch has the other nodes call ShareEpoch.
	AnnounceEpoch func(ctx context.Context, dir vfs.File, uid uint32) error
}

// A Service is the vfs.Controller of a node.
type Service struct {
	cfg   Config
	tasks *taskTable

	mu      sync.Mutex
	changes map[uint32]*rate.Limiter // by user
	epochs  twogen.Map[taskKey, *epoch]
}

// New returns a Service, which the caller must close.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, tasks: newTaskTable(), changes: map[uint32]*rate.Limiter{}}
}

// Close cancels the reports that are being computed, and waits for them.
func (s *Service) Close() { s.tasks.close() }

// volume returns the volume of a call. One that is moving or being recovered is not open yet, so the client retries.
func (s *Service) volume(call *vfs.ControlCall) (*member.Volume, error) {
	v, err := s.cfg.Member.Volume(call.Dir.Volume)
	if err != nil {
		return nil, cluster.EAGAIN
	}
	return v, nil
}

// pathOf returns the path of a directory in its volume.
func pathOf(v volume.View, dir cluster.Ino) (string, error) {
	path, ok := v.DirPaths([]cluster.Ino{dir})[dir]
	if !ok {
		return "", cluster.EAGAIN // it has just been moved or removed
	}
	return path, nil
}

// A changeRecord is the request of a change in the audit log.
type changeRecord struct {
	Path    string `json:"path"`
	Setting string `json:"setting,omitempty"`
}

// Change implements vfs.Controller.
func (s *Service) Change(_ context.Context, call vfs.ControlCall, cmd fsm.Body, commit func(fsm.Body) error) error {
	v, err := s.volume(&call)
	if err != nil {
		return err
	}
	if !s.admitChange(call.Cred.UID) {
		return cluster.EAGAIN
	}
	dir, err := pathOf(v.View(), call.Dir.Ino)
	if err != nil {
		return err
	}
	path := "/" + v.Name() + dir
	action, run := "self-service unseal", func() error { return commit(cmd) }
	record := changeRecord{Path: bytename.Escape(path)}
	switch c := cmd.(type) {
	case volume.SetClass:
		if err := volume.CheckClassLevel(c.Class, s.cfg.Member.Level()); err != nil {
			return err
		}
		action, record.Setting = "self-service class", call.Name
	case volume.BeginSeal:
		c.Path = path
		action, run = "self-service seal", func() error { return s.beginSeal(v, dir, c, commit) }
	}
	request, err := json.Marshal(record)
	if err != nil {
		return err
	}
	return s.cfg.Audit.Record(&audit.Caller{UID: call.Cred.UID, GID: call.Cred.GID, Address: call.Client}, action, request, run)
}

// beginSeal commits the seal of the directory at a path in its volume. A rule that arrives meanwhile ends the seal itself.
func (s *Service) beginSeal(vol *member.Volume, dir string, c volume.BeginSeal, commit func(fsm.Body) error) error {
	v := vol.View()
	switch {
	case len(c.Path) > volume.MaxSealPath:
		return cluster.ENAMETOOLONG
	case lifecycle.Reaches(v, dir):
		return cluster.EPERM.Errorf("a lifecycle or purge rule covers the tree")
	case lifecycle.BeingFilled(v, dir):
		return cluster.EPERM.Errorf("an import or a migration is filling the tree")
	case s.exported(vol).anyBelow(v, c.Dir):
		return cluster.EPERM.Errorf("the tree contains an exported directory")
	}
	return commit(c)
}

// admitChange reports whether a user may make a change now, and counts it.
func (s *Service) admitChange(uid uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changes[uid] == nil {
		maps.DeleteFunc(s.changes, func(_ uint32, l *rate.Limiter) bool { return l.Tokens() >= changeBurst })
		if len(s.changes) >= maxChangers {
			return false
		}
		s.changes[uid] = rate.NewLimiter(rate.Every(changeInterval), changeBurst)
	}
	return s.changes[uid].Allow()
}
