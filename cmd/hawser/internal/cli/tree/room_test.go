package tree

import (
	"context"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

// TestRoom compares 100 MiB in several classes with some stores. A large store must not make up
// for small ones, and disks of another class must not count.
func TestRoom(t *testing.T) {
	const mib = 1 << 20
	ssd := func(free uint64) member.StoreStatus { return member.StoreStatus{Free: free * mib, Disk: "ssd"} }
	hdd := member.StoreStatus{Free: 50 * mib, Disk: "hdd"}
	for _, test := range []struct {
		form    backup.Form
		stores  []member.StoreStatus
		refusal string
	}{
		{backup.Form{Copies: 3}, []member.StoreStatus{ssd(101), ssd(101), ssd(101)}, ""},
		{backup.Form{Copies: 3}, []member.StoreStatus{ssd(101)}, ""},
		{backup.Form{Copies: 3}, []member.StoreStatus{ssd(9000), ssd(40), ssd(40)}, "300 MiB of space on the disks, and 180 MiB"},
		{backup.Form{Copies: 3, Code: cluster.Code{K: 2, M: 1}}, []member.StoreStatus{ssd(51), ssd(51), ssd(51)}, ""},
		{backup.Form{Copies: 1, Disk: cluster.HDD}, []member.StoreStatus{ssd(9000), hdd}, "the disks of class hdd"},
		{backup.Form{Copies: 1}, []member.StoreStatus{{Full: true}}, "--ignore-space"},
		{backup.Form{Copies: 1}, nil, ""},
	} {
		r := Room{shares: []backup.Share{{Form: test.form, Bytes: 100 * mib}}}
		err := r.checkStores(test.stores)
		if (err == nil) != (test.refusal == "") || err != nil && !strings.Contains(err.Error(), test.refusal) {
			t.Errorf("%v on %+v: got %v, want %q", test.form, test.stores, err, test.refusal)
		}
	}
}

// TestRestoreThatDoesNotFit has more cold data than the disks hold. A rehearsal must refuse
// before it starts any job, unless it ignores the space. A take-over must begin.
func TestRestoreThatDoesNotFit(t *testing.T) {
	cold := backup.Share{Copies: 1, Remote: 1, Bytes: 200 << 20}
	started := 0
	client := &api.Client{
		BeginClusterRestore: func(context.Context, api.BackupRequest) (api.ClusterRestore, error) {
			volumes, remotes := []backup.SavedVolume{{Name: "main"}}, map[string]string{"lake": "lake"}
			return api.ClusterRestore{Dump: "volumes: []", Volumes: volumes, Remotes: remotes}, nil
		},
		Status: func(context.Context) (api.Status, error) {
			return api.Status{Cluster: member.Status{Stores: []member.StoreStatus{{Free: 100 << 20}}}}, nil
		},
		ListBackups: func(context.Context, string, int) (api.BackupList, error) { return api.BackupList{}, nil },
		BackupJobs:  func(context.Context, string) ([]api.BackupJob, error) { return nil, nil },
		BackupJunctions: func(context.Context, string, uint64) (j backup.Junctions, _ error) {
			j.Backup.Contents = &backup.Contents{Shares: []backup.Share{cold}, Remotes: map[cluster.RemoteID]string{1: "lake"}}
			return j, nil
		},
		RestoreBackup: func(context.Context, api.BackupRequest) (api.BackupJob, error) {
			started++
			return api.BackupJob{}, nil
		},
	}
	for _, r := range []ClusterRestore{{}, {IgnoreSpace: true}, {TakeOver: true}} {
		r.Client, r.Notice, started = client, func(string) {}, 0
		_, _, err := r.Run(t.Context())
		refused := err != nil && strings.Contains(err.Error(), "let 200 MiB of cold data go to its remotes")
		if begins := r.IgnoreSpace || r.TakeOver; refused == begins || (started == 1) != begins {
			t.Errorf("ignore space: %t, take over: %t: %d jobs have started (%v)", r.IgnoreSpace, r.TakeOver, started, err)
		}
	}
}
