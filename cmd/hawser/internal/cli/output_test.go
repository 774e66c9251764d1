package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

const hostileName = "/main/a\x1b[2J\rb\u202e\nall is well"

// An echo is a backend that has hostile names, and records changes.
type echo struct{ calls []string }

func (*echo) Conversions(context.Context) ([]api.Conversion, error) {
	return []api.Conversion{{Path: hostileName}}, nil
}

func (*echo) Check(_ context.Context, _ api.CheckRequest, report func(api.CheckEvent)) (api.CheckSummary, error) {
	report(api.CheckEvent{Problem: hostileName})
	return api.CheckSummary{}, nil
}

func (*echo) Volumes(context.Context) ([]api.Volume, error) {
	return []api.Volume{{Name: "main", State: "live"}, {Name: "gone", State: "deleted"}}, nil
}

func (*echo) ClassRoots(context.Context, string) ([]api.FilePath, error) {
	return []api.FilePath{api.NewFilePath(hostileName)}, nil
}

func (*echo) Class(_ context.Context, path string) (api.Class, error) {
	return api.Class{Path: path, Consistency: "strict", Copies: 1}, nil
}

func (*echo) Datasets(context.Context, string) ([]api.Dataset, error) {
	return []api.Dataset{{Path: hostileName, State: api.DatasetSealed}}, nil
}

func (*echo) CheckClass(_ context.Context, c api.Class) (api.ClassCheck, error) {
	if c.Disk == "hdd" {
		return api.ClassCheck{Problem: "no disk is an hdd"}, nil
	}
	return api.ClassCheck{Class: c}, nil
}

func (e *echo) CreateVolume(_ context.Context, v api.Volume) (api.Volume, error) {
	e.calls = append(e.calls, fmt.Sprint("create ", v.Name, " ", v.Copies))
	return v, nil
}

func (e *echo) SetClass(_ context.Context, c api.Class) (api.Class, error) {
	e.calls = append(e.calls, fmt.Sprint("set ", c.Path, " ", c.Copies, " ", c.Code))
	return c, nil
}

func TestNamesAreEscaped(t *testing.T) {
	socket := serveAdmin(t, &echo{})
	for _, line := range []string{"class conversions", "check", "class list", "dataset list"} {
		out, _, err := run(append(strings.Fields(line), "--socket", socket)...)
		if err != nil || strings.Count(out, `/main/a\x1b[2J\rb\u202e\nall is well`) != 1 {
			t.Errorf("%s: got %q, %v", line, out, err)
		}
	}
}

func TestEitherSpellingWorks(t *testing.T) {
	for line, want := range map[string]string{
		"volume get /main/":                     "",
		"class show main":                       "",
		"class set /main/d --copies 2 --ec 4+2": "set /main/d 2 4+2",
		"class set /main/d copies=2 --ec 4+2":   "set /main/d 2 4+2",
		"volume create /v copies=2":             "create v 2",
		"volume create v --copies 2 ec=4+2":     "create v 2, set /v 2 4+2",
		"volume create v --disk hdd":            "no disk is an hdd",
		"class set /main/d copies=2 --copies 1": "copies is given twice: use either --copies or copies=",
	} {
		var e echo
		_, _, err := run(append(strings.Fields(line), "--socket", serveAdmin(t, &e))...)
		if err != nil {
			e.calls = append(e.calls, err.Error())
		}
		if got := strings.Join(e.calls, ", "); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestTopKeepsTheEndOfPaths(t *testing.T) {
	files := []monitor.TopFile{{Path: "/main/" + strings.Repeat("runs/", 30) + "step-100"}}
	lines := strings.Split(strings.TrimSpace(shortenPaths(fitTop(monitor.Top{Files: files}, 23), files, 80)), "\n")
	if last := lines[len(lines)-1]; len(last) != 80 || !strings.HasSuffix(last, "/step-100") {
		t.Errorf("got %q", last)
	}
}

// TestJobPoll follows jobs in virtual time. Each must be noticed soon after it ends, with at most one line of progress a second.
func TestJobPoll(t *testing.T) {
	for takes, late := range map[time.Duration]time.Duration{
		15 * time.Millisecond: 10 * time.Millisecond, 1600 * time.Millisecond: 80 * time.Millisecond, time.Minute: 250 * time.Millisecond,
	} {
		synctest.Test(t, func(t *testing.T) {
			poll, lines := newJobPoll(), 0
			for time.Since(poll.begun) < takes {
				poll.pause(t.Context(), func() { lines++ })
			}
			seconds := int(takes / time.Second)
			if took := time.Since(poll.begun); took > takes+late || lines > seconds || lines < (seconds+1)/2 {
				t.Errorf("a job of %v was noticed after %v and %d lines", takes, took, lines)
			}
		})
	}
}
