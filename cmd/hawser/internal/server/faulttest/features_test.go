package faulttest

import (
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A feature is a set of actions that the model-based test interleaves with those of others.
type feature struct {
	name    string
	actions []action
	// setUp, unless it is nil, runs before the first action.
	setUp func(*world)
	// remove, unless it is nil, deletes what the feature has created, except for files.
	remove func(*world)
	nodes  int // that it needs, if more than three
}

// An action changes the cluster and the model in the same way. It only starts background
// jobs, and passes their outcome to world.expect. It reports false if it found nothing to work on.
type action func(*world) bool

// features is the table that a new feature joins. The removals run from the last row to the first.
var features = []feature{
	{name: "clones", actions: []action{cloneFile, cloneFile, cloneRange}},
	{name: "links", actions: []action{linkFile, linkFile}},
	{name: "streams", actions: []action{writeStream, writeStream}},
	{name: "acls", actions: []action{shareFile, shareFile, shareNewEntry, migrateSharedEntry}},
	{name: "quotas", actions: []action{setQuota, exceedQuota, removeQuota, outlastGrace}},
	{name: "seals", actions: []action{sealEntry, sealEntry, unsealEntry}},
	{name: "self-service", actions: []action{inspectAsUser, tuneAsUser, sealAsUser, sealAsUser}},
	{name: "import", actions: []action{importDataset, refreshDataset}},
	{
		name: "migrate", remove: removeSharedCopies,
		actions: []action{migrateEntry, migrateAgain, migrateList, migrateBesideOthers, migrateIntoBrake, migrateDisplacing},
	},
	{name: "conversions", actions: []action{convert, convert}, nodes: 4},
	{name: "cold", actions: []action{offload, offload, recall}},
	{name: "snapshots", actions: []action{takeSnapshot, readSnapshot, deleteSnapshot}},
	{name: "restore", actions: []action{restoreEntry, restoreEntry}},
	{name: "rollback", actions: []action{rollBackEntry, rollBackEntry}},
	{name: "backups", actions: []action{backUp, restoreVolume, extractEntry, extractHome}},
	{name: "standby", actions: []action{updateStandby, updateStandby, promoteStandby}, remove: removeStandby},
	{name: "junctions", actions: []action{addJunction, addJunction, useJunction, useJunction, scanTree, snapshotTree, scheduleTree, sealTree, backUpTree, removeJunction}, remove: removeGuest},
	{name: "encryption", actions: []action{rotateKey, removeKeys, resumeBackups}, setUp: useNewKey, remove: checkEncrypted},
	{name: "rm", actions: []action{rmEntry, rmEntry, undoRm, mvEntry}, remove: freeRemoved},
	{name: "scans", actions: []action{scanEntry, scanEntry}},
	{name: "purge", actions: []action{purgeScratch}, remove: removeScratch},
	{name: "undo", actions: []action{purgeAndUndo}, remove: removeNetted},
	{name: "lifecycle", actions: []action{setRule, finishEntry, finishEntry, pinEntry}, remove: removeRules},
	{name: "operations", actions: []action{maintainNode, restartCluster, resizeCaches, replaceDisk}},
}

// fileActions are part of every scenario.
var fileActions = []action{createEntry, writeFile, writeFile, truncateFile, renameFile, removeFile, removeEntry, readEntry}

// TestAllFeatures runs all features together.
func TestAllFeatures(t *testing.T) {
	scenario(t, "all", testtier.Seed(t), func(c *testCluster) { playFeatures(c, features, 2) })
}

// TestFeaturePairs runs each pair of features, so that their actions meet more often.
func TestFeaturePairs(t *testing.T) {
	var pairs [][]feature
	for i, a := range features {
		for _, b := range features[i+1:] {
			pairs = append(pairs, []feature{a, b})
		}
	}
	for _, pair := range testtier.Slice(t, 6, pairs) {
		scenario(t, pair[0].name+"-"+pair[1].name, testtier.Seed(t), func(c *testCluster) { playFeatures(c, pair, 3) })
	}
}

// TestRandomFeatures runs random sets of features: a few fixed seeds, or only HAWSER_SEED,
// or, with HAWSER_SIM, consecutive seeds for that long.
func TestRandomFeatures(t *testing.T) {
	seeds(t, 4, func(seed uint64) {
		scenario(t, strconv.FormatUint(seed, 10), seed, func(c *testCluster) {
			c.volatile = c.rng.IntN(4) == 0
			playFeatures(c, shuffled(c.rng, features)[:3+c.rng.IntN(len(features)-2)], 4)
		})
	})
}

// seeds calls run with count consecutive seeds in the full tier, and with one of them in the wide
// tier. HAWSER_SEED selects one, and HAWSER_SIM continues for that long.
func seeds(t *testing.T, count uint64, run func(seed uint64)) {
	testtier.FullOnly(t)
	first := testtier.Seed(t)
	if v := os.Getenv("HAWSER_SIM"); v != "" {
		length, err := time.ParseDuration(v)
		if err != nil {
			t.Fatalf("HAWSER_SIM: %v", err)
		}
		for seed, end := first, time.Now().Add(length); time.Now().Before(end); seed++ {
			run(seed)
		}
		return
	}
	if os.Getenv("HAWSER_SEED") != "" {
		count = 1
	}
	var all []uint64
	for i := range count {
		all = append(all, first+i)
	}
	for _, seed := range testtier.Slice(t, 1, all) {
		run(seed)
	}
}

// playFeatures runs all actions of some features in a random order, for at least a number
// of rounds and until each feature has had an effect. Faults hit the jobs that they start.
// The cluster is also lost at a random moment, and at the end a new one must bring back its last backups.
func playFeatures(c *testCluster, chosen []feature, rounds int) {
	type step struct {
		feature string
		act     action
	}
	var steps []step
	nodes, unused := 3, map[string]bool{}
	for _, f := range append([]feature{{name: "files", actions: fileActions}}, chosen...) {
		nodes, unused[f.name] = max(nodes, f.nodes), true
		for _, act := range f.actions {
			steps = append(steps, step{f.name, act})
		}
	}
	w := newWorld(c, nodes)
	defer w.unmount()
	for _, f := range chosen {
		if f.setUp != nil {
			f.setUp(w)
		}
	}
	firstBackup := c.rng.IntN(rounds) // the rounds before it need not have any snapshot
	if c.level != 0 {
		firstBackup = rounds - 1
	}
	for round := 0; round < rounds || len(unused) > 0; round++ {
		if round == rounds+10 {
			c.fail("these features found nothing to work on: %v", unused)
		}
		if round == firstBackup {
			w.upgrade()
			w.beginSiteBackups()
			for _, act := range siteActions {
				steps = append(steps, step{"site", act})
			}
		}
		for _, s := range shuffled(c.rng, steps) {
			if s.act(w) {
				delete(unused, s.feature)
				w.applyRules()
				w.disturb()
				w.poll()
			}
		}
	}
	w.endSiteBackups()
	w.checkSettledState()
	if w.locks != nil {
		stopLockHosts(w)
	}
	for _, f := range slices.Backward(features) {
		if f.remove != nil {
			f.remove(w)
		}
	}
	w.deleteEverything()
	w.restoreSite()
}
