//go:build systemd

package systemdtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// packages is the directory that packages.sh has filled.
var packages = os.Getenv("HAWSER_TEST_PACKAGES")

// A site has nodes and a client.
type site struct {
	t      *testing.T
	nodes  []*machine
	client *client
}

// readme has the blocks of commands in the section "Install a cluster" of README.md.
type readme struct{ eachNode, firstNode, otherNodes, anyNode, client string }

func readREADME(t *testing.T) readme {
	text, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## Install a cluster\n")
	section, _, _ = strings.Cut(section, "\n## ")
	b := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1)
	if len(b) != 5 {
		t.Fatalf("the installation in README.md has %d blocks of commands, want 5", len(b))
	}
	return readme{b[0][1], b[1][1], b[2][1], b[3][1], b[4][1]}
}

// findPackage returns the .deb that packages.sh has built under a name.
func findPackage(t *testing.T, name string) string {
	found, _ := filepath.Glob(filepath.Join(packages, name, "*.deb")) // the pattern is valid
	if packages == "" || len(found) != 1 {
		testtier.Missing(t, "the packages of `make test-systemd`")
	}
	return found[0]
}

// copyPackage replaces the package in the machine's /root.
func (m *machine) copyPackage(name string) {
	m.t.Helper()
	m.run("rm -f *.deb")
	if out, err := exec.Command("cp", findPackage(m.t, name), m.path("/root")).CombinedOutput(); err != nil {
		m.t.Fatalf("%v: %s", err, out)
	}
}

// newLab returns a network with some hosts and one client.
func newLab(t *testing.T, hosts int) *kclient.Lab {
	if err := kclient.Available(); err != nil {
		testtier.Missing(t, err.Error())
	}
	lab, err := kclient.NewLab(fmt.Sprint("sd", os.Getpid()), hosts, 1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := lab.Close(); err != nil {
			t.Error(err)
		}
	})
	return lab
}

// unpack returns a directory with the files of a package.
func unpack(t *testing.T, deb string) string {
	dir := t.TempDir()
	if out, err := exec.Command("dpkg", "--extract", deb, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

// install boots the machines, and runs the README's commands with a package. It changes only what the
// reader must: each node's address, and the token.
func install(t *testing.T, name string) *site {
	steps, deb := readREADME(t), findPackage(t, name)
	lab := newLab(t, 3)
	s := &site{t: t}
	for host := 1; host <= 3; host++ {
		m := newMachine(t, lab, host)
		s.nodes = append(s.nodes, m)
		m.boot()
		m.copyPackage(name)
		m.run(strings.Replace(steps.eachNode, "IP=10.0.0.11", "IP="+m.ip, 1))
	}
	printed := s.nodes[0].run("{\n" + steps.firstNode + "} 2>/dev/null")
	token := printed[strings.LastIndex(printed, "\n")+1:]
	for _, m := range s.nodes[1:] {
		m.run(strings.Replace(steps.otherNodes, "TOKEN", token, 1))
	}
	// The leader needs a moment to assign a new address to a node.
	const awaitAddresses = "while hawser address list | grep -q unserved; do sleep 0.1; done\n"
	s.nodes[2].run(tolerateWarnings(strings.Replace(steps.anyNode, "hawser doctor", awaitAddresses+"hawser doctor", 1)))
	s.mount(lab, deb)
	return s
}

// mount boots the client with a package, mounts the cluster as the README says, and takes a lock.
func (s *site) mount(lab *kclient.Lab, deb string) {
	s.client = newClient(s.t, lab, unpack(s.t, deb)+"/usr/bin")
	const withoutUdev = "mkdir -p /etc/udev/rules.d; udevadm() { :; }\n" // TestRecipeForReadAhead runs the rule
	s.client.run(withoutUdev + tolerateWarnings(readREADME(s.t).client))
	s.client.holdLock()
	s.check()
}

// tolerateWarnings lets `hawser doctor` exit 1 in a script. It warns that a test machine has no time
// synchronization, for example. An error makes it exit 2.
func tolerateWarnings(script string) string {
	return `hawser() { command hawser "$@" || [ "$1 $?" = 'doctor 1' ]; }` + "\n" + script
}

// check waits until all nodes are well, and then checks the client's files and lock.
func (s *site) check() {
	s.t.Helper()
	for _, m := range s.nodes {
		m.await("hawser health")
	}
	s.client.check()
}
