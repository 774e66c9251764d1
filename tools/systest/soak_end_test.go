package systest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// end makes the clients verify their files and exit.
func (s *soak) end() error {
	for _, k := range s.clients {
		if _, err := k.try(time.Minute, "touch /tmp/end"); err != nil {
			return err
		}
	}
	for i, k := range s.clients {
		select {
		case <-k.done:
		case <-time.After(10 * time.Minute):
			return fmt.Errorf("client %d does not end", i+1)
		}
		if k.err != nil {
			return k.err
		}
	}
	return nil
}

// report logs the counts of the events.
func (s *soak) report(took time.Duration) {
	total := 0
	for _, name := range slices.Sorted(maps.Keys(s.counts)) {
		s.t.Logf("%4d  %s", s.counts[name], name)
		if name != nameReused {
			total += s.counts[name]
		}
	}
	snapshots := strings.Count(s.logs(), compacting)
	s.t.Logf("%d events in %v, %.0f an hour, and %d snapshots of logs", total, took.Round(time.Second), float64(total)/took.Hours(), snapshots)
	if snapshots == 0 {
		s.t.Error("no log was ever cut")
	}
}

// logs returns the logs of all nodes.
func (s *soak) logs() string {
	var all strings.Builder
	for i := range s.c.nodes {
		text, _ := os.ReadFile(s.c.path(i+1, "log")) // a node that never ran has none
		all.Write(text)
	}
	return all.String()
}

// explain logs the state of the cluster after a failure.
func (s *soak) explain() {
	for _, args := range [][]string{{"status"}, {"repair", "status"}, {"class", "conversions"}, {"scrub", "status"}} {
		for _, n := range s.live() {
			if out, err := s.c.admin(n.i, args...); err == nil {
				s.log("hawser %s, on %s:\n%s", strings.Join(args, " "), n.name(), out)
				break
			}
		}
	}
}

// settle waits until the cluster is healthy and its conversions and repairs have finished.
func (s *soak) settle() {
	s.ctx, s.cancel = context.WithCancel(context.Background())
	for _, x := range []struct {
		what string
		cond func() error
	}{
		{"conversions to be done", s.converting},
		{"all nodes to serve", func() error {
			for _, n := range s.live() {
				if err := s.serves(n); err != nil {
					return err
				}
			}
			return nil
		}},
		{"the cluster to be well", s.checkRecovered},
		{"nothing to be left to repair", s.nothingMoves},
	} {
		if err := s.until(recoveryLimit, x.what, x.cond); err != nil {
			s.explain()
			s.t.Fatal(err)
		}
	}
}

// nothingMoves returns an error while any set is moving or waits for a move.
func (s *soak) nothingMoves() error {
	out, err := s.adminOnce("repair", "status")
	if err == nil && !strings.Contains(out, "nothing to repair or move") {
		err = errors.New(out)
	}
	return err
}

// guestClock is how far a guest's clock may lag. It is set with a resolution of one second, and
// falls further behind while the machine is busy.
const guestClock = 2 * time.Second

// audit makes the final checks. It verifies each client's files from another client that has not
// read them, the shared counter, and every copy and shard.
func (s *soak) audit() {
	rounds := 0
	for i, k := range s.clients {
		o := k.out
		rounds += o.Rounds
		s.t.Logf("client %d: %v; %d files are left; the longest call took %.1f s: %s; got ENOSPC %d times",
			i+1, o.Calls, len(o.Files), o.Longest, o.LongestAt, len(o.Full))
		if o.Longest > recoveryLimit.Seconds() {
			s.t.Errorf("a call of client %d took longer than %v", i+1, recoveryLimit)
		}
		s.checkNoSpaceErrors(fmt.Sprint("client ", i+1), unixTimes(o.Full))
		for _, what := range o.Gone {
			s.t.Errorf("client %d had a file open, and lost it when that was removed elsewhere: %s", i+1, what)
		}
		var sums strings.Builder
		for _, path := range slices.Sorted(maps.Keys(o.Files)) {
			fmt.Fprintf(&sums, "%s  %s\n", o.Files[path], path)
		}
		file := filepath.Join(s.c.dir, fmt.Sprintf("sums%d", i+1))
		if err := os.WriteFile(file, []byte(sums.String()), 0o644); err != nil {
			s.t.Fatal(err)
		}
		s.clients[(i+1)%len(s.clients)].run(5*time.Minute, fresh+"cd /mnt/nfs/main; sha256sum -c --quiet /mnt/host"+file)
	}
	_, work := s.c.workProgram()
	s.clients[0].run(time.Minute, fmt.Sprintf("%s counted /mnt/nfs/main %d", work, rounds))
	out, err := s.adminOnce("check", "--data")
	if err != nil {
		s.explain()
		s.t.Fatal(err)
	}
	s.t.Log(lastLine(out))
	st, err := s.status(s.live()[0].i)
	if err != nil {
		s.t.Fatal(err)
	}
	if m := regexp.MustCompile(`NOT CHECKED.*disks ([\d ]+)`).FindStringSubmatch(out); m != nil {
		for _, store := range st.Cluster.Stores {
			if slices.Contains(strings.Fields(m[1]), fmt.Sprint(store.ID)) {
				s.t.Errorf("store %d was not looked at", store.ID)
			}
		}
	}
}

func lastLine(s string) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return lines[len(lines)-1]
}
