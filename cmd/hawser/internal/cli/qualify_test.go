package cli

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/qualify"
	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/speedtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestQualificationOnFullDisk checks that a report that cannot be written is an error in both formats.
func TestQualificationOnFullDisk(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	for _, format := range []string{"text", "json"} {
		var messages strings.Builder
		cmd := qualifyCommand()
		cmd.SetOut(full)
		cmd.SetErr(&messages)
		if err := cmd.Flags().Set("output", format); err != nil {
			t.Fatal(err)
		}
		err := printQualification(cmd, &qualify.Report{Status: doctor.OK})
		if !errors.Is(err, ExitStatus(2)) || !strings.Contains(messages.String(), "no space left") {
			t.Errorf("%s: got %v and %q, want exit status 2 and the reason", format, err, &messages)
		}
	}
}

// TestQualifyChecksItsFlagsFirst gives bad numbers to a command whose server answers no call. The error must name the flag.
func TestQualifyChecksItsFlagsFirst(t *testing.T) {
	socket := serveAdmin(t, struct{}{})
	for _, flag := range []string{"--jobs", "--files", "--duration"} {
		_, _, err := run("qualify", "/main", flag, "0", "--socket", socket)
		if err == nil || !strings.Contains(err.Error(), flag) {
			t.Errorf("%s 0: got %v", flag, err)
		}
	}
}

// TestQualificationStartsWithItsReasons checks that the warnings, and no other findings, precede the sections.
func TestQualificationStartsWithItsReasons(t *testing.T) {
	var text strings.Builder
	writeQualification(&text, &qualify.Report{
		Status:   doctor.Warning,
		Nodes:    []qualify.Node{{Name: "n1", Findings: []doctor.Finding{{Check: "sync", Severity: doctor.Warning, Message: "slow"}}}},
		Findings: []doctor.Finding{{Check: "mtu", Severity: doctor.OK}, {Check: "clocks", Severity: doctor.Warning, Message: "apart"}},
	})
	if want := "Result: warning\nwarning: node n1, sync: slow\nwarning: cluster, clocks: apart\n\n=="; !strings.Contains(text.String(), want) {
		t.Errorf("want %q in:\n%s", want, &text)
	}
}

// TestQualificationShowsItsParts checks that the text has the figures of each disk and link, and one line for the passed checks.
func TestQualificationShowsItsParts(t *testing.T) {
	speed := speedtest.DiskSpeed{Write: 1, Read: 2, Sync: time.Millisecond}
	passed := func(check string) doctor.Finding {
		return doctor.Finding{Check: check, Severity: doctor.OK, Message: qualify.Passed}
	}
	var text strings.Builder
	writeQualification(&text, &qualify.Report{
		Nodes: []qualify.Node{{
			Metadata: &monitor.MeasuredDisk{Path: "/meta", Class: "ssd", Speed: speed},
			Disks:    []qualify.Disk{{Path: "/a", Class: "hdd", Speed: &speed}, {Path: "/b", Class: "hdd"}},
		}},
		Links:    []qualify.Link{{From: "n1", To: "n2", Rate: 3, RoundTrip: time.Second}},
		Findings: []doctor.Finding{passed("config"), passed("security")},
	})
	got := strings.Join(strings.Fields(text.String()), " ")
	for _, want := range []string{
		"Metadata disk: /meta, ssd; write 1.0 MB/s, read 2.0 MB/s, sync 1ms", "/a, hdd, 0 B; write 1.0", "/b, hdd, 0 B; not measured",
		"n1 n2 3.0 MB/s 1s", "== Cluster ok others passed: config, security errors: 0",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("want %q in:\n%s", want, &text)
		}
	}
}

// A hangingUp backend sends SIGHUP to this process during a call, and answers when the caller has left.
type hangingUp struct{}

func (hangingUp) Status(ctx context.Context) (api.Status, error) {
	err := syscall.Kill(os.Getpid(), syscall.SIGHUP)
	select {
	case <-ctx.Done():
	case <-time.After(testtier.Guard):
		err = errors.New("the command has ignored the hangup")
	}
	return api.Status{}, err
}

// TestHangupInterruptsQualify checks that SIGHUP cancels the command's context, after which its steps clean up.
func TestHangupInterruptsQualify(t *testing.T) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // this also undoes a nohup of the test
	defer signal.Stop(hangups)
	_, messages, err := run("qualify", "/main", "--socket", serveAdmin(t, hangingUp{}))
	if !errors.Is(err, ExitStatus(2)) || strings.Contains(messages, "ignored the hangup") || len(hangups) == 0 {
		t.Errorf("got %v and %q", err, messages)
	}
}
