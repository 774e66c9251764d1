package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/internal/problem"
)

// soakStatus is what the soak reads of `hawser status -o json`.
type soakStatus struct {
	Serving []string `json:"serving"`
	Cluster struct {
		Problems problem.List `json:"problem_details"`
		Nodes    []struct {
			ID    string `json:"id"`
			State string `json:"state"`
		} `json:"nodes"`
		Stores []struct {
			ID    uint32 `json:"id"`
			Node  string `json:"node"`
			UUID  string `json:"uuid"`
			State string `json:"state"`
		} `json:"stores"`
		Volumes []struct {
			Sets struct{ Degraded, Lost, Reduced int } `json:"replica_sets"`
		} `json:"volumes"`
	} `json:"cluster"`
}

func (s *soak) status(i int) (st soakStatus, err error) {
	out, err := s.c.admin(i, "status", "-o", "json")
	if err != nil {
		return st, err
	}
	return st, json.Unmarshal([]byte(out), &st)
}

// live returns the member nodes, including those that are leaving.
func (s *soak) live() (nodes []*soakNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.nodes {
		if !n.joining && !n.out {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// usableNodes returns the members that are neither sick nor leaving.
func (s *soak) usableNodes() (nodes []*soakNode) {
	members := s.live()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range members {
		if int64(n.i) != s.sick.Load() && !n.leaving {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// healthy returns a random helpful node.
func (s *soak) healthy() *soakNode {
	nodes := s.usableNodes()
	return nodes[s.r.IntN(len(nodes))]
}

// nextNode returns the usable nodes in turns.
func (s *soak) nextNode() *soakNode {
	nodes := s.usableNodes()
	return nodes[s.turn.Add(1)%uint64(len(nodes))]
}

// adminOnce runs a command once, on the next usable node.
func (s *soak) adminOnce(args ...string) (string, error) { return s.c.admin(s.nextNode().i, args...) }

// adminRetry retries a command that must succeed within a minute, even while leaders change.
func (s *soak) adminRetry(args ...string) error {
	return s.until(time.Minute, "hawser "+strings.Join(args, " "), func() error {
		_, err := s.adminOnce(args...)
		return err
	})
}

// newNode returns a node to add. That is usually a removed node, whose name is reused with empty
// directories, and sometimes the first node that was never a member.
func (s *soak) newNode() *soakNode {
	s.mu.Lock()
	defer s.mu.Unlock()
	var before []*soakNode
	var n *soakNode
	for _, x := range s.nodes {
		if x.out && x.host {
			before = append(before, x)
		} else if x.out && n == nil {
			n = x
		}
	}
	if n == nil || len(before) > 0 && s.r.IntN(4) > 0 {
		n = before[s.r.IntN(len(before))]
	}
	n.out, n.joining, n.leaving = false, true, false
	return n
}

// provision creates a node's host if necessary, creates its disks, and starts it.
func (s *soak) provision(n *soakNode) error {
	if !n.host {
		i, err := s.c.lab.AddHost()
		if err != nil {
			return err
		}
		if i != n.i {
			return fmt.Errorf("host %d is added for node %d", i, n.i)
		}
		n.host = true
	}
	if err := os.MkdirAll(s.c.path(n.i, ""), 0o755); err != nil {
		return err
	}
	s.chooseFailback(s.c.path(n.i, ""))
	disks := 2
	if s.fill > 0 {
		disks = 1 // the clients of a busy machine could not fill more in time
	}
	for range disks {
		if err := s.addDisk(n); err != nil {
			return err
		}
	}
	if err := s.configure(n); err != nil {
		return err
	}
	return s.launch(n)
}

// decommission stops a removed node and deletes its disks and data. Its host remains.
func (s *soak) decommission(n *soakNode) error {
	s.stop(n)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range n.disks {
		if err := d.unmount(); err != nil {
			return err
		}
	}
	n.out, n.disks = true, nil
	return os.RemoveAll(s.c.path(n.i, "data"))
}

// chooseFailback gives a node of a filled cluster the default, because no administrator returns its addresses.
func (s *soak) chooseFailback(directory string) {
	if s.fill > 0 {
		withEnv(s.t, defaultFailback)(directory)
	}
}

func (s *soak) addDisk(n *soakNode) error { return s.addDiskIn(n, s.c.path(n.i, "")) }

func (s *soak) addDiskIn(n *soakNode, directory string) error {
	no := len(s.disksOf(n)) + 1
	d, err := newDisk(filepath.Join(s.images, fmt.Sprintf("n%d-%d", n.i, no)), filepath.Join(directory, fmt.Sprintf("disk%d", no)))
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n.disks = append(n.disks, d)
	return nil
}

func (s *soak) disksOf(n *soakNode) []*soakDisk {
	s.mu.Lock()
	defer s.mu.Unlock()
	return n.disks
}

// configure writes a node's configuration.
func (s *soak) configure(n *soakNode) error {
	var directories []string
	for _, d := range s.disksOf(n) {
		directories = append(directories, d.storeDir())
	}
	text := s.config(strings.Join(directories, ", "))
	return os.WriteFile(s.c.path(n.i, "hawser.yaml"), fmt.Appendf(nil, text, n.i, s.c.path(n.i, ""), s.c.lab.HostAddr(n.i)), 0o644)
}

// runs records whether a node's process is expected to be running.
func (s *soak) runs(n *soakNode, does bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n.runs = does
}

func (s *soak) kill(n *soakNode) {
	s.runs(n, false)
	s.c.kill(n.i)
}

func (s *soak) stop(n *soakNode) {
	s.runs(n, false)
	s.c.stop(n.i)
}

// stopGracefully stops a node whose disks are healthy, and checks that it exits cleanly.
func (s *soak) stopGracefully(n *soakNode) error {
	p := s.c.nodes[n.i-1].Cmd
	s.stop(n)
	if p == nil || p.ProcessState.Success() {
		return nil
	}
	// A node that has only just started may not have installed its signal handler yet.
	if ws, ok := p.ProcessState.Sys().(syscall.WaitStatus); !ok || ws.Signal() != syscall.SIGTERM {
		return fmt.Errorf("%s was stopped, and ended with: %v", n.name(), p.ProcessState)
	}
	return nil
}

// launch starts a node's process, and does not wait for it.
func (s *soak) launch(n *soakNode) error {
	if err := s.c.launch(n.i); err != nil {
		return err
	}
	s.runs(n, true)
	return nil
}

// serves returns an error unless a node serves clients and all its stores are up.
func (s *soak) serves(n *soakNode) error {
	st, err := s.status(n.i)
	if err != nil {
		return err
	}
	if len(st.Serving) == 0 {
		return fmt.Errorf("%s does not serve", n.name())
	}
	up := map[string]bool{}
	for _, x := range st.Cluster.Stores {
		up[x.UUID] = x.Node == n.name() && strings.HasPrefix(x.State, "up")
	}
	for _, d := range s.disksOf(n) {
		uuid, err := d.uuid()
		if err != nil {
			return err
		}
		if !up[uuid] {
			return fmt.Errorf("%s's store %s is not up: %v", n.name(), uuid, st.Cluster.Stores)
		}
	}
	return nil
}

// storeOn returns the number of the store on a disk.
func (s *soak) storeOn(d *soakDisk) (uint32, error) {
	uuid, err := d.uuid()
	if err != nil {
		return 0, err
	}
	out, err := s.adminOnce("status", "-o", "json")
	if err != nil {
		return 0, err
	}
	var st soakStatus
	if err := json.Unmarshal([]byte(out), &st); err != nil {
		return 0, err
	}
	for _, x := range st.Cluster.Stores {
		if x.UUID == uuid {
			return x.ID, nil
		}
	}
	return 0, fmt.Errorf("no store has the UUID %s", uuid)
}

// isAboutSpace reports whether a problem only says that space is short, which does not make a node
// sick. A filled cluster of five nodes also lacks the space to repair the loss of a node.
func (s *soak) isAboutSpace(kind problem.Kind) bool {
	isLasting := kind == problem.NoSpareSpace || kind == problem.SpaceHeld
	return kind == problem.StoreFull || isLasting && s.fill > 0
}

// checkRecovered returns an error unless all nodes are healthy and all data has its full redundancy. It
// ignores moves that are not repairs. It also removes the stores whose disks were lost.
func (s *soak) checkRecovered() error {
	out, err := s.adminOnce("status", "-o", "json")
	if err != nil {
		return err
	}
	var st soakStatus
	if err := json.Unmarshal([]byte(out), &st); err != nil {
		return err
	}
	if sick := s.sick.Load(); sick != 0 {
		if err := s.serves(s.nodes[sick-1]); err != nil {
			return err
		}
	}
	for _, n := range s.live() {
		if n.leaving {
			continue
		}
		has := map[string]bool{} // by store UUID; true if the store is up
		for _, d := range s.disksOf(n) {
			uuid, err := d.uuid()
			if err != nil {
				return err
			}
			has[uuid] = false
		}
		for _, x := range st.Cluster.Stores {
			if _, ok := has[x.UUID]; ok && x.Node == n.name() {
				has[x.UUID] = strings.HasPrefix(x.State, "up")
			}
		}
		for uuid, up := range has {
			if !up {
				return fmt.Errorf("%s's store %s is not up", n.name(), uuid)
			}
		}
		for _, x := range st.Cluster.Stores {
			if _, ok := has[x.UUID]; ok || x.Node != n.name() {
				continue
			}
			if _, err := s.adminOnce("disk", "remove", fmt.Sprint(x.ID)); err != nil {
				return err
			}
			s.log("store %d, which %s had, is taken out", x.ID, n.name())
		}
	}
	for _, p := range st.Cluster.Problems {
		if !s.isAboutSpace(p.Kind) {
			return errors.New(p.Text)
		}
	}
	for _, v := range st.Cluster.Volumes {
		if v.Sets.Degraded+v.Sets.Lost+v.Sets.Reduced > 0 {
			return fmt.Errorf("replica sets: %+v", v.Sets)
		}
	}
	return s.repaired()
}

// repaired returns an error while repairs are pending. It ignores drains and rebalancing, whose
// data has all its copies.
func (s *soak) repaired() error {
	volumes, err := s.repairStatus()
	for _, v := range volumes {
		for _, x := range append(v.Status.Moves, v.Status.Waits...) {
			if x.Reason != "drain" && x.Reason != "balance" {
				return fmt.Errorf("volume %s is being repaired: %+v", v.Volume, v.Status)
			}
		}
	}
	return err
}
