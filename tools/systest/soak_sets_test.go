package systest

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// A soakFile is what the soak reads of `hawser file -o json`.
type soakFile struct {
	Volume string
	Blobs  []struct {
		Set    uint64 `json:"replica_set"`
		Need   int
		Copies []struct{ Node string }
	}
}

// A setCheck finds the replica sets that would not survive the loss of one node. It judges by where
// the copies of files are, and not by the cluster's health.
type setCheck struct {
	s *soak
	// depends has the sets that were seen, and is true for those that were reported.
	depends map[string]bool
}

// locate asks a node where a file's copies are. It uses the API, because a command for each file would take too long.
func (c *setCheck) locate(path string) (f soakFile, err error) {
	socket := c.s.c.path(c.s.nextNode().i, "admin.sock")
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: time.Minute}
	reply, err := client.Get("http://localhost/v1/file?path=" + url.QueryEscape(path))
	if err != nil {
		return f, err
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return f, fmt.Errorf("locating %s: %s", path, reply.Status)
	}
	err = json.NewDecoder(reply.Body).Decode(&f)
	return f, err
}

// checkFile fails the test if the file has a set that depends on one node. It returns an error if it gets no answer.
func (c *setCheck) checkFile(path string) error {
	f, err := c.locate(path)
	for _, b := range f.Blobs {
		onNode := map[string]int{}
		most := 0
		for _, x := range b.Copies {
			onNode[x.Node]++
			most = max(most, onNode[x.Node])
		}
		set := fmt.Sprintf("set %d of volume %s", b.Set, f.Volume)
		if c.depends[set] {
			continue
		}
		// A set that has lost a member to a fault is degraded, which is another matter.
		c.depends[set] = most > 1 && len(b.Copies)-most < b.Need
		if c.depends[set] {
			c.s.t.Errorf("%s: %s depends on one node: %s needs %d of %v", time.Now().UTC().Format("15:04:05.000"), set, path, b.Need, b.Copies)
		}
	}
	return err
}

// watch checks the datasets until the events end: in turns the newest, and one of the others.
func (c *setCheck) watch() {
	for turn := 0; c.s.fill > 0 && c.s.pause(time.Second); turn++ {
		datasets := c.s.ledger.list()
		for _, d := range []soakDataset{datasets[len(datasets)-1], datasets[turn%len(datasets)]} {
			paths := d.filePaths()
			_ = c.checkFile(paths[turn%len(paths)]) // the node may have failed, or the dataset may be gone
		}
	}
}

// checkAll checks all files of the datasets and of the clients.
func (c *setCheck) checkAll() {
	var paths []string
	for _, d := range c.s.ledger.list() {
		paths = slices.Concat(paths, d.filePaths())
	}
	for _, k := range c.s.clients {
		for path := range k.out.Files {
			paths = append(paths, "/main/"+path)
		}
	}
	for _, path := range paths {
		if err := c.checkFile(path); err != nil {
			c.s.t.Fatal(err)
		}
	}
	c.s.t.Logf("%d replica sets were checked for their nodes", len(c.depends))
	if len(c.depends) == 0 {
		c.s.t.Error("no file has a replica set")
	}
}
