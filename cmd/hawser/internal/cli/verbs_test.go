package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/scrub"
)

// A keeper is the Backend behind the verbs that look after nodes and disks.
type keeper struct {
	asked string
	lost  []string
}

func (k *keeper) ask(what string, req any) error {
	k.asked = fmt.Sprintf("%s %+v", what, req)
	return nil
}

func (k *keeper) Join(_ context.Context, r api.JoinRequest) error { return k.ask("join", r) }

func (k *keeper) DrainNode(_ context.Context, r api.NodeRequest) error {
	return k.ask("drain node", r)
}

func (k *keeper) RemoveNode(_ context.Context, r api.NodeRequest) (api.Consequences, error) {
	return k.consequences(k.ask("remove node", r), r.Force)
}

func (k *keeper) DrainDisk(_ context.Context, r api.DiskRequest) error {
	return k.ask("drain disk", r)
}

func (k *keeper) AddDisk(_ context.Context, r api.FolderRequest) (api.Disk, error) {
	return api.Disk{Folder: r.Folder, Store: 9, Before: len(k.lost) > 0}, k.ask("add disk", r)
}

// DiskNeeded says each of what is left once.
func (k *keeper) DiskNeeded(_ context.Context, r api.DiskRequest) (c api.Consequences, err error) {
	if r.Store == 7 {
		return c, errors.New("there is no disk 7")
	}
	if strings.HasPrefix(k.asked, "drain disk") && len(k.lost) > 0 {
		c.Reasons, k.lost = k.lost[:1], k.lost[1:]
	}
	return c, nil
}

func (k *keeper) RemoveDisk(_ context.Context, r api.DiskRequest) (api.Consequences, error) {
	return k.consequences(k.ask("remove disk", r), r.Force)
}

func (k *keeper) consequences(err error, force bool) (api.Consequences, error) {
	if len(k.lost) > 0 && !force {
		err = errors.New("refused: " + strings.Join(k.lost, "; "))
	}
	return api.Consequences{Reasons: k.lost}, err
}

func (k *keeper) SafeToStop(_ context.Context, node string) (api.Consequences, error) {
	return api.Consequences{Reasons: k.lost}, k.ask("safe", node)
}

func (k *keeper) RackSafeToStop(_ context.Context, rack string) (api.Consequences, error) {
	return api.Consequences{Reasons: k.lost}, k.ask("safe rack", rack)
}

var plannedMoves = []api.VolumeMoves{
	{Volume: "main", Moves: []repair.Move{{Set: repair.Set{ID: 3, Bytes: 5 << 20}, Reason: repair.Balance, From: 1, To: 4}}},
	{Volume: "scratch"},
}

func (k *keeper) Rebalance(_ context.Context, r api.RebalanceRequest) ([]api.VolumeMoves, error) {
	return plannedMoves, k.ask("rebalance", r)
}

func (k *keeper) PreviewRebalance(context.Context) ([]api.VolumeMoves, error) {
	return plannedMoves, k.ask("preview", "rebalance")
}

func (k *keeper) Volumes(context.Context) ([]api.Volume, error) {
	until := time.Date(2026, 12, 18, 9, 0, 0, 0, time.UTC)
	return []api.Volume{
		{Name: "main", ID: 1, Consistency: "strict", Copies: 3, Files: 7, Bytes: 5 << 20, State: "live"},
		{Name: "main", ID: 2, Consistency: "relaxed", Copies: 2, Files: 9, State: "deleted", Until: &until},
	}, nil
}

func (k *keeper) DeleteVolume(_ context.Context, r api.VolumeRequest) (api.Volume, error) {
	until := time.Date(2026, 12, 18, 9, 0, 0, 0, time.UTC)
	v := api.Volume{Name: r.Volume, ID: 1, State: "deleted", Until: &until}
	if r.Now {
		v.State, v.Until = "purged", nil
	}
	return v, k.ask("delete volume", r)
}

func (k *keeper) UndeleteVolume(_ context.Context, r api.VolumeRequest) (api.Volume, error) {
	return api.Volume{Name: "main", ID: 1}, k.ask("undelete volume", r)
}

func (k *keeper) RepairStatus(context.Context) ([]api.VolumeRepair, error) {
	return []api.VolumeRepair{
		{Volume: "main", Leader: "n1", Status: repair.Status{
			Moves: []repair.MoveStatus{{Set: 3, Reason: "repair", From: 2, To: 4, Blobs: 118, AllBlobs: 512, Bytes: 472 << 20, AllBytes: 2 << 30, Rate: 46 << 20}},
			Waits: []repair.WaitStatus{
				{Set: 7, Reason: "repair", From: 2, Blobs: 480, Bytes: 1 << 30},
				{Set: 9, Reason: "widen", Why: "no other disk can take its data", Blobs: 1, Bytes: 4096},
			},
		}},
		{Volume: "scratch"},
		{Volume: "old", Error: "its leader does not answer"},
	}, nil
}

func (k *keeper) Scrub(_ context.Context, r api.ScrubRequest, report func(api.ScrubEvent)) (api.ScrubSummary, error) {
	report(api.ScrubEvent{Progress: "reading"})
	sum := api.ScrubSummary{Copies: 100, Bytes: 1 << 30, Bad: 2, Missing: 1, Repaired: 3, Stores: []cluster.StoreID{1, 2}}
	if len(k.lost) > 0 {
		report(api.ScrubEvent{Problem: "a copy"})
		sum.Repaired, sum.Failed, sum.Skipped = 2, 1, []cluster.StoreID{2}
	}
	var name string
	if r.FilePath != nil {
		name = r.Exact()
	}
	return sum, k.ask("scrub", fmt.Sprintf("{Path:%s Node:%s Store:%d}", name, r.Node, r.Store))
}

func (k *keeper) ScrubStatus(context.Context) ([]api.NodeScrubs, error) {
	day := time.Now().Add(-25 * time.Hour)
	return []api.NodeScrubs{
		{Node: "n1", Stores: []scrub.Status{
			{Store: 1, State: scrub.State{Began: day, Ended: day, Counts: scrub.Counts{Copies: 41022}}},
			{Store: 2, Running: true, Done: 0.25, Rate: 32 << 20, Fault: "the disk is full", State: scrub.State{
				Began: day, Counts: scrub.Counts{Copies: 7, Bad: 2, Repaired: 1}, Lost: 3,
				Problems: []scrub.Problem{{Key: cluster.BlobKey{Group: 1, Blob: cluster.MakeBlobID(2, 5)}, Text: "is damaged, and could not be repaired"}},
			}},
			{Store: 3},
		}},
		{Node: "n2", Error: "it does not answer"},
	}, nil
}

func (k *keeper) File(_ context.Context, path string, verify bool) (api.File, error) {
	f := api.File{
		Path: path, Volume: "main", Ino: 7, Type: "file", Size: 5 << 20, Used: 4 << 20, Class: "strict, copies=2",
		Extents: []api.FileExtent{{Off: 0, Len: 4 << 20, Blob: "2-5"}, {Off: 4 << 20, Len: 100, Inline: true}},
		Blobs: []api.FileBlob{{Blob: "2-5", Len: 4 << 20, CRC: 0xabc, Refs: 1, Set: 3, State: "writable", Need: 1, Copies: []api.FileCopy{
			{Store: 1, Node: "n1", Health: "verified", There: true}, {Store: 2, Node: "n2", Health: "verified", There: true},
		}}},
		Health: api.FileRedundancy{Whole: 1},
	}
	if len(k.lost) > 0 {
		f.Blobs[0].Copies[1] = api.FileCopy{Store: 2, Node: "n2", Health: "damaged", Why: "checksum mismatch"}
		f.Health = api.FileRedundancy{Degraded: 1}
	}
	return f, k.ask("file", fmt.Sprint(path, " ", verify))
}

// TestKeepingVerbs: what each verb asks the server for, what it says, and when its
// exit status is not 0.
func TestKeepingVerbs(t *testing.T) {
	k := &keeper{}
	socket := filepath.Join(t.TempDir(), "s")
	s, err := api.Listen(socket, endpointsOf(k), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var all bytes.Buffer
	for _, x := range []struct {
		args  string
		lost  string // what would be lost by it, or is damaged
		asked string
		fails string
	}{
		{args: "node add 10.0.0.1", asked: "join {Address:10.0.0.1:7420 Token:}"},
		{args: "node add 10.0.0.1:7420", asked: "join {Address:10.0.0.1:7420 Token:}"},
		{args: "node drain n2", asked: "drain node {Node:n2 Undo:false Force:false}"},
		{args: "node undrain n2", asked: "drain node {Node:n2 Undo:true Force:false}"},
		{args: "node remove n2", asked: "remove node {Node:n2 Undo:false Force:false}"},
		{args: "node remove n2", lost: "a vote", asked: "remove node {Node:n2 Undo:false Force:false}", fails: "a vote"},
		{args: "node remove n2 --force", lost: "a vote", asked: "remove node {Node:n2 Undo:false Force:true}"},
		{args: "node remove", fails: "missing argument NODE"},
		{args: "disk drain 4", asked: "drain disk {Store:4 Undo:false Force:false}"},
		{args: "disk undrain 4", asked: "drain disk {Store:4 Undo:true Force:false}"},
		{args: "disk remove 4", asked: "remove disk {Store:4 Undo:false Force:false}"},
		{args: "disk remove 4", lost: "a copy", asked: "remove disk {Store:4 Undo:false Force:false}", fails: "a copy"},
		{args: "disk remove 4 --force", lost: "a copy", asked: "remove disk {Store:4 Undo:false Force:true}"},
		{args: "disk add /d/4", asked: "add disk {Folder:/d/4 Replaces:0 AllowUnmounted:false}"},
		{args: "disk add /d/4", lost: "it was there", asked: "add disk {Folder:/d/4 Replaces:0 AllowUnmounted:false}"},
		{args: "disk replace 4 /d/5", lost: "3 sets have a copy there", asked: "remove disk {Store:4 Undo:false Force:false}"},
		{args: "disk replace 4 /d/5", asked: "remove disk {Store:4 Undo:false Force:false}"},
		{args: "disk replace 7 /d/5", fails: "no disk 7"},
		{args: "disk replace x /d/5", fails: "invalid disk number"},
		{args: "disk drain n2", fails: "invalid disk number"},
		{args: "disk remove 0", fails: "invalid disk number"},
		{args: "rebalance", asked: "rebalance {DryRun:false Stop:false}"},
		{args: "rebalance --dry-run", asked: "preview rebalance"},
		{args: "rebalance cancel", asked: "rebalance {DryRun:false Stop:true}"},
		{args: "rebalance -o yaml", fails: "text or json"},
		{args: "repair status"},
		{args: "safe-to-stop n2", asked: "safe n2"},
		{args: "safe-to-stop n2", lost: "a majority", asked: "safe n2", fails: "not safe to stop the node: a majority"},
		{args: "safe-to-stop n2 -o json", lost: "a majority", asked: "safe n2", fails: "a majority"},
		{args: "safe-to-stop --rack r1", asked: "safe rack r1"},
		{args: "safe-to-stop --rack r1", lost: "a majority", asked: "safe rack r1", fails: "not safe to stop the rack: a majority"},
		{args: "safe-to-stop n2 --rack r1", fails: "either NODE or --rack"},
		{args: "safe-to-stop", fails: "either NODE or --rack"},
		{args: "scrub", asked: "scrub {Path: Node: Store:0}"},
		{args: "scrub /main/a", asked: "scrub {Path:/main/a Node: Store:0}"},
		{args: "scrub --node n2", asked: "scrub {Path: Node:n2 Store:0}"},
		{args: "scrub --store 2", lost: "a copy", asked: "scrub {Path: Node: Store:2}", fails: "1 copies could not be repaired, 1 disks"},
		{args: "scrub status"},
		{args: "volume list"},
		{args: "volume delete main", fails: "not confirmed"},
		{args: "volume delete main --now", fails: "not confirmed"},
		{args: "volume delete none", fails: "there is no volume"},
		{args: "volume delete main --yes", asked: "delete volume {Volume:main Now:false As:}"},
		{args: "volume delete main --yes --now", asked: "delete volume {Volume:main Now:true As:}"},
		{args: "volume undelete 1 --as old", asked: "undelete volume {Volume:1 Now:false As:old}"},
		{args: "file /main/a", asked: "file /main/a false"},
		{args: "file /main/a --verify", lost: "a copy", asked: "file /main/a true", fails: "1 of the file's blobs lack a copy"},
	} {
		k.asked, k.lost = "", nil
		if x.lost != "" {
			k.lost = []string{x.lost}
		}
		out, _, err := run(append(strings.Fields(x.args), "--socket", socket)...)
		if k.asked != x.asked {
			t.Errorf("%s: asked %q, want %q", x.args, k.asked, x.asked)
		}
		if x.fails == "" && err != nil || x.fails != "" && (err == nil || !strings.Contains(err.Error(), x.fails)) {
			t.Errorf("%s: %v, want %q", x.args, err, x.fails)
		}
		fmt.Fprintf(&all, "$ hawser %s\n%s\n", x.args, out)
	}
	golden(t, "keeping.txt", all.String())
}

// TestRecoverText: what a recovery shows before it asks, and which of several
// nodes it names.
func TestRecoverText(t *testing.T) {
	plan := func(self cluster.NodeID, zero, main group.Position) member.RecoveryPlan {
		voters := []cluster.NodeID{"n1", "n2", "n3"}
		return member.RecoveryPlan{
			Self: self, Name: "lab", Dropped: []registry.Node{{ID: "n2"}, {ID: "n3"}},
			Groups: []member.GroupPlan{
				{ID: 0, Position: zero, Voters: voters},
				{ID: 1, Volume: "main", Position: main, Voters: voters, Newest: 1_800_000_000e9, Sets: 9, Unreadable: 2},
				{ID: 2, Volume: "scratch", Voters: voters, Empty: true},
			},
		}
	}
	at := func(term, index uint64) group.Position { return group.Position{LastTerm: term, Last: index} }
	a, b := plan("n1", at(2, 30), at(3, 10)), plan("n2", at(2, 29), at(2, 99))
	var out bytes.Buffer
	writeRecovery(&out, a)
	a.Begun = true
	writeRecovery(&out, a)
	writeBest(&out, []member.RecoveryPlan{b, a})
	b.Groups[1].LastTerm = 4
	writeBest(&out, []member.RecoveryPlan{a, b})
	golden(t, "recover.txt", out.String())

	for _, x := range []struct {
		typed string
		ok    bool
	}{{"n1\n", true}, {" n1", true}, {"yes\n", false}, {"", false}} {
		var out bytes.Buffer
		if err := confirm(t.Context(), &out, strings.NewReader(x.typed), "this node", "n1"); (err == nil) != x.ok {
			t.Errorf("typed %q: %v", x.typed, err)
		}
	}
	for _, x := range []struct{ args, want string }{
		{"cluster recover --config /nonexistent/h.yaml", "/nonexistent/h.yaml"},
		{"cluster recover --dry-run /nonexistent/h.yaml", "/nonexistent/h.yaml"},
	} {
		if _, _, err := run(strings.Fields(x.args)...); err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: got %v, want an error with %q", x.args, err, x.want)
		}
	}
}
