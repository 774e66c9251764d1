package faulttest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/maintenance"
	"github.com/hawserfs/hawser/conf"
)

// This file has the actions of an operator. None of them changes the model.

// maintainNode stops a node in maintenance for a while. That needs force, because one area has a single copy.
func maintainNode(w *world) bool {
	m := w.someServer()
	w.note("maintenance of %s", m)
	administer(w, w.admin().BeginMaintenance, api.NodeMaintenanceRequest{Node: string(m.name), For: time.Hour, Force: true})
	m.stop()
	w.runUpTo(4 * time.Second)
	m.start()
	w.retry("end the maintenance", func() error { return w.admin().EndMaintenance(w.ctx(), string(m.name)) })
	return true
}

// restartCluster restarts one node after another.
func restartCluster(w *world) bool {
	w.note("restart the cluster")
	for _, m := range w.machines {
		m.saveConfig()
	}
	w.retry("plan the restart", func() error { return w.admin().PlanRestart(w.ctx()) })
	for _, m := range shuffled(w.rng, w.machines) {
		w.retry("restart "+m.String(), func() error {
			list, err := w.admin().Processes(w.ctx())
			i := slices.IndexFunc(list, func(p api.Process) bool { return p.Node == m.name && p.RestartDue })
			if i < 0 {
				return fmt.Errorf("the processes are %+v (%w)", list, err)
			}
			return w.admin().RestartNode(w.ctx(), api.RestartRequest{Node: m.name, Process: list[i].ID})
		})
		m.awaitExit(maintenance.Restart)
		m.start()
		w.awaitVoters()
	}
	return true
}

// upgrade raises the feature level after a rolling restart, unless the cluster has the newest.
func (w *world) upgrade() {
	if w.level == 0 {
		return
	}
	w.note("upgrade from level %d", w.level)
	for _, m := range shuffled(w.rng, w.machines) {
		m.stop()
		m.start()
		w.awaitVoters()
	}
	w.retry("upgrade finish", func() error { return errOf(w.admin().FinishUpgrade(w.ctx())) })
	w.await(func() string {
		if i := slices.IndexFunc(w.machines, func(m *machine) bool { return m.node.Member().Level() < cluster.NewestLevel }); i >= 0 {
			return fmt.Sprintf("%s does not have the new level", w.machines[i])
		}
		return ""
	})
	w.level = 0
}

// saveConfig gives the running process a configuration file with the machine's current settings.
func (m *machine) saveConfig() {
	cfg := m.conf
	m.node.Configured(func() (conf.Config, error) { return cfg, nil })
}

// reload checks that a running node applies a changed setting.
func (m *machine) reload(setting string) {
	m.saveConfig()
	changes, err := m.node.Backend().ReloadConfig(m.c.ctx())
	if err != nil || !slices.Contains(changes.Applied, setting) || len(changes.NeedsRestart) > 0 {
		m.c.fail("the reload of %s on %s has the result %+v, %v", setting, m, changes, err)
	}
}

// resizeCaches changes the caches of each node with a reload.
func resizeCaches(w *world) bool {
	w.note("reload all nodes")
	for _, m := range w.machines {
		size := 40<<20 - m.conf.Cache.Data // 16 or 24 MiB
		m.conf.Cache.Data, m.conf.Cache.Metadata = size, size
		m.reload("cache.data")
	}
	return true
}

// replaceDisk adds a disk to a node, and drains and removes its old one.
func replaceDisk(w *world) bool {
	m := w.pick(w.machines)
	old, dir := m.storeID(), filepath.Join(filepath.Dir(m.conf.Node.Disks[0]), w.newName("disk"))
	w.note("replace store %d of %s", old, m)
	w.must(m.store.mkdirDurably(dir))
	w.must(os.MkdirAll(dir, 0o700))
	m.conf.Node.Disks = []string{m.conf.Node.Disks[0], dir}
	m.saveConfig()
	administer(w, m.node.Backend().AddDisk, api.FolderRequest{Folder: dir, AllowUnmounted: true})
	w.retry("disk drain", func() error { return w.admin().DrainDisk(w.ctx(), api.DiskRequest{Store: old}) })
	w.disturb()
	administer(w, w.admin().RemoveDisk, api.DiskRequest{Store: old}, cluster.ENOENT)
	m.conf.Node.Disks = []string{dir}
	m.reload("node.disks")
	return true
}

// recoverOwnPool recovers the pool of the main volume.
func recoverOwnPool(w *world) bool {
	w.endRecovery(w.pool, w.beginRecovery(w.pool))
	return true
}

// beginRecovery loses two of a pool's three nodes, and runs `hawser pool recover`. They end one after
// the other, so the survivor has every acknowledged change. The other pools must have a majority of group 0.
func (w *world) beginRecovery(pool string) (lost []*machine) {
	w.note("pool %s loses its quorum", registry.PoolTitle(pool))
	w.closeSessions() // the grace period would wait for them
	w.awaitVoters()
	nodes := shuffled(w.rng, w.inPool(pool))
	survivor, lost := nodes[0], nodes[1:]
	lost[0].kill()
	w.retry("catch up", func() error {
		for _, v := range survivor.node.Member().Volumes() {
			if err := v.Sync(w.ctx()); err != nil {
				return err
			}
		}
		return nil
	})
	lost[1].powerOff()
	w.run(serveWithin)
	w.note("pool recover")
	w.await(func() string {
		volumes := administer(w, w.admin().RecoverPool, api.PoolRecoveryRequest{Pool: registry.PoolTitle(pool)})
		if slices.ContainsFunc(volumes, func(v api.VolumeRecovery) bool { return v.Blocked || !v.Held }) {
			return fmt.Sprintf("the recovery is unfinished: %+v", volumes)
		}
		return ""
	})
	clear(w.verifiers)
	return lost
}

// endRecovery starts the lost nodes, and gives up their replicas.
func (w *world) endRecovery(pool string, lost []*machine) {
	for _, m := range lost {
		m.start()
		w.runUpTo(3 * time.Second)
	}
	w.acceptRecovery(pool)
	// A node may report its replica only now. If it was the leader, it can have an uncommitted entry, which holds the volume again.
	w.await(w.missingVoters)
	w.acceptRecovery(pool)
	w.awaitWell()
	clear(w.verifiers) // a replica that has returned may have replaced the recovered one
}

// acceptRecovery gives up the other replicas that the volumes of a pool know of.
func (w *world) acceptRecovery(pool string) {
	req := api.PoolRecoveryRequest{Pool: registry.PoolTitle(pool), Accept: true}
	for _, v := range administer(w, w.admin().PreviewPoolRecovery, req) {
		req.Volume = v.Volume
		w.await(func() string {
			if now := administer(w, w.admin().RecoverPool, req); now[0].Held {
				return fmt.Sprintf("the recovery is not accepted: %+v", now)
			}
			return ""
		})
	}
}
