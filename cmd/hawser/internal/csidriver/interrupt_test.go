package csidriver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// An interruption lets one admin request take effect, and loses its reply, as a failover can.
type interruption struct {
	at   int // the number of that request, from 1
	sent int
}

func (i *interruption) hit() bool { return i.sent >= i.at }

// interrupted returns a controller whose requests meet an interruption. It uses the node's socket,
// which saves a TLS handshake for each.
func (f *fixture) interrupted(i *interruption) *Controller {
	previous := ""
	return NewController(f.admin.Intercept(func(ctx context.Context, c *api.Call, next func(context.Context) error) error {
		if i.hit() { // only a call that stops here leaves what a crash of the driver would
			f.t.Errorf("the call went on to %s after it lost the reply to %s", c.Route.Name, previous)
		}
		err := next(ctx)
		if c.Route.Name == "Snapshots" && previous == c.Route.Name { // the number of polls depends on timing
			return err
		}
		previous = c.Route.Name
		if i.sent++; i.hit() {
			return errors.New("lost the connection")
		}
		return err
	}))
}

// An interruptedCall is a call for the claim or the snapshot of a name.
type interruptedCall struct {
	prepare func(name string) // may be nil
	call    func(c *Controller, name string) error
	want    codes.Code
	check   func(name string)
}

// atEveryRequest interrupts a call at each of its requests in turn, with a new name each time.
// It then repeats the call on another controller, and checks the result.
func (f *fixture) atEveryRequest(prefix string, x interruptedCall) {
	for at := 1; ; at++ {
		name, i, want := fmt.Sprint(prefix, at), interruption{at: at}, x.want
		if x.prepare != nil {
			x.prepare(name)
		}
		err := x.call(f.interrupted(&i), name)
		if i.hit() {
			want = codes.Unavailable // after a final code, Kubernetes would take the outcome for known
		} else if at == 1 {
			f.t.Fatalf("%s made no request", prefix)
		}
		if codeOf(err) != want {
			f.t.Fatalf("%s: got %v, want %v", name, err, want)
		}
		if err := x.call(f.Controller, name); codeOf(err) != x.want {
			f.t.Fatalf("%s, repeated: got %v, want %v", name, err, x.want)
		}
		if x.check(name); !i.hit() {
			return
		}
	}
}

// wantGone checks that neither a claim nor the snapshot for cloning it remains.
func (f *fixture) wantGone(name string) {
	if f.has(claim{root, name}.dir()) || f.snapshotCount() != 0 {
		f.t.Errorf("%s or its snapshot remains", name)
	}
}

func TestInterruptedProvisioning(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	f, ctx := start(t), t.Context()
	source := f.filled("source")
	f.atEveryRequest("oversized", interruptedCall{
		call: func(c *Controller, name string) error {
			_, err := c.CreateVolume(ctx, request(name, cloneOf(source), "files", "4"))
			return err
		},
		want: codes.OutOfRange, check: f.wantGone,
	})
	snapshot, err := f.CreateSnapshot(ctx, &csi.CreateSnapshotRequest{Name: "s", SourceVolumeId: source.id()})
	must(t, err)
	for kind, from := range map[string]*csi.VolumeContentSource{"empty": nil, "clone": cloneOf(source), "restore": restoreOf(snapshot.Snapshot.SnapshotId)} {
		f.atEveryRequest(kind, interruptedCall{
			call: func(c *Controller, name string) error {
				_, err := c.CreateVolume(ctx, request(name, from, "readahead", "16MiB"))
				return err
			},
			check: func(name string) {
				x, files := claim{root, name}, uint64(3)
				if from != nil {
					files += 3
				}
				q, err := f.admin.Quota(ctx, api.QuotaRequest{Path: x.dir()})
				must(t, err)
				class, err := f.admin.Class(ctx, x.data())
				must(t, err)
				if q.Size != 1<<20 || !q.Counting && q.UsedFiles != files || class.ReadAhead != "16MiB" || f.has(x.data()+"/c") != (from != nil) || f.snapshotCount() != 1 {
					t.Errorf("%s has the quota %+v and the class %+v, and there are %d snapshots", name, q, class, f.snapshotCount())
				}
			},
		})
	}
}

func TestInterruptedDeletion(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	f, ctx := start(t), t.Context()
	source := f.filled("source")
	deleteVolume := func(c *Controller, name string) error {
		_, err := c.DeleteVolume(ctx, &csi.DeleteVolumeRequest{VolumeId: claim{root, name}.id()})
		return err
	}
	f.atEveryRequest("complete", interruptedCall{prepare: func(name string) { f.filled(name) }, call: deleteVolume, check: f.wantGone})

	// A clone is deleted in each of its unfinished states. Its restore can end during the call.
	for at := 1; ; at++ {
		i := interruption{at: at}
		_, _ = f.interrupted(&i).CreateVolume(ctx, request("unfinished", cloneOf(source)))
		testtier.Retry(t, "the deletion", func() error { return deleteVolume(f.Controller, "unfinished") })
		if f.wantGone("unfinished"); !i.hit() {
			break
		}
	}
	if !f.has(source.data() + "/c") {
		t.Error("the source has lost its files")
	}
}

func TestInterruptedChanges(t *testing.T) {
	t.Parallel()
	f, ctx := start(t), t.Context()
	x, size := f.filled("a"), int64(1<<20)
	f.atEveryRequest("expand", interruptedCall{
		prepare: func(string) { size += 1 << 20 },
		call: func(c *Controller, _ string) error {
			_, err := c.ControllerExpandVolume(ctx, &csi.ControllerExpandVolumeRequest{VolumeId: x.id(), CapacityRange: &csi.CapacityRange{RequiredBytes: size}})
			return err
		},
		check: func(name string) {
			if q, err := f.admin.Quota(ctx, api.QuotaRequest{Path: x.dir()}); err != nil || q.Size != uint64(size) {
				t.Errorf("%s: got %+v, %v", name, q, err)
			}
		},
	})

	const node = "10.0.0.1"
	publish := func(c *Controller, _ string) error {
		return publishOn(ctx, c, x, node, capability(csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER))
	}
	unpublish := func(c *Controller, _ string) error {
		_, err := c.ControllerUnpublishVolume(ctx, &csi.ControllerUnpublishVolumeRequest{VolumeId: x.id(), NodeId: node})
		return err
	}
	exportedTo := func(rules ...string) func(string) {
		return func(name string) {
			e, err := f.admin.Export(ctx, x.data())
			if must(t, err); (e == nil) != (rules == nil) || e != nil && !slices.Equal(e.Clients, rules) {
				t.Errorf("%s: the export is %+v", name, e)
			}
		}
	}
	after := func(call func(*Controller, string) error) func(string) {
		return func(name string) { must(t, call(f.Controller, name)) }
	}
	f.atEveryRequest("publish", interruptedCall{prepare: after(unpublish), call: publish, check: exportedTo(node + "(no_root_squash,no_rdma,rw)")})
	f.atEveryRequest("unpublish", interruptedCall{prepare: after(publish), call: unpublish, check: exportedTo()})

	createSnapshot := func(c *Controller, name string) error {
		_, err := c.CreateSnapshot(ctx, &csi.CreateSnapshotRequest{Name: name, SourceVolumeId: x.id()})
		return err
	}
	deleteSnapshot := func(c *Controller, name string) error {
		_, err := c.DeleteSnapshot(ctx, &csi.DeleteSnapshotRequest{SnapshotId: claimSnapshot{x, name}.id()})
		return err
	}
	snapshots := 0
	counted := func(added int) func(string) {
		return func(name string) {
			if snapshots += added; f.snapshotCount() != snapshots {
				t.Errorf("%s: there are %d snapshots, want %d", name, f.snapshotCount(), snapshots)
			}
		}
	}
	f.atEveryRequest("snapshot", interruptedCall{call: createSnapshot, check: counted(1)})
	f.atEveryRequest("deleted", interruptedCall{prepare: after(createSnapshot), call: deleteSnapshot, check: counted(0)})
}
