//go:build systemd

package systemdtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// A machine is a container whose first process is systemd.
type machine struct {
	t        *testing.T
	lab      *kclient.Lab
	host     int
	name, ip string
	dir      string

	pid     int           // of its systemd; 0 while it is off
	stopped chan struct{} // is closed when boot.sh has returned
}

func newMachine(t *testing.T, lab *kclient.Lab, host int) *machine {
	m := &machine{t: t, lab: lab, host: host, name: fmt.Sprint("n", host), ip: fmt.Sprint("10.0.0.", 10+host), dir: t.TempDir()}
	t.Cleanup(func() {
		if m.pid == 0 {
			return
		}
		if t.Failed() {
			log, _ := m.try("journalctl --no-pager -n 100 -u hawser") // the output has the error
			t.Logf("the journal of %s:\n%s", m.name, log)
		}
		m.cutPower()
	})
	return m
}

// boot starts the machine with only its own address, and waits until systemd has started all units.
func (m *machine) boot() {
	m.t.Helper()
	network := m.lab.Command(m.t.Context(), m.host, "sh", "-ec", "ip addr flush dev eth0; ip addr add "+m.ip+"/24 dev eth0")
	if out, err := network.CombinedOutput(); err != nil {
		m.t.Fatalf("%s: %v: %s", m.name, err, out)
	}
	var console bytes.Buffer
	cmd := m.lab.Command(context.Background(), m.host, "unshare", "--mount", "--cgroup", "./boot.sh", m.dir, m.name)
	cmd.Stdout, cmd.Stderr = &console, &console
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		m.t.Fatal(err)
	}
	stopped := make(chan struct{})
	m.stopped = stopped
	go func() {
		defer close(stopped)
		_ = cmd.Wait() // a reboot and a power cut end it with an error
	}()
	testtier.Eventually(m.t, "the systemd of "+m.name, func() bool {
		if m.isOff() {
			m.t.Fatalf("%s has not booted:\n%s", m.name, &console)
		}
		m.pid = findSystemd(cmd.Process.Pid)
		return m.pid != 0
	})
	m.await("systemctl is-system-running --wait | grep -Ex 'running|degraded'")
}

// findSystemd returns the first descendant of a process that is systemd, or 0.
func findSystemd(pid int) int {
	for {
		var child int
		children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", pid)) // the process may have exited
		if _, err := fmt.Sscan(string(children), &child); err != nil {
			return 0
		}
		if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", child)); string(name) == "systemd\n" {
			return child
		}
		pid = child
	}
}

func (m *machine) isOff() bool {
	select {
	case <-m.stopped:
		return true
	default:
		return false
	}
}

// shutDown stops the machine as `poweroff` does.
func (m *machine) shutDown() {
	m.t.Helper()
	const powerOff = syscall.Signal(34 + 4) // SIGRTMIN+4; see systemd(1)
	m.stopBy(powerOff)
}

// cutPower kills all processes of the machine. What they have written stays.
func (m *machine) cutPower() {
	m.t.Helper()
	m.stopBy(syscall.SIGKILL)
}

func (m *machine) stopBy(signal syscall.Signal) {
	m.t.Helper()
	if !m.isOff() {
		if err := syscall.Kill(m.pid, signal); err != nil {
			m.t.Fatal(err)
		}
	}
	testtier.Eventually(m.t, m.name+" to stop", m.isOff)
	m.pid = 0
}

// path returns where a file of the machine is on this one.
func (m *machine) path(name string) string { return filepath.Join(m.dir, "root", name) }

// try runs a script as root in /root, up to its first failure.
func (m *machine) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*testtier.Guard)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--all", "--target", fmt.Sprint(m.pid), "/bin/bash", "-ec", "cd /root\n"+script)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin", "HOME=/root"}
	cmd.WaitDelay = testtier.Guard
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = errors.Join(fmt.Errorf("%s: %s\n%s%w", m.name, script, out, err), ctx.Err())
	}
	return strings.TrimSpace(string(out)), err
}

// run runs a script that must succeed, and returns its output.
func (m *machine) run(script string) string {
	m.t.Helper()
	out, err := m.try(script)
	if err != nil {
		m.t.Fatal(err)
	}
	return out
}

// want runs a script that must succeed, and print a text.
func (m *machine) want(script, text string) {
	m.t.Helper()
	if out := m.run(script); !strings.Contains(out, text) {
		m.t.Fatalf("%s: %s: got %q, want %q", m.name, script, out, text)
	}
}

// retry is testtier.Retry at a slower pace, because each attempt starts several processes.
func (m *machine) retry(try func() error) {
	m.t.Helper()
	testtier.Retry(m.t, "waiting", func() error {
		err := try()
		if err != nil {
			time.Sleep(300 * time.Millisecond)
		}
		return err
	})
}

// await repeats a script until it succeeds.
func (m *machine) await(script string) {
	m.t.Helper()
	m.retry(func() error {
		_, err := m.try(script)
		return err
	})
}

// awaitOutput repeats a script until it prints a text, with any exit status.
func (m *machine) awaitOutput(script, text string) {
	m.t.Helper()
	m.retry(func() error {
		if out, _ := m.try(script); !strings.Contains(out, text) {
			return fmt.Errorf("%s: %s: got %q, want %q", m.name, script, out, text)
		}
		return nil
	})
}

// unit returns a property of hawser.service.
func (m *machine) unit(property string) string {
	m.t.Helper()
	return m.run("systemctl show hawser --value --property " + property)
}

// addDisk mounts a new disk through /etc/fstab, with the option nofail.
func (m *machine) addDisk(point string) {
	m.t.Helper()
	m.run(fmt.Sprintf(`mkdir -p %[1]s /bay%[1]s /media; ln -s /bay%[1]s /media%[1]s
		echo '/media%[1]s %[1]s none bind,nofail' >>/etc/fstab
		systemctl daemon-reload; systemctl start %[1]s`, point))
}

// rebootWithout boots the machine again without the disk of a mount point. Its result puts the disk back and mounts it.
func (m *machine) rebootWithout(point string) (restore func()) {
	m.t.Helper()
	m.run("mv /bay" + point + " /bay/removed")
	m.shutDown()
	m.boot()
	m.await("systemctl is-failed " + point)
	return func() {
		m.t.Helper()
		m.run("mv /bay/removed /bay" + point + "; systemctl start " + point)
	}
}
