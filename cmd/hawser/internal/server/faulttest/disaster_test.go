package faulttest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	clitree "github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

const (
	sitePrefix   = "site/"
	siteLocation = remoteName + ":" + sitePrefix
)

// TestDisasterRecovery backs a cluster up under faults, and loses it. On a new cluster, the restore is
// interrupted at each of its changes, before the request and after it. That cluster must export nothing
// too early, write nothing to the destination, and end with the files, the quota and the exports.
func TestDisasterRecovery(t *testing.T) {
	scenario(t, "drill", testtier.Seed(t), func(c *testCluster) {
		w := newWorld(c, 3)
		defer w.unmount()
		key := api.KeyRequest{Name: "vault", Secret: objcrypt.GenerateKey().Text()}
		administer(w, w.admin().AddKey, key)
		administer(w, w.admin().SetQuota, api.QuotaRequest{Path: "/main", Files: new(uint64(1000))})
		exports := []api.Export{{Path: "/", Clients: []string{"10.0.0.200(rw,no_root_squash,insecure)"}}}
		administer(w, w.admin().ChangeExports, api.ExportRequest{Action: api.ExportApply, Exports: exports})
		w.backUpClusterUnderFaults(key.Name)
		want, objects := w.capture(), w.bucket.keysBelow(sitePrefix)

		w.replaceCluster()
		administer(w, w.admin().AddRemote, bucketRequest(remoteName))
		administer(w, w.admin().AddKey, key)
		w.restoreClusterWithInterruptions()
		w.checkTree("/main", want)
		if q := administer(w, w.admin().Quota, api.QuotaRequest{Path: "/main"}); q.Files != 1000 {
			w.fail("the quota is %+v", q)
		}
		if got, err := w.admin().Exports(w.ctx()); err != nil || len(got) != 1 || !slices.Equal(got[0].Clients, exports[0].Clients) {
			w.fail("the exports are %+v (%v)", got, err)
		}
		administer(w, w.admin().Class, "/later")
		administer(w, w.admin().CheckRemote, api.RemoteCheckRequest{Name: copyRemoteName})
		if now := w.bucket.keysBelow(sitePrefix); !slices.Equal(now, objects) {
			w.fail("the objects of the backups have changed from %q to %q", objects, now)
		}
	})
}

// backUpClusterUnderFaults returns when a volume that was created after the request has joined the backups.
func (w *world) backUpClusterUnderFaults(key string) {
	administer(w, w.admin().CreateClusterBackup, api.CreateBackupRequest{Location: siteLocation, Key: key, Every: new(time.Hour), Keep: new(uint32(2))})
	fault, _ := oneOf(w.rng, bucketFaults)
	w.note("the bucket %s", fault.name)
	w.bucket.failFor(3*time.Second, fault)
	w.runUpTo(5 * time.Second)
	victim := w.leader(cluster.ClusterGroup)
	victim.kill()
	w.runUpTo(4 * time.Second)
	victim.start()
	w.awaitClusterBackup("main")
	administer(w, w.admin().CreateVolume, api.Volume{Name: "later"}, cluster.EEXIST)
	w.awaitClusterBackup("later")
}

func (w *world) awaitClusterBackup(volume string) {
	w.await(func() string {
		newest, err := w.admin().BackupJunctions(w.ctx(), siteLocation, 0)
		if !slices.ContainsFunc(newest.Junctions, func(j backup.Junction) bool { return j.Volume == volume }) {
			return fmt.Sprintf("the backup lacks volume %s (%v)", volume, err)
		}
		for _, j := range administer(w, w.admin().BackupJobs, "") {
			if j.State != backup.Scheduled {
				return fmt.Sprintf("the job %+v is unfinished", j)
			}
		}
		return ""
	})
}

// replaceCluster destroys all machines, and forms a cluster of new ones in the same pools.
func (w *world) replaceCluster() {
	w.unmount()
	for _, m := range w.machines {
		m.kill()
	}
	w.background.Wait()
	w.must(w.audit.violated())
	lost := w.machines
	w.machines, w.voters, w.audit = nil, nil, logAudit{}
	for _, old := range lost {
		m := w.newMachine()
		m.conf.Node.Pool = old.pool()
		w.machines = append(w.machines, m)
		m.start()
	}
	w.initialize()
}

var errInterrupted = errors.New("the command was interrupted")

// restoreClusterWithInterruptions repeats the restore until it ends. Each run stops at the first request
// that no earlier one has stopped at, either before it is sent or before its reply arrives.
func (w *world) restoreClusterWithInterruptions() {
	changes := strings.Fields("BeginClusterRestore AdvanceClusterRestore CreateVolume RestoreBackup ChangeExports")
	interruptions := map[string]int{}
	w.retry("the restore", func() error {
		for {
			ctx, interrupt := context.WithCancel(w.ctx())
			calls := map[string]int{}
			endpoints := w.admin().Intercept(func(ctx context.Context, c *api.Call, next func(context.Context) error) error {
				calls[c.Route.Name]++
				step := fmt.Sprint(c.Route.Name, calls[c.Route.Name])
				if ctx.Err() != nil {
					return ctx.Err()
				}
				if !slices.Contains(changes, c.Route.Name) || interruptions[step] == 2 {
					return next(ctx)
				}
				interruptions[step]++
				if interruptions[step] == 2 {
					_ = next(ctx) // the reply is lost
				}
				interrupt()
				return errInterrupted
			})
			r := clitree.ClusterRestore{
				Client: &api.Client{Endpoints: *endpoints}, Request: api.BackupRequest{Location: siteLocation}, Notice: func(string) {},
				Await: func(j *api.BackupJob) error {
					w.await(func() string { return w.unlessDone(j.Volume, backup.TypeRestore, "") })
					return nil
				},
			}
			_, _, err := r.Run(ctx)
			interrupted := ctx.Err() != nil
			interrupt()
			w.checkNothingExposed()
			if !interrupted {
				return err
			}
		}
	})
	for _, name := range changes {
		if interruptions[name+"1"] == 0 {
			w.fail("the restore was never interrupted at %s: %v", name, interruptions)
		}
	}
}

// checkNothingExposed fails if anything is exported while a volume or the quota is partly restored,
// or if health does not say so.
func (w *world) checkNothingExposed() {
	jobs := administer(w, w.admin().BackupJobs, "")
	started := slices.DeleteFunc(jobs, func(j api.BackupJob) bool { return j.Volume == backup.WholeCluster })
	_, noQuota := w.admin().Quota(w.ctx(), api.QuotaRequest{Path: "/main"})
	whole := len(started) == 2 && started[0].State == backup.Done && started[1].State == backup.Done && noQuota == nil
	if len(started) == 0 || whole {
		return
	}
	if exports, err := w.admin().Exports(w.ctx()); err != nil || len(exports) > 0 {
		w.fail("the exports are %+v (%v) while the jobs are %+v", exports, err, started)
	}
	w.await(func() string {
		if !w.pick(w.running()).health().Details.Has(problem.RestoreUnfinished) {
			return "health does not report the unfinished restore"
		}
		return ""
	})
}
