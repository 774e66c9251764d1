package vfs_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

// A seal that starts during an operation waits for it, and refuses the next one.
func TestSealWaitsForSteps(t *testing.T) {
	for name, tc := range map[string]struct {
		step int // the seal starts before this command
		run  func(e *env, f vfs.File) error
	}{
		"truncate": {2, func(e *env, f vfs.File) error {
			_, err := e.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetSize}, false)
			return err
		}},
		"deallocate": {2, func(e *env, f vfs.File) error { return e.Deallocate(req(), f, 0, 1<<40) }},
		"clone":      {1, func(e *env, f vfs.File) error { return e.Clone(req(), f, 0, f, 1<<40, 4096) }},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				e := &sealEnv{a: newEnv(t, relaxed, func(c *vfs.Config) { c.ReleaseEvery = time.Hour })}
				f, step := e.a.fragmented(0o644), 0
				e.a.group.faults(func(cmd []byte) fault {
					if env, _, _ := fsm.ParseCommand(cmd); env.Kind != volume.KindPunch && env.Kind != volume.KindClone {
						return none
					}
					if step++; step == tc.step {
						e.seal()
						time.Sleep(1500 * time.Millisecond)
						if err := tc.run(e.a, f); !errors.Is(err, cluster.EROFS) {
							t.Errorf("operation on a marked file: got %v, want EROFS", err)
						}
					}
					return none
				})
				if err := tc.run(e.a, f); err != nil {
					t.Fatalf("operation that began before the seal: %v", err)
				}
				e.after(2*time.Second, volume.Sealed)
			})
		})
	}
}
