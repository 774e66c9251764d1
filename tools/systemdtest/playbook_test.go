//go:build systemd

package systemdtest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/pki"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A controller runs the packaged playbook with the packaged example of an inventory.
type controller struct {
	*site
	dir      string
	playbook string // the directory in the package
	example  string // the first inventory
	deb      string // the package to install
}

func newController(s *site) *controller {
	c := &controller{site: s, dir: s.t.TempDir(), deb: findPackage(s.t, "current")}
	c.playbook = unpack(s.t, c.deb) + "/usr/share/hawser/ansible"
	c.example = c.playbook + "/inventory.example.yaml"
	c.extendInventory("hawser: {}")
	return c
}

func (c *controller) write(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

// extendInventory replaces the inventory that is read after the example.
func (c *controller) extendInventory(text string) { c.write("more.yaml", text) }

// try runs the playbook, in a network namespace without a network. The verbose output must not have a token.
func (c *controller) try(args ...string) (string, error) {
	c.t.Helper()
	for _, m := range c.nodes {
		c.write(m.ip, fmt.Sprint(m.pid))
	}
	ssh, err := filepath.Abs("ssh.sh")
	if err != nil {
		c.t.Fatal(err)
	}
	vars, err := json.Marshal(map[string]string{"hawser_package": c.deb, "ansible_python_interpreter": "/usr/bin/python3", "ansible_user": "root"})
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*testtier.Guard)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "--net", "ansible-playbook", "-vvvv", "--diff", "-e", string(vars),
		"-i", c.example, "-i", c.dir+"/more.yaml", c.playbook+"/hawser.yaml")
	cmd.Args = append(cmd.Args, args...)
	cmd.Env = []string{
		"PATH=/usr/sbin:/usr/bin", "LC_ALL=C.UTF-8", "HOME=" + c.dir, "MACHINES=" + c.dir,
		"ANSIBLE_SSH_EXECUTABLE=" + ssh, "ANSIBLE_SSH_TRANSFER_METHOD=piped", "ANSIBLE_PIPELINING=true",
	}
	cmd.WaitDelay = testtier.Guard
	out, err := cmd.CombinedOutput()
	if strings.Contains(string(out), pki.TokenPrefix) {
		c.t.Fatalf("the playbook has printed a token:\n%s", out)
	}
	return string(out), err
}

// excerpt returns the end of the playbook's output, without the lines about its connections.
func excerpt(out string) string {
	out = regexp.MustCompile(`(?m)^(<|Using module|Pipelining|task path).*\n`).ReplaceAllString(out, "")
	return out[max(0, len(out)-12_000):]
}

// play runs the playbook, which must succeed. It reports whether a task has changed anything.
func (c *controller) play(args ...string) (changed bool) {
	c.t.Helper()
	out, err := c.try(args...)
	_, recap, found := strings.Cut(out, "PLAY RECAP")
	if err != nil || !found {
		c.t.Fatalf("%v:\n%s", err, excerpt(out))
	}
	return regexp.MustCompile(`changed=[1-9]`).MatchString(recap)
}

// wantOutput runs the playbook, which must succeed, report a change, and show each text as the message of a task.
func (c *controller) wantOutput(texts []string, args ...string) {
	c.t.Helper()
	out, err := c.try(args...)
	if err != nil || !regexp.MustCompile(`changed=[1-9]`).MatchString(out) {
		c.t.Fatalf("got %v, want a change:\n%s", err, excerpt(out))
	}
	shown := strings.Join(regexp.MustCompile(`(?ms)^(ok|changed): \[\w+\] => \{\s*("changed": \w+,\s*)?"msg":.*?^\}`).FindAllString(out, -1), "\n")
	for _, text := range texts {
		if !strings.Contains(shown, text) {
			c.t.Fatalf("the playbook has not shown %q, but only:\n%s", text, shown)
		}
	}
}

// preview runs the playbook in check mode, which must show each text and restart no node.
func (c *controller) preview(texts ...string) {
	c.t.Helper()
	before := c.processes()
	c.wantOutput(texts, "--check")
	if c.processes() != before {
		c.t.Fatal("the preview has started a node")
	}
}

// processes returns a text that changes when any node restarts, also in place.
func (c *controller) processes() (starts string) {
	for _, m := range c.nodes {
		starts += m.run("journalctl --sync; journalctl -u hawser | grep -c 'hawser started' || true") + " "
	}
	return starts
}

// converge runs the playbook twice. Only the first run may change anything.
func (c *controller) converge(args ...string) {
	c.t.Helper()
	if !c.play(args...) {
		c.t.Fatal("the first run has changed nothing")
	}
	before := c.processes()
	if c.play(args...) {
		c.t.Fatal("the second run has changed something")
	}
	if c.processes() != before {
		c.t.Fatal("the second run has restarted a node")
	}
}

// wantRefusal runs the playbook, which must fail with a text in the result of a task.
func (c *controller) wantRefusal(text string, args ...string) {
	c.t.Helper()
	out, err := c.try(args...)
	_, failure, _ := strings.Cut(out, "FAILED! =>")
	if err == nil || !strings.Contains(failure, text) {
		c.t.Fatalf("got %v, want a failure with %q:\n%s", err, text, excerpt(out))
	}
}

// addMatchingDisk mounts a disk for the example's pattern, which would not match the bind mount of addDisk.
func (m *machine) addMatchingDisk(name string) {
	m.t.Helper()
	m.run(fmt.Sprintf("mkdir -p /disks/%s; mount -t tmpfs -o size=4G tmpfs /disks/%[1]s", name))
}

// testPlaybook forms a cluster of three racks, adds a node, changes a setting and upgrades the cluster.
// One client stays mounted, and must keep its lock throughout.
func testPlaybook(t *testing.T) {
	lab := newLab(t, 4)
	s := &site{t: t}
	addMachine := func() *machine {
		m := newMachine(t, lab, len(s.nodes)+1)
		s.nodes = append(s.nodes, m)
		m.boot()
		return m
	}
	addMachine().addMatchingDisk("a")
	addMachine().addMatchingDisk("b")
	late := addMachine()
	first, c := s.nodes[0], newController(s)

	t.Log("refusals before there is a cluster")
	c.wantRefusal("/disk1/hawser is on the root file system", "-e", `{"hawser_host_config": {"node": {"disks": ["/disk1/hawser"]}}}`)
	late.run("[ ! -e /disk1 ]; mkdir -p /disks/empty")
	c.wantRefusal("matches no mounted disk")
	late.run("[ ! -e /etc/hawser/hawser.yaml ]")
	late.addMatchingDisk("a")
	late.addMatchingDisk("b")
	c.wantRefusal("--limit must include a member", "--limit", "n1")
	first.want("hawser status -o json", `"member": false`)

	t.Log("form")
	c.converge()
	first.want("hawser status -o json", `"peer_tls": "required"`)
	first.run("hawser export add /main '10.0.0.0/24(rw,pnfs,self_service)' '10.0.0.10(rw,no_root_squash,pnfs,self_service)'")
	s.mount(lab, c.deb)

	t.Log("grow")
	const fourth = `r1: {hosts: {n4: {ansible_host: 10.0.0.14, hawser_host_config: {node: {roles: [data, nfs]}, %s}}}}`
	before := c.processes()
	addMachine().addMatchingDisk("a")
	c.extendInventory(fmt.Sprintf(fourth, ""))
	c.preview("Install the package on n4", "Add n4 to the cluster")
	c.play()
	if after := c.processes(); !strings.HasPrefix(after, before) {
		t.Fatalf("the nodes had started %s times, and now %s times", before, after)
	}
	if got, want := first.run(`hawser status -o json | jq -j '.cluster.nodes[] | "\(.id):\(.rack) "'`), "n1:r1 n2:r2 n3:r3 n4:r1"; got != want {
		t.Fatalf("got the nodes %q, want %q", got, want)
	}
	const disks = `hawser disk list -o json | jq -j 'map("\(.node):\(.path)") | sort | join(" ")'`
	first.awaitOutput(disks, "n1:/disks/a/hawser n2:/disks/b/hawser n3:/disks/a/hawser n3:/disks/b/hawser n4:/disks/a/hawser")
	s.check()

	t.Log("change settings")
	added := s.nodes[3]
	c.extendInventory(fmt.Sprintf(fourth, "scrub: {rate: quickly}"))
	c.wantRefusal("quickly")
	c.extendInventory(fmt.Sprintf(fourth, "listen: {peer: 10.0.9.0/24}"))
	c.wantRefusal("10.0.9.0/24 contains none")
	added.run("hawser config check")
	c.extendInventory(fmt.Sprintf(fourth, "listen: {metrics: '10.0.0.0/24:9750'}"))
	c.preview("Reload n4, and restart all members if")
	added.run("! grep 9750 /etc/hawser/hawser.yaml")
	c.play()
	added.run("grep -L 9750 /etc/hawser/hawser.yaml.*~ | grep .") // the copy of the old file
	added.run("curl --silent --fail http://10.0.0.14:9750/healthz")
	added.run("ip addr add 10.0.0.99/24 dev eth0; hawser status")
	added.awaitOutput("hawser config check", "contains [10.0.0.14 10.0.0.99]")
	added.run("ip addr del 10.0.0.99/24 dev eth0")
	s.check()

	t.Log("upgrade")
	c.deb = findPackage(t, "next")
	c.preview("Install the package on n1, n2, n3, n4", "Restart all members")
	c.converge()
	for _, m := range s.nodes {
		m.want("hawser status -o json", `"version": "1.1.1"`)
		m.run("journalctl >journal; grep -q 'ansible.*Invoked' journal; ! grep " + pki.TokenPrefix + " journal")
	}
	c.deb = findPackage(t, "current")
	c.wantRefusal("will not downgrade")
	s.check()
}

// admitRPM lets rpm install packages on a Debian machine, whose rpm database lacks the shell that their scripts need.
func (m *machine) admitRPM() {
	m.t.Helper()
	m.run(`mkdir -p /var/tmp
		printf '%s\n' 'Name: shell' 'Version: 1' 'Release: 1' 'Summary: shell' 'License: none' 'Provides: /bin/sh' %description %files >shell.spec
		rpmbuild -bb shell.spec; rpm --install rpmbuild/RPMS/*/shell-*.rpm`)
}

// testPlaybookPreview installs one node from the .rpm. A preview must show each change and make none, values must
// arrive as they are written, and the example inventory must keep what was changed by hand.
func testPlaybookPreview(t *testing.T) {
	m := newMachine(t, newLab(t, 1), 1)
	m.boot()
	m.addMatchingDisk("a")
	m.admitRPM()
	c := newController(&site{t: t, nodes: []*machine{m}})
	rpms, _ := filepath.Glob(filepath.Dir(c.deb) + "/*.rpm") // the pattern is valid
	c.deb = rpms[0]
	example, err := os.ReadFile(c.example)
	if err != nil {
		t.Fatal(err)
	}
	firstRack, _, _ := strings.Cut(string(example), "    r2:")
	c.write("first-rack.yaml", firstRack)
	c.example = c.dir + "/first-rack.yaml"
	set := func(vars string) { c.extendInventory("hawser: {hosts: {n1: {" + vars + "}}}") }

	t.Log("unquoted text")
	set(`hawser_rack: 1.10, hawser_host_config: {node: {pool: 010}, listen: {web: off}, nfs: {delegation_volumes: [a, 07]}},
		hawser_init_args: [--copies, 1, --name, 010],
		hawser_cluster: {directories: [{path: /main/a, mode: 0711, user: 1000}], addresses: [{address: 10.0.0.50/24, group: 1.10}]}`)
	c.wantRefusal(`the value of: hawser_rack, pool, web, delegation_volumes, mode, group, --name, addresses.group"`)
	set(`hawser_cluster: {directories: [{path: /main/a, user: 1000}], addresses: [{address: 10.0.0.50/24, group: no}]}`)
	c.wantRefusal(`the value of: group, addresses.group"`)
	set(`hawser_cluster: {addresses: [{address: 10.0.0.50/24, group: 01}]}`)
	c.wantRefusal(`the value of: addresses.group"`)

	t.Log("form")
	const rack = `hawser_rack: "1.10", `
	set(rack)
	c.preview("Install the package on n1", "Create a cluster on n1", "address: 10.0.0.52/24")
	m.run("! command -v hawser")
	c.wantOutput([]string{"Create a cluster on n1", "+ address 10.0.0.52"})
	m.run("rpm --query hawser")
	m.want("hawser status -o json", `"rack": "1.10"`)

	t.Log("changes by hand")
	m.run(`hawser volume create scratch; hawser export add /scratch '10.0.0.0/24(rw)'; hawser export add /main '10.0.0.0/24(rw)'
		hawser address add 10.0.0.53/24; hawser cluster dump >before`)
	if c.play("--check") || c.play() {
		t.Fatal("the example inventory changes a cluster that was extended by hand")
	}
	m.run("hawser cluster dump | diff before -")

	t.Log("an invalid setting")
	set(rack + "hawser_host_config: {scrub: {rate: quickly}}")
	c.wantRefusal("invalid configuration", "--check")

	t.Log("quoted values")
	set(rack + `hawser_apply_args: [--remove-exports, --allow-reduced-protection], hawser_cluster: {directories: [{path: /main/quoted, mode: "0711", user: 1000}],
		exports: [{path: /main, clients: ["10.0.0.0/24(rw,no_root_squash)"]}]}`)
	changes := []string{"- export /scratch", "-> 10.0.0.0/24(rw,no_root_squash)", "+ directory /main/quoted: mode=0711 user=1000"}
	c.preview(changes...)
	m.run("hawser cluster dump | diff before -")
	c.wantOutput(changes)
	m.run("! hawser export list | grep scratch")

	t.Log("a cluster file")
	c.write("cluster.yaml", "{directories: [{path: '/main/{{ é }}', mode: 0711, user: 01000}], volumes: [{name: 1.10}]}\r\n")
	const file = `hawser_cluster_file: "{{ inventory_dir }}/cluster.yaml", `
	set(rack + file)
	c.wantRefusal("only one of")
	c.write("first-rack.yaml", regexp.MustCompile(`(?m)^    hawser_cluster:\n(      .*\n)+`).ReplaceAllString(firstRack, ""))
	c.wantOutput([]string{"{{ é }}", "mode=0711 user=1000", "+ volume 1.10"})
	m.want("hawser volume list", "1.10")

	t.Log("a restart that cannot begin")
	const metrics = `hawser_host_config: {listen: {metrics: "10.0.0.0/24:9750"}}, `
	set(rack + metrics)
	c.wantRefusal("waited 1m0s for node n1 to be safe to stop")

	t.Log("a slow restart")
	set(rack + metrics + "hawser_restart_args: [--force], hawser_restart_patience: 1ms")
	c.preview("Reload n1, and restart all members if")
	c.wantOutput([]string{"listen.metrics", "Restart all members", "waited 1ms for node n1 to return"})
	m.run("curl --silent --fail http://10.0.0.11:9750/metrics")
	if c.play("--check") {
		t.Fatal("a preview reports a change after the run")
	}

	t.Log("a server that still has a setting which was tried by hand")
	m.run(`cd /etc/hawser; cp -p hawser.yaml good; echo 'log: {format: json}' >>hawser.yaml
		systemctl restart hawser; mv good hawser.yaml`)
	c.preview("Reload n1, and restart all members if")

	t.Log("a server that cannot start again")
	m.run("systemd-run python3 -m http.server --bind 10.0.0.11 9751")
	set(rack + strings.Replace(metrics, "9750", "9751", 1) + "hawser_restart_args: [--force], hawser_restart_patience: 5s")
	c.wantRefusal("address already in use")
}

// testPlaybookOnRelease takes over a cluster of the last release that was installed by hand, and upgrades
// it. The playbook must finish the upgrade only on request.
func testPlaybookOnRelease(t *testing.T) {
	s := install(t, "released")
	first, c := s.nodes[0], newController(s)
	const config = "hawser: {vars: {hawser_config: {%s listen: {peer: '{{ ansible_host }}', nfs: ['{{ ansible_host }}']}}}}"
	c.extendInventory(fmt.Sprintf(config, "node: {name: 'new-{{ inventory_hostname }}'},"))
	c.wantRefusal("give it that name")
	first.run("! grep new- /etc/hawser/hawser.yaml")

	t.Log("a setting whose fault shows after the first restart")
	for _, m := range s.nodes {
		m.addMatchingDisk("a")
	}
	c.extendInventory(fmt.Sprintf(config, "node: {disks: [/disks/*/hawser]},"))
	c.wantRefusal("the configuration no longer includes it", "-e", `{"hawser_restart_patience": "15s", "hawser_restart_args": ["--timeout", "20s"]}`)
	starts := strings.Fields(c.processes())
	slices.Sort(starts)
	if !slices.Equal(starts, []string{"1", "1", "2"}) {
		t.Fatalf("the nodes have started %v times, but the restart must stop after one node", starts)
	}

	c.extendInventory(fmt.Sprintf(config, "node: {disks: [/var/lib/hawser/disk, /disks/*/hawser]},"))
	c.play()
	first.want("hawser upgrade status", "until then you can roll back")
	s.check()
	c.wantOutput([]string{"Finish the upgrade"}, "--check", "-e", "hawser_finish_upgrade=true")
	first.want("hawser upgrade status", "until then you can roll back")

	t.Log("the cluster file lacks an export rule")
	first.run(`hawser volume create inner; hawser export add /inner '10.0.0.200(rw)'`)
	finish := []string{"-e", "hawser_finish_upgrade=true", "-e", "@" + c.dir + "/file.yaml"}
	dump := func() { c.write("file.yaml", first.run("echo hawser_cluster:; hawser cluster dump | sed 's/^/  /'")) }
	dump()
	first.run(`hawser export add /inner '10.0.0.0/24(rw)'`)
	if out, err := c.try(finish...); err == nil || !strings.Contains(out, "--remove-exports") {
		t.Fatalf("got %v, want a refusal to remove the rule:\n%s", err, excerpt(out))
	}
	first.want("hawser export list | grep ^/inner", "10.0.0.0/24")
	dump()
	if c.play(finish...) {
		t.Fatal("the second run has changed something")
	}
	first.want("hawser upgrade status -o json | head -n 2", fmt.Sprintf(`"level": %d`, cluster.NewestLevel))
	s.check()
}
