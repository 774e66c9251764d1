package systest

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"
)

// TestAgainstFreshCluster ages a cluster under rotating snapshots, and benchmarks it against a cluster
// that has received the same files in one pass. It verifies the files, prints ratios and judges none.
// HAWSER_AGE_ROUNDS sets the age.
func TestAgainstFreshCluster(t *testing.T) {
	const keptSnapshots = 3
	runs := compareRuns(t)
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("HAWSER_AGE_ROUNDS"), "12"))
	if err != nil {
		t.Fatalf("HAWSER_AGE_ROUNDS: %v", err)
	}
	// Packing sees each round as a minute or more. The image does not fit into the cache.
	settings := withEnv(t, "HAWSER_PACK_AFTER=1s", "HAWSER_PACK_EVERY=500ms", "HAWSER_CACHE_DATA=16MiB", "HAWSER_STORE_SEGMENT_SIZE=16MiB")
	aged, fresh := startComparedCluster(t, 3, 0, settings), startComparedCluster(t, 3, 0, settings)
	aged.asConfiguredByDefault()
	fresh.asConfiguredByDefault()
	follower := func(c *testCluster) string { return c.lab.HostAddr(c.leader(1)%3 + 1) }
	old, young := contender{"aged", follower(aged)}, contender{"fresh", follower(fresh)}
	clusters := map[contender]*testCluster{old: aged, young: fresh}
	program, _ := aged.workProgram()
	work := func(s contender, subcommand string, n int) string {
		out, err := clusters[s].lab.Command(t.Context(), 0, program, subcommand, s.addr+":2049", strconv.Itoa(n)).CombinedOutput()
		if err != nil {
			t.Fatalf("%s on the %s cluster: %v\n%s", subcommand, s.name, err, out)
		}
		return string(out)
	}

	work(young, "site-populate", rounds)
	work(old, "site-populate", 0)
	for round := range rounds + keptSnapshots {
		if round < rounds {
			aged.must(1, "snapshot", "create", "/main", fmt.Sprint("s", round))
			work(old, "site-age", round)
			time.Sleep(time.Second)
		}
		if round >= keptSnapshots {
			aged.must(1, "snapshot", "delete", "/main", fmt.Sprint("s", round-keptSnapshots))
		}
	}
	time.Sleep(20 * time.Second) // the jobs have twenty periods of packing to catch up

	m := comparison{runs: runs, hawser: []contender{old}, peers: []contender{young}}
	m.run(t, func(s contender) rates { return decodeJSON[rates](t, work(s, "site-measure", rounds)) })
	m.run(t, func(s contender) rates {
		return clusters[s].benchNFSFor(t, "create,stat,seq-write,rand-write,small-write", 500*time.Millisecond)(s)
	})
}
