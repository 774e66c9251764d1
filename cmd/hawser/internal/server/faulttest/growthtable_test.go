package faulttest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/support"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// growthTable declares the growth of all work. Building it does not use the cluster.
func growthTable(g *grown) []growthRow {
	return slices.Concat(g.clientRows(), g.reportRows(), g.settingRows(), g.treeRows(), g.copyRows(), g.backupRows(), g.nodeRows())
}

// growthExemptions lists what has no row, by the reason.
var growthExemptions = map[string][]string{
	"the server does not support the operation": {
		"DELEGPURGE", "OPENATTR", "GETDEVICELIST", "SET_SSV", "WANT_DELEGATION", "COPY_NOTIFY", "LAYOUTERROR", "LAYOUTSTATS", "WRITE_SAME",
	},
	"the operation concerns only one client's state": {
		"BACKCHANNEL_CTL", "BIND_CONN_TO_SESSION", "FREE_STATEID", "TEST_STATEID", "RENEW", "OPEN_CONFIRM", "RELEASE_LOCKOWNER",
		"OFFLOAD_CANCEL", "OFFLOAD_STATUS",
	},
	"the call concerns only a machine, or the records of group 0": {
		"Init", "Secure", "Token", "ReloadConfig", "Certificates", "RenewCertificates", "RotateCertificates", "PlanRestart", "RestartNode",
		"PowerDown", "AddDisk", "MeasureDisk", "MeasureLink", "ProbeNode", "Hosts", "AdvanceClusterRestore",
	},
	"not measured: it needs delegations or pNFS": {
		"DELEGRETURN", "GET_DIR_DELEGATION", "GETDEVICEINFO", "LAYOUTCOMMIT", "LAYOUTGET", "LAYOUTRETURN",
	},
	"not measured: it needs a lost node, pool or cluster": {
		"ReplaceNode", "PreviewPoolRecovery", "RecoverPool", "BeginClusterRestore", "RestoredAccess",
	},
	"not measured: it reads the inodes once, and only in a volume that had quotas before feature level 10": {"counting metadata for quotas"},
	"not measured: it needs a job that is still running":                                                   {"CancelRestore", "IncludeInBackup"},
}

// A rowStep is a part of a row.
type rowStep = func() error

func grows(how growth, covers string, steps ...rowStep) growthRow {
	return growthRow{covers: covers, growth: how, run: func() error {
		for _, step := range steps {
			if err := step(); err != nil {
				return err
			}
		}
		return nil
	}}
}

func preparation(steps ...rowStep) growthRow { return grows(growth{}, "", steps...) }

// The following functions make a step of each form of call.

func inContext(call func(context.Context) error) rowStep {
	return func() error {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		return call(ctx)
	}
}

func listing[R any](call func(context.Context) (R, error)) rowStep {
	return inContext(func(ctx context.Context) error { return errOf(call(ctx)) })
}

func asking[A, R any](call func(context.Context, A) (R, error), a A) rowStep {
	return inContext(func(ctx context.Context) error { return errOf(call(ctx, a)) })
}

func asking2[A, B, R any](call func(context.Context, A, B) (R, error), a A, b B) rowStep {
	return inContext(func(ctx context.Context) error { return errOf(call(ctx, a, b)) })
}

func telling[A any](call func(context.Context, A) error, a A) rowStep {
	return inContext(func(ctx context.Context) error { return call(ctx, a) })
}

func streaming[A, E, R any](call func(context.Context, A, func(E)) (R, error), a A) rowStep {
	return asking2(call, a, func(E) {})
}

// polling repeats a call until its reply satisfies done.
func polling[A, R any](call func(context.Context, A) (R, error), a A, done func(R) bool) rowStep {
	return inContext(func(ctx context.Context) error {
		for {
			time.Sleep(time.Second)
			reply, err := call(ctx, a)
			if err == nil && done(reply) {
				return nil
			}
			if ctx.Err() != nil {
				return fmt.Errorf("the reply stays %+v (error: %v)", reply, err)
			}
		}
	})
}

func doing(action func()) rowStep {
	return func() error {
		action()
		return nil
	}
}

func idling(d time.Duration) rowStep { return doing(func() { time.Sleep(d) }) }

// settling gives packing, recoding and garbage collection the time for a small change.
var settling = idling(5 * time.Second)

func (g *grown) creating(tree string) rowStep { return doing(func() { g.smallTree(tree) }) }

// sending sends the operations that build adds after a PUTFH of /main/old.
func (g *grown) sending(build func(*client.Compound)) rowStep {
	return func() error {
		ops := client.NewCompound().PutFH(g.old)
		build(ops)
		results, err := g.nfs.Do(g.ctx(), ops)
		if err != nil {
			return err
		}
		defer results.Release()
		return results.Err()
	}
}

// clientRows work on the large and old files. NFSv3 calls the same file system.
func (g *grown) clientRows() []growthRow {
	const middle = 50 * grownStride
	var link client.FH
	compareType := func(ops *client.Compound, op proto.Op, fileType uint32) {
		e := ops.Op(op)
		for _, word := range []uint32{1, 1 << proto.AttrType, 4, fileType} { // the bitmap and the value, each after its length
			e.Uint32(word)
		}
	}
	firstPage := func(dir string) rowStep {
		return func() error {
			fh, err := g.nfs.Walk(g.ctx(), dir)
			g.must(err)
			_, _, _, err = g.nfs.Readdir(g.ctx(), fh, 0, 0, 1024, proto.AttrSize)
			return err
		}
	}
	return []growthRow{
		grows(constant, "EXCHANGE_ID, CREATE_SESSION, RECLAIM_COMPLETE, DESTROY_SESSION, DESTROY_CLIENTID", func() error { return g.mountAgain(false) }),
		grows(constant, "SETCLIENTID, SETCLIENTID_CONFIRM", func() error { return g.mountAgain(true) }),
		grows(constant, "SEQUENCE, PUTFH, SAVEFH, PUTROOTFH, PUTPUBFH, RESTOREFH, LOOKUPP, GETFH", g.sending(func(ops *client.Compound) {
			ops.Plain(proto.OpSavefh, proto.OpPutrootfh, proto.OpPutpubfh, proto.OpRestorefh, proto.OpLookupp, proto.OpGetfh)
		})),
		grows(constant, "LOOKUP, ACCESS, GETATTR, VERIFY, NVERIFY", g.sending(func(ops *client.Compound) {
			ops.Lookup("big").Access(proto.AccessRead).Getattr(proto.AttrSize, proto.AttrSpaceUsed, proto.AttrSpaceAvail, proto.AttrFilesFree)
			compareType(ops, proto.OpVerify, proto.TypeReg)
			compareType(ops, proto.OpNverify, proto.TypeDir)
		})),
		grows(constant, "SECINFO, SECINFO_NO_NAME", g.sending(func(ops *client.Compound) {
			ops.Op(proto.OpSecinfo).String("big")
			ops.PutFH(g.old).Op(proto.OpSecinfoNoName).Uint32(0)
		})),
		grows(constant, "READDIR: one page", firstPage("main/old")),
		grows(constant, "READDIR: a small directory in the oldest snapshot", firstPage("main/.snapshot/s0/work")),
		preparation(slices.Repeat([]rowStep{firstPage("main/old/spool")}, 3)...),
		grows(constant, "READDIR: a directory whose files have left", firstPage("main/old/spool")),
		grows(constant, "OPEN, LOCK, LOCKU, CLOSE", g.reopenLog),
		grows(constant, "OPEN: a new file", func() error { return writeNewFile(g.testCluster, g.nfs, g.old, "new", 0) }),
		grows(constant, "OPEN_DOWNGRADE", g.sending(func(ops *client.Compound) {
			f, _, err := g.nfs.OpenFH(g.ctx(), g.log.FH(), proto.ShareAccessRead)
			g.must(err)
			ops.PutFH(f.FH()).OpenDowngrade(f.Stateid(), 0, proto.ShareAccessRead, 0)
		})),
		grows(constant, "LOCKT", func() error { return errOf(g.nfs.TestLock(g.ctx(), g.log.FH(), "tester", firstByte)) }),
		grows(constant, "CREATE", func() (err error) {
			link, err = g.nfs.Symlink(g.ctx(), g.old, "link", "big")
			return err
		}),
		grows(constant, "READLINK", func() error { return errOf(g.nfs.Readlink(g.ctx(), link)) }),
		grows(constant, "LINK", func() error { return errOf(g.nfs.Link(g.ctx(), g.big.FH(), g.old, "second")) }),
		grows(constant, "RENAME", g.sending(func(ops *client.Compound) { ops.Plain(proto.OpSavefh).Rename("second", "third") })),
		grows(constant, "REMOVE", g.sending(func(ops *client.Compound) { ops.Remove("third").Remove("f1") })),
		grows(constant, "SETATTR", g.sending(func(ops *client.Compound) {
			ops.Lookup("big").Setattr(client.Stateid{}, &client.SetAttr{Owner: new("7")})
		})),
		grows(constant, "SETXATTR", func() error { return g.nfs.Setxattr(g.ctx(), g.big.FH(), "x", []byte("y"), 0) }),
		grows(constant, "GETXATTR", func() error { return errOf(g.nfs.Getxattr(g.ctx(), g.big.FH(), "x")) }),
		grows(constant, "LISTXATTRS", func() error { return errOf(g.nfs.Listxattr(g.ctx(), g.big.FH())) }),
		grows(constant, "REMOVEXATTR", func() error { return g.nfs.Removexattr(g.ctx(), g.big.FH(), "x") }),
		grows(constant, "READ", func() error { return errOf(g.big.ReadDiscard(g.ctx(), middle, 4096)) }),
		grows(constant, "READ: in the oldest snapshot", g.sending(func(ops *client.Compound) {
			ops.Lookup(".snapshot").Lookup("s0").Lookup("big").Read(client.Stateid{}, 0, 4096)
		})),
		grows(constant, "READ_PLUS", func() error {
			_, _, err := g.big.ReadPlus(g.ctx(), middle+grownStride, 1<<20)
			return err
		}),
		grows(constant, "SEEK", func() error {
			_, _, err := g.big.Seek(g.ctx(), middle, proto.ContentHole)
			return err
		}),
		grows(constant, "IO_ADVISE", g.sending(func(ops *client.Compound) {
			e := ops.Lookup("big").Op(proto.OpIOAdvise)
			client.PutStateid(e, g.big.Stateid())
			e.Uint64(middle)
			e.Uint64(grownStride)
			e.Uint32(1)
			e.Uint32(1 << 4) // IO_ADVISE4_WILLNEED
		})),
		grows(constant, "CLONE", func() error { return g.log.Clone(g.ctx(), 0, g.big, middle, grownExtent) }),
		grows(constant, "COPY", func() error { return errOf(g.log.Copy(g.ctx(), grownStride, g.big, middle, grownExtent)) }),
		preparation(settling),
		grows(constant, "ALLOCATE", func() error { return g.big.Allocate(g.ctx(), middle, 1<<20) }),
		grows(constant, "DEALLOCATE", func() error { return g.big.Deallocate(g.ctx(), middle, 1<<20) }),
		grows(constant, "WRITE, COMMIT", func() error { return g.write(g.big, middle, 1<<19) }, listing(g.big.Commit)),
		preparation(settling),
		grows(byChange, "packing: a small write to a large file", func() error { return g.write(g.big, middle+grownStride, 4096) }, settling),
		grows(byChange, "reaping, blob release, garbage collection",
			func() error { return writeNewFile(g.testCluster, g.nfs, g.old, "brief", 1<<19) },
			g.sending(func(ops *client.Compound) { ops.Remove("brief") }), settling),
	}
}

// reportRows change nothing.
func (g *grown) reportRows() []growthRow {
	a := &g.admin
	return []growthRow{
		grows(whileIdle, "job records, replica set sizes, search for lost data, help with erasure coding, class review, object purge, "+
			"hidden names, maintenance expiry, metadata reserve, saving the time, feature level, trusted keys, key revocation, key rotation: all jobs while idle",
			idling(time.Minute)),
		grows(bySnapshots(2), "SupportFile: a scrape", func() error { return errOf(a.SupportFile(g.ctx(), g.server.String(), support.MetricsFile)) }),
		grows(constant, "Status", listing(a.Status)),
		grows(constant, "UpgradeStatus, Processes", listing(a.UpgradeStatus), listing(a.Processes)),
		grows(constant, "Volumes", listing(a.Volumes)),
		grows(constant, "RepairStatus", listing(a.RepairStatus)),
		grows(constant, "PreviewRebalance", listing(a.PreviewRebalance)),
		grows(constant, "ScrubStatus, Caches", listing(a.ScrubStatus), listing(a.Caches)),
		grows(constant, "Jobs, Clients", listing(a.Jobs), listing(a.Clients)),
		grows(constant, "Top", asking(a.Top, monitor.TopQuery{Sort: "load", Limit: 10})),
		grows(constant, "History, Events", asking(a.History, time.Time{}), asking(a.Events, eventlog.Query{Limit: 10})),
		grows(constant, "FileAudit", asking(a.FileAudit, api.FileAuditRequest{Path: "/main/work", Limit: 10})),
		grows(constant, "ResolvePath, Directory, Class", asking(a.ResolvePath, "/main/old"), asking(a.Directory, "/main/old"), asking(a.Class, "/main/old")),
		grows(constant, "SafeToStop", asking(a.SafeToStop, "n1")),
		grows(constant, "RackSafeToStop", asking(a.RackSafeToStop, "rack-n1")),
		grows(constant, "NodeNeeded", asking(a.NodeNeeded, "n1")),
		grows(constant, "DiskNeeded", asking(a.DiskNeeded, api.DiskRequest{Store: 1})),
		grows(linear, "CheckDrain", asking(a.CheckDrain, api.DrainCheck{Store: 1})),
		grows(linear, "ClassRoots", asking(a.ClassRoots, "main")),
		grows(linear, "Snapshots", asking(a.Snapshots, "main")),
		grows(constant, "File: a small file", asking2(a.File, "/main/work/a", true)),
		grows(linear, "File: a large file", asking2(a.File, "/main/old/big", true)),
		grows(constant, "ScanUsage, Find: a small tree",
			streaming(a.ScanUsage, api.UsageRequest{Path: "/main/work"}), streaming(a.Find, api.FindRequest{Path: "/main/work"})),
		grows(linear, "ScanUsage, Find: the volume", streaming(a.ScanUsage, api.UsageRequest{Path: "/main"}), streaming(a.Find, api.FindRequest{Path: "/main"})),
		grows(constant, "Warm: a small tree", streaming(a.Warm, api.WarmRequest{Path: "/main/work"})),
		grows(constant, "CancelWarmUps", asking(a.CancelWarmUps, api.CancelWarmRequest{FilePath: api.NewFilePath("/main/work")})),
		grows(constant, "Scrub: a small tree", streaming(a.Scrub, api.ScrubRequest{FilePath: new(api.NewFilePath("/main/work"))})),
		grows(linear, "Scrub, scrub: all disks", streaming(a.Scrub, api.ScrubRequest{})),
		grows(linear, "Check", streaming(a.Check, api.CheckRequest{Data: true})),
	}
}

func (g *grown) settingRows() []growthRow {
	a := &g.admin
	address := api.AddressRequest{Address: "10.0.0.101"}
	claims := api.DirectoryRequest{FilePath: api.NewFilePath("/main/claims"), Mode: 0o755}
	worker := api.AttachedNode{Name: "worker", Address: clientAddr}
	exports := api.ExportRequest{Action: api.ExportAdd, Exports: []api.Export{{Path: "/main/work", Clients: []string{"10.0.0.201(rw)"}}}}
	counted := func(dir string) rowStep {
		return polling(a.Quota, api.QuotaRequest{Path: dir}, func(q api.Quota) bool { return !q.Counting })
	}
	limit := func(dir string) rowStep {
		return asking(a.SetQuota, api.QuotaRequest{Path: dir, Size: new(uint64(1 << 40))})
	}
	return []growthRow{
		grows(constant, "ConfirmTime, FinishUpgrade", inContext(a.ConfirmTime), listing(a.FinishUpgrade)),
		grows(constant, "SetPool", telling(a.SetPool, api.PoolRequest{Name: "default", DNSName: "pool.invalid"})),
		grows(constant, "AddAddress, Addresses, VolumeAddresses",
			telling(a.AddAddress, api.AddressRequest{Address: address.Address + "/24", Home: "n1"}), settling, listing(a.Addresses), asking(a.VolumeAddresses, "/main")),
		grows(constant, "MoveAddress", telling(a.MoveAddress, api.AddressRequest{Address: address.Address, Node: "n2"})),
		grows(constant, "Drain", telling(a.Drain, api.DrainRequest{Node: "n3", Drain: true}), telling(a.Drain, api.DrainRequest{Node: "n3"})),
		grows(constant, "SpreadAddresses, RemoveAddress", asking(a.SpreadAddresses, api.SpreadRequest{}), telling(a.RemoveAddress, address)),
		grows(constant, "CheckClass, SetClass", asking(a.CheckClass, api.Class{Copies: 2}), asking(a.SetClass, api.Class{Path: "/main/old", ReadAhead: "none"})),
		grows(constant, "CreateDirectory, SetPermissions", telling(a.CreateDirectory, claims), telling(a.SetPermissions, claims)),
		grows(constant, "SetQuota, Quota, quota count: a small tree", limit("/main/work"), counted("/main/work")),
		grows(linear, "quota count: a large tree", limit("/main/old"), counted("/main/old")),
		grows(constant, "Quotas, DiskUsage", asking(a.Quotas, "/main"), asking(a.DiskUsage, "/main/old")),
		grows(constant, "RemoveQuota", telling(a.RemoveQuota, api.QuotaRequest{Path: "/main/work"})),
		grows(linear, "IndexParents, IndexNames, parent index", telling(a.IndexParents, "/main"), telling(a.IndexNames, "/main"), settling),
		grows(constant, "ChangeExports, ExportRoot", asking(a.ChangeExports, exports), asking(a.ExportRoot, "/main/work")),
		grows(constant, "Export, Exports, CheckExport", asking(a.Export, "/main/work"), listing(a.Exports), asking2(a.CheckExport, "10.0.0.201", "/main/work")),
		grows(constant, "CreateAPIToken, APITokens",
			asking(a.CreateAPIToken, api.APITokenRequest{Name: "csi", Role: api.RoleCSI, Paths: []string{claims.Path}}), listing(a.APITokens)),
		preparation(g.creating("claims/one"), g.creating("claims/one/data")),
		grows(constant, "Attach", telling(a.Attach, api.AttachRequest{Path: "/main/claims/one/data", Node: worker, Options: "rw"})),
		grows(constant, "ClaimPaths, Claims", listing(a.ClaimPaths), func() error { return errOf(a.Claims(g.ctx(), claims.Path, 0, 10)) }),
		grows(constant, "Detach, RevokeAPIToken", telling(a.Detach, api.DetachRequest{Path: "/main/claims/one/data", Node: worker}), telling(a.RevokeAPIToken, "csi")),
		grows(constant, "AddRemote, Remotes", asking(a.AddRemote, bucketRequest(remoteName)), asking(a.AddRemote, bucketRequest("spare")), listing(a.Remotes)),
		grows(constant, "SetRemote, CheckRemote, CheckRemoteObjects", asking(a.SetRemote, api.RemoteRequest{Name: "spare", Rate: new(uint64(1 << 30))}),
			asking(a.CheckRemote, api.RemoteCheckRequest{Name: "spare"}), telling(a.CheckRemoteObjects, api.RemoteRequest{Name: "spare"})),
		grows(linear, "RemoteUsers, RemoveRemote", asking(a.RemoteUsers, "spare"), asking(a.RemoveRemote, api.RemoteRequest{Name: "spare"})),
		grows(constant, "AddKey, Keys", g.addingKey("spare"), listing(a.Keys)),
		grows(constant, "FenceKey, RemoveKey", asking(a.FenceKey, "spare"), asking(a.RemoveKey, api.KeyRequest{Name: "spare"})),
		grows(constant, "SetClusterPause, ClusterPause", telling(a.SetClusterPause, api.ClusterPause{}), listing(a.ClusterPause)),
	}
}

func (g *grown) addingKey(name string) rowStep {
	return asking(g.admin.AddKey, api.KeyRequest{Name: name, Secret: objcrypt.GenerateKey().Text()})
}

func (g *grown) awaitingState(dir string, state api.DatasetState) rowStep {
	return polling(g.admin.Dataset, dir, func(d api.Dataset) bool { return d.State == state })
}

func (g *grown) changingOneFile() error {
	return writeNewFile(g.testCluster, g.nfs, g.work, "changed", 100)
}

// treeRows change small trees beside the large tree.
func (g *grown) treeRows() []growthRow {
	a := &g.admin
	work, restored := api.NewFilePath("/main/work"), api.NewFilePath("/main/restored")
	snapshot := api.SnapshotRequest{Volume: "main", Name: "last"}
	rollback := api.RollbackRequest{FilePath: work, Snapshot: snapshot.Name}
	removing := asking(a.RemoveTree, api.RemoveTreeRequest{FilePath: restored})
	junction := api.JunctionRequest{FilePath: api.NewFilePath("/main/inner"), Volume: "inner"}
	keepOne := api.LifecycleRule{Path: "/main/runs", Match: "e*", Marker: "c", Settle: time.Second, Keep: 1, Confirmed: true}
	purge := api.LifecycleRule{Path: "/main/old", Match: "*", PurgeAfter: 1000 * time.Hour, Confirmed: true}
	converting := func(class api.Class) rowStep {
		class.Path, class.Convert = "/main/cold", true
		return asking(a.SetClass, class)
	}
	conversions := func(ctx context.Context, _ string) ([]api.Conversion, error) { return a.Conversions(ctx) }
	converted := polling(conversions, "", func(all []api.Conversion) bool {
		return !slices.ContainsFunc(all, func(c api.Conversion) bool { return c.Ended == nil })
	})
	return []growthRow{
		grows(bySnapshots(7), "CreateSnapshot", asking(a.CreateSnapshot, snapshot)),
		grows(linear, "DiffSnapshots: a scan of the tree", g.changingOneFile, func() error { return errOf(a.DiffSnapshots(g.ctx(), "/main", snapshot.Name, "", "")) }),
		grows(byChange, "PreviewRollback", asking(a.PreviewRollback, rollback)),
		grows(bySnapshots(7), "RollBack", streaming(a.RollBack, rollback)),
		grows(byChange, "BeginRestore", asking(a.BeginRestore, api.RestoreRequest{Snapshot: snapshot.Name, Source: work, Destination: restored}),
			polling(a.Directory, restored.Path, func(d *api.Directory) bool { return d != nil })),
		grows(bySnapshots(5), "DeleteSnapshot, snapshot maintenance", asking(a.DeleteSnapshot, snapshot), settling),
		grows(byChange, "RemoveTree, Removals, measuring removed trees", removing,
			polling(a.Removals, restored.Path, func(all []api.Removal) bool { return len(all) == 1 && all[0].Size != nil })),
		grows(constant, "UndoRemoval", asking(a.UndoRemoval, api.RemovalRequest{FilePath: restored})),
		grows(constant, "MoveTree", telling(a.MoveTree, api.MoveTreeRequest{FilePath: restored, To: api.NewFilePath("/main/away")}),
			telling(a.MoveTree, api.MoveTreeRequest{FilePath: api.NewFilePath("/main/away"), To: restored})),
		grows(byChange, "FreeRemoval, freeing removed trees", removing, asking(a.FreeRemoval, api.RemovalRequest{FilePath: restored}),
			polling(a.Removals, restored.Path, func(all []api.Removal) bool { return len(all) == 0 })),
		grows(byChange, "Seal, Dataset, sealing", asking(a.Seal, work.Path), g.awaitingState(work.Path, api.DatasetSealed)),
		grows(constant, "Datasets, PreviewUnseal", asking(a.Datasets, "main"), asking(a.PreviewUnseal, work.Path)),
		grows(constant, "Unseal", asking(a.Unseal, api.UnsealRequest{Path: work.Path}), g.awaitingState(work.Path, api.DatasetWritable)),

		preparation(g.creating("runs"), g.creating("runs/e1"), g.creating("runs/e2"), settling),
		grows(byChange, "PreviewLifecycleRule", asking(a.PreviewLifecycleRule, keepOne)),
		grows(constant, "CheckCopyDestination",
			telling(a.CheckCopyDestination, api.LifecycleRule{Path: keepOne.Path, Match: "e*", CopyTo: remoteName + ":" + copyPrefix})),
		grows(byChange, "SetLifecycleRule, lifecycle record", asking(a.SetLifecycleRule, keepOne),
			polling(a.Directory, "/main/runs/e1", func(d *api.Directory) bool { return d == nil })),
		grows(constant, "ChangeDeletions, DeletionStops, DeletionLog",
			asking(a.ChangeDeletions, api.DeletionsRequest{FilePath: api.NewFilePath(keepOne.Path), Action: api.PauseDeletions}),
			listing(a.DeletionStops), streaming(a.DeletionLog, api.DeletionQuery{FilePath: api.NewFilePath(keepOne.Path)})),
		grows(constant, "LifecycleRules, RemoveLifecycleRule", asking(a.LifecycleRules, ""), asking(a.RemoveLifecycleRule, keepOne)),
		grows(linear, "DueFiles, lifecycle record: the purge scan", asking(a.SetLifecycleRule, purge), settling,
			streaming(a.DueFiles, api.DueRequest{LifecycleRule: purge, Within: 2 * purge.PurgeAfter})),
		preparation(asking(a.RemoveLifecycleRule, purge), g.creating("cold"), settling),

		grows(byChange, "Conversions, class conversion", converting(api.Class{Code: "2+1"}), converted),
		grows(byChange, "erasure coding", g.creating("cold/coded"), settling),
		grows(byChange, "offloading", converting(api.Class{Remote: remoteName, RemoteAfter: "1s"}), converted, settling),
		grows(constant, "CancelConversion", converting(api.Class{Copies: 3}), telling(a.CancelConversion, api.ConversionRequest{Path: "/main/cold"})),
		grows(byChange, "object deletion", asking(a.RemoveTree, api.RemoveTreeRequest{FilePath: api.NewFilePath("/main/cold"), Now: true}), settling),

		grows(constant, "CreateVolume", asking(a.CreateVolume, api.Volume{Name: junction.Volume})),
		preparation(telling(a.CreateDirectory, api.DirectoryRequest{FilePath: junction.FilePath})),
		grows(constant, "AddJunction, junctions", asking(a.AddJunction, junction), settling),
		grows(constant, "Junctions, TreeVolumes", asking(a.Junctions, "/main"), asking(a.TreeVolumes, "/main")),
		grows(linear, "ScheduleSnapshots, junctions record",
			asking(a.ScheduleSnapshots, api.ScheduleRequest{Volume: "main", Daily: new(uint16(1)), Junctions: new(true)}), settling),
		grows(constant, "RemoveJunction", asking(a.RemoveJunction, junction)),
		grows(constant, "DeleteVolume, UndeleteVolume",
			asking(a.DeleteVolume, api.VolumeRequest{Volume: junction.Volume}), asking(a.UndeleteVolume, api.VolumeRequest{Volume: junction.Volume})),
		grows(constant, "purge: an empty volume", asking(a.DeleteVolume, api.VolumeRequest{Volume: junction.Volume, Now: true}), settling),
	}
}

// copyRows bring one file into the volume.
func (g *grown) copyRows() []growthRow {
	a := &g.admin
	imported := api.ImportRequest{Source: remoteName + ":" + sourcePrefix, FilePath: api.NewFilePath("/main/imported"), Copy: true}
	cancelled := api.ImportRequest{Source: imported.Source, FilePath: api.NewFilePath("/main/cancelled")}
	ref := api.MigrationRef{FilePath: api.NewFilePath("/main/migrated")}
	req := api.MigrationRequest{FilePath: ref.FilePath}
	return []growthRow{
		preparation(func() error {
			g.bucket.Set(sourcePrefix+"file", []byte("data"))
			req.Source = filepath.Join(g.dir, migrationSources)
			g.must(os.MkdirAll(req.Source, 0o755))
			return os.WriteFile(filepath.Join(req.Source, "file"), []byte("data"), 0o644)
		}),
		grows(byChange, "BeginImport, import record", asking(a.BeginImport, imported), g.awaitingState(imported.Path, api.DatasetSealed)),
		grows(constant, "PreviewCancelImport, CancelImport", asking(a.BeginImport, cancelled), asking(a.PreviewCancelImport, cancelled.Path),
			asking(a.CancelImport, api.CancelImportRequest{FilePath: cancelled.FilePath})),
		grows(byChange, "PreviewMigration", func() error { return streaming(a.PreviewMigration, req)() }),
		grows(byChange, "BeginMigration, Migration, migrations, migrate record", func() error { return asking(a.BeginMigration, req)() },
			polling(a.Migration, ref.Path, func(m api.Migration) bool { return m.State == api.MigrationDone })),
		grows(constant, "Migrations, MigrationReport", listing(a.Migrations), streaming(a.MigrationReport, ref)),
		grows(constant, "AddToMigrationList", func() error {
			req.Options = migrate.Options{FilesFrom: true}
			m, err := a.BeginMigration(g.ctx(), req)
			if err != nil {
				return err
			}
			return errOf(a.AddToMigrationList(g.ctx(), api.MigrationListPart{FilePath: ref.FilePath, Pass: m.Pass, Paths: []source.Name{"file"}}))
		}),
		grows(constant, "CancelMigration, ForgetMigration", asking(a.CancelMigration, ref), asking(a.ForgetMigration, ref)),
	}
}

func (g *grown) backupRows() []growthRow {
	a := &g.admin
	creating := asking(a.CreateBackup, api.CreateBackupRequest{Volume: "/main", Location: backupLocation, Keep: new(uint32(10))})
	atRest := []backup.State{backup.Done, backup.Following, backup.Excluded}
	finished := polling(a.BackupJobs, "", func(jobs []api.BackupJob) bool {
		return !slices.ContainsFunc(jobs, func(j api.BackupJob) bool { return !slices.Contains(atRest, j.State) })
	})
	all := api.BackupRequest{Location: backupLocation}
	keepOne := backup.Retention{Keep: 1}
	extract := api.BackupRequest{Location: backupLocation, Source: new(api.NewFilePath("/main/work")), Target: new(api.NewFilePath("/main/extracted"))}
	follow := api.BackupRequest{Location: backupLocation, Volume: standbyVolume, Follow: true}
	return []growthRow{
		grows(linear, "CreateBackup, backup record: the first backup", creating, finished, settling),
		grows(bySnapshots(15), "backup record: with --keep, while nothing has expired", g.changingOneFile, creating, finished, settling),
		grows(constant, "BackupJobs, BackupLocation, CheckBackup",
			asking(a.BackupJobs, ""), asking(a.BackupLocation, backupLocation), func() error { return a.CheckBackup(g.ctx(), "main", backupLocation) }),
		grows(constant, "ListBackups, ExpiredBackups", asking2(a.ListBackups, backupLocation, 10), asking2(a.ExpiredBackups, backupLocation, keepOne)),
		grows(constant, "BackupJunctions, InnerBackups", asking2(a.BackupJunctions, backupLocation, 1), asking(a.InnerBackups, backupLocation)),
		grows(byChange, "extract record", asking(a.RestoreBackup, extract), finished),
		grows(linear, "VerifyBackups, verify record", asking(a.VerifyBackups, all), finished),
		grows(linear, "MaintainBackups",
			asking(a.MaintainBackups, api.MaintenanceRequest{Type: backup.TypeVerify, Location: backupLocation, Volume: "main"}), finished),
		grows(linear, "PruneBackups, prune record", asking(a.PruneBackups, api.BackupRequest{Location: backupLocation, Retention: keepOne}), finished),
		grows(linear, "RestoreBackup, restore record", asking(a.RestoreBackup, follow), finished),
		preparation(idling(30 * time.Second)),
		grows(constant, "PreviewPromote, PromoteVolume", asking(a.PreviewPromote, standbyVolume), asking(a.PromoteVolume, api.PromoteRequest{Volume: standbyVolume}), finished),
		grows(linear, "purge: a large volume", asking(a.DeleteVolume, api.VolumeRequest{Volume: standbyVolume[1:], Now: true}), idling(30*time.Second)),
		grows(bySnapshots(7), "CancelBackup, DiscardBackups",
			asking(a.CancelBackup, api.CancelBackupRequest{Location: backupLocation, Forget: true}), asking(a.DiscardBackups, backupLocation)),
		grows(constant, "ExcludeVolume, exclusion record",
			telling(a.ExcludeVolume, api.ExclusionRequest{Volume: "main", Location: backupLocation + "-other", Exclude: true})),
		grows(linear, "CreateClusterBackup, cluster backup", g.addingKey("site"),
			asking(a.CreateClusterBackup, api.CreateBackupRequest{Location: siteLocation, Key: "site"}), settling, finished),
	}
}

// nodeRows come last, because they disconnect the client and change the cluster's members.
func (g *grown) nodeRows() []growthRow {
	a := &g.admin
	var follower *machine
	var disk cluster.StoreID
	var lock api.Lock
	locking := func() error {
		g.must(g.create(g.work, fmt.Sprint(g.rng.Uint64())).Lock(g.ctx(), "holder", firstByte))
		list, err := a.Locks(g.ctx(), "/main")
		if len(list.Locks) == 0 {
			return errors.Join(errors.New("no lock is listed"), err)
		}
		lock = list.Locks[0]
		return nil
	}
	restart := func(m *machine) {
		m.stop()
		m.start()
		g.awaitWell()
	}
	return []growthRow{
		preparation(settling, doing(func() {
			follower = g.except(g.server)[0]
			for _, s := range g.server.node.Member().Status().Stores {
				if s.Node == follower.name {
					disk = s.ID
				}
			}
		})),
		grows(linear, "Locks, BreakLock: up to the bound of the search for paths", locking, func() error { return errOf(a.BreakLock(g.ctx(), lock.ID)) }),
		grows(constant, "CloseFiles", asking(a.CloseFiles, "/main/work")),
		grows(linear, "BreakLocks: with a listing of the locks", locking, func() error { return errOf(a.BreakLocks(g.ctx(), lock.Client)) }),
		preparation(doing(func() { g.load.stop() })),
		grows(constant, "Rebalance", asking(a.Rebalance, api.RebalanceRequest{}), settling, asking(a.Rebalance, api.RebalanceRequest{Stop: true})),
		grows(constant, "BeginMaintenance, maintenance handover", func() error {
			return errOf(a.BeginMaintenance(g.ctx(), api.NodeMaintenanceRequest{Node: follower.String(), For: time.Hour}))
		}),
		grows(constant, "EndMaintenance", func() error { return a.EndMaintenance(g.ctx(), follower.String()) }),
		grows(constant, "scrub: a clean restart, with its census", doing(func() { restart(follower) }), idling(15*time.Second)),
		grows(linear, "garbage collection: the search for orphans", doing(func() {
			g.collect = collect.Pace{Soon: time.Second, Orphans: time.Second}
			for _, m := range g.machines {
				restart(m)
			}
		}), idling(30*time.Second)),
		grows(linear, "Join", func() error {
			g.server = g.newMachine()
			g.server.conf.Node.Pool = awayPool
			g.server.start()
			g.machines = append(g.machines, g.server)
			return a.Join(g.ctx(), api.JoinRequest{Address: follower.peerAddr()})
		}, doing(func() { g.awaitWell() })),
		grows(linear, "DrainDisk, RemoveDisk, repair", func() error { return a.DrainDisk(g.ctx(), api.DiskRequest{Store: disk}) },
			func() error {
				return polling(a.RemoveDisk, api.DiskRequest{Store: disk}, func(api.Consequences) bool { return true })()
			}),
		grows(constant, "PreviewMove", asking2(a.PreviewMove, "main", awayPool)),
		grows(linear, "MoveVolume, MoveStatus", g.moving(awayPool), g.moving("default")),
		grows(linear, "DrainNode, RemoveNode", func() error {
			req := api.NodeRequest{Node: follower.String()}
			g.must(a.DrainNode(g.ctx(), req))
			g.forget(follower)
			defer follower.stop()
			return polling(a.RemoveNode, req, func(api.Consequences) bool { return true })()
		}),
	}
}

func (g *grown) moving(pool string) rowStep {
	return func() error {
		if _, err := g.admin.MoveVolume(g.ctx(), api.MoveRequest{Volume: "main", Pool: pool, Force: true}); err != nil {
			return err
		}
		return polling(g.admin.MoveStatus, "main", func(m api.VolumeMove) bool { return m.To == "" && m.Pool == pool })()
	}
}
