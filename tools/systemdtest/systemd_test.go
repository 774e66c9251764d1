//go:build systemd

package systemdtest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestSystemd runs the scenarios.
func TestSystemd(t *testing.T) {
	t.Run("life", testLife)
	t.Run("release", testUpgradeFromRelease)
	t.Run("rollback", testRollback)
	t.Run("playbook", testPlaybook)
	t.Run("playbook preview", testPlaybookPreview)
	t.Run("playbook on release", testPlaybookOnRelease)
}

// testLife installs a cluster as the README says, and takes it through routine work and faults. One
// client stays mounted, and must keep its lock throughout.
func testLife(t *testing.T) {
	s := install(t, "current")
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"reload", s.reload},
		{"crash", s.crash},
		{"failed start", s.failStart},
		{"restrictions", s.restrict},
		{"reboot", s.reboot},
		{"missing data disk", s.missDisk},
		{"missing node.data", s.missNodeData},
		{"upgrade", s.upgrade},
		{"power-down", s.powerDown},
	} {
		t.Log(time.Now().Format(time.TimeOnly), step.name)
		step.run()
		s.check()
	}
	s.nodes[0].run("hawser check --data")
}

// holder returns the node that serves the address which the client has mounted. It waits, because the
// address may be failing back.
func (s *site) holder() (holder *machine) {
	testtier.Eventually(s.t, "a node with the address", func() bool {
		for _, m := range s.nodes {
			if m.run("ip -brief addr show to 10.0.0.50") != "" {
				holder = m
			}
		}
		return holder != nil
	})
	return holder
}

// reload checks that `systemctl reload` applies a good file, fails with a wrong one, and restarts nothing.
func (s *site) reload() {
	m := s.holder()
	pid := m.unit("MainPID")
	m.run("echo 'repair: {rate: 77MiB}' >>/etc/hawser/hawser.yaml; cp /etc/hawser/hawser.yaml good; systemctl reload hawser")
	m.awaitOutput("journalctl -u hawser", "applied: repair.rate")
	m.run("echo 'scrub: {rate: quickly}' >>/etc/hawser/hawser.yaml; ! systemctl reload hawser")
	m.awaitOutput("journalctl -u hawser", "quickly")
	m.run("cp good /etc/hawser/hawser.yaml; systemctl is-active hawser")
	if now := m.unit("MainPID"); now != pid {
		s.t.Fatalf("the server was process %s, and is now %s", pid, now)
	}
}

// failStart checks that `systemctl restart` fails with a wrong file, and with an address that the machine
// lacks. The node must return by itself once the file is right.
func (s *site) failStart() {
	m := s.nodes[1]
	m.run("cp /etc/hawser/hawser.yaml good")
	for _, wrong := range []string{"scrub: {rate: quickly}", "listen: {peer: 10.0.0.99}"} {
		m.run("echo '" + wrong + "' >/etc/hawser/hawser.yaml")
		if _, err := m.try("systemctl restart hawser"); err == nil {
			s.t.Fatalf("the restart has succeeded with %q", wrong)
		}
		m.run("! systemctl is-active hawser")
	}
	m.awaitOutput("journalctl -u hawser", "listen.peer 10.0.0.99")
	m.run("cp good /etc/hawser/hawser.yaml")
	m.await("systemctl is-active hawser")
}

// restrict checks what a hook can do under the unit's restrictions, and that the server sees the
// machine's own mounts. A command must work as soon as `systemctl restart` has returned.
func (s *site) restrict() {
	m := s.nodes[0] // the first by name runs the health hook
	m.run(`cat >/etc/hawser/notify <<'END'
#!/bin/bash
try() { if "${@:2}" >/dev/null 2>&1; then echo -n "$1 "; fi; }
{
	try inherit printenv NOTIFY_SOCKET
	try mount mount -t tmpfs tmpfs /srv/private
	try unshare unshare --net true
	try mknod mknod /srv/null c 1 3
	try read cat /srv/private/file
	try route ip route replace 10.0.0.98/32 dev eth0
	try setuid setpriv --reuid 1 --regid 1 --clear-groups true
	try gain grep -x 'NoNewPrivs:.0' /proc/self/status
} >/root/allowed.new
mv /root/allowed.new /root/allowed
END
		chmod +x /etc/hawser/notify
		install -d -m 700 -o 1 /srv/private; install -m 600 -o 1 /etc/hostname /srv/private/file
		echo 'health: {hook: /etc/hawser/notify}' >>/etc/hawser/hawser.yaml
		systemctl restart hawser; hawser status`)
	m.run("[ /proc/" + m.unit("MainPID") + "/ns/mnt -ef /proc/1/ns/mnt ]")
	m.await("[ -e allowed ]")
	if got, want := m.run("cat allowed"), "read route setuid gain"; got != want {
		s.t.Fatalf("a hook can do %q, want %q", got, want)
	}
}

// crash checks that systemd restarts a server that is killed, and lets the watchdog process finish first.
func (s *site) crash() {
	m := s.holder()
	m.run("systemctl kill --kill-whom main --signal KILL hawser")
	m.awaitOutput("journalctl -u hawser", "server exited unexpectedly")
	s.client.check()
	m.awaitOutput("systemctl show hawser --property NRestarts", "NRestarts=1")
}

// reboot checks that a shutdown stops the server gracefully, and that the boot starts it.
func (s *site) reboot() {
	m := s.holder()
	m.shutDown()
	s.client.check()
	m.boot()
	m.want("journalctl -u hawser --boot -1 -n 3", "hawser.service: Deactivated successfully")
}

// missDisk checks that a node boots and serves without a data disk, and opens that once it is mounted.
func (s *site) missDisk() {
	m := s.nodes[2]
	m.addDisk("/disk1")
	m.run("echo 'node: {disks: [/var/lib/hawser/disk, /disk1/hawser]}' >>/etc/hawser/hawser.yaml; hawser disk add /disk1/hawser")
	s.check()

	restore := m.rebootWithout("/disk1")
	m.awaitOutput("hawser health", "/disk1/hawser")
	m.awaitOutput("hawser doctor", "/disk1")
	m.await("hawser address move 10.0.0.50 " + m.name)
	s.client.check()
	m.run("[ ! -e /disk1/hawser ]")
	restore()
}

// missNodeData checks that a node whose node.data is not mounted does not start as a new node on the
// root file system, and that it returns by itself once that is mounted.
func (s *site) missNodeData() {
	m := s.nodes[1]
	m.addDisk("/meta")
	m.run(`systemctl stop hawser; cp -a /var/lib/hawser /meta; rm -r /var/lib/hawser
		echo 'node: {data: /meta/hawser}' >>/etc/hawser/hawser.yaml; systemctl start hawser`)
	s.check()

	restore := m.rebootWithout("/meta")
	m.awaitOutput("journalctl -u hawser --boot", "is not mounted")
	s.client.check()
	m.await("[ $(systemctl show hawser --value --property NRestarts) -gt 5 ]") // more than StartLimitBurst
	m.run("[ ! -e /meta/hawser ]")
	restore()
}

// installEverywhere installs a package on all nodes. That must not restart them.
func (s *site) installEverywhere(name string) {
	for _, m := range s.nodes {
		before := m.unit("InvocationID")
		m.copyPackage(name)
		m.want("dpkg -i hawser_*.deb", "the node still runs the previous version")
		if m.unit("InvocationID") != before {
			s.t.Fatalf("the package has restarted %s", m.name)
		}
	}
}

// finishUpgrade checks that every server runs the installed program, and finishes the upgrade.
func (s *site) finishUpgrade() {
	for _, m := range s.nodes {
		m.run("[ /proc/" + m.unit("MainPID") + "/exe -ef /usr/bin/hawser ]")
	}
	s.nodes[0].run("hawser upgrade finish")
	s.nodes[1].awaitOutput("hawser upgrade status -o json | head -n 2", fmt.Sprintf(`"level": %d`, cluster.NewestLevel))
}

// upgrade follows docs/upgrading.md. Each server replaces itself, so systemd must still be able to reload it.
func (s *site) upgrade() {
	s.installEverywhere("next")
	s.nodes[0].want("hawser cluster restart --timeout 2m", "Node n1 has restarted, and runs hawser 1.1.1.")
	s.finishUpgrade()
	s.nodes[1].run("systemctl reload hawser")
}

// powerDown checks that systemd neither restarts the servers after `hawser cluster stop` nor counts them
// as failed, and that the next boot starts them. The client uses the cluster before the last node is back.
func (s *site) powerDown() {
	s.nodes[1].run("hawser cluster stop")
	for _, m := range s.nodes {
		m.awaitOutput("systemctl is-active hawser", "inactive") // a unit that waits for its restart is "activating"
		if got := m.unit("ExecMainStatus") + " " + m.unit("Result"); got != "100 success" {
			s.t.Fatalf("the unit of %s has ended with %q", m.name, got)
		}
		m.shutDown()
	}
	s.nodes[2].boot()
	s.nodes[2].run("systemctl is-active hawser") // without a quorum
	s.nodes[0].boot()
	s.client.check()
	s.nodes[0].awaitOutput("hawser health", "the cluster was powered down")
	s.nodes[1].boot()
}

// testUpgradeFromRelease upgrades from the last release, and lets systemd restart its servers. The command
// of --exec names each node in a file, because the machines have no ssh. The node that runs the command comes last.
func testUpgradeFromRelease(t *testing.T) {
	s := install(t, "released")
	s.installEverywhere("current")
	first, ended := s.nodes[0], make(chan error, 1)
	go func() {
		_, err := first.try("hawser cluster restart --timeout 2m --exec 'touch restart-{}'")
		ended <- err
	}()
	for _, m := range []*machine{s.nodes[1], s.nodes[2], first} {
		testtier.Retry(t, "the turn of "+m.name, func() error { return os.Remove(first.path("/root/restart-" + m.name)) })
		m.run("systemctl restart hawser")
	}
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	s.finishUpgrade()
	s.check()
}

// testRollback replaces the package by that of the last release, and back. The release never tells systemd
// that it is ready, so its own unit must take effect before the restart.
func testRollback(t *testing.T) {
	m := newMachine(t, newLab(t, 1), 1)
	m.boot()
	m.run("mkdir /etc/hawser; echo 'listen: {peer: " + m.ip + "}' >/etc/hawser/hawser.yaml")
	for _, name := range []string{"current", "released", "current"} {
		m.copyPackage(name)
		m.run("dpkg -i hawser_*.deb; systemctl restart hawser")
		m.await("hawser status")
		m.run("[ /proc/" + m.unit("MainPID") + "/exe -ef /usr/bin/hawser ]")
	}
}
