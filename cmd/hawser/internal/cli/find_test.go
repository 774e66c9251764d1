package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
)

// A scanner is a backend whose only quota tree is /main.
type scanner struct{ asked api.FindRequest }

func (s *scanner) Find(_ context.Context, req api.FindRequest, report func(api.FindEvent)) (api.FindSummary, error) {
	s.asked = req
	report(api.FindEvent{Listings: []treescan.Listing{
		{Names: []byte("\x00\"é\x00"), Attrs: make([]treescan.Attrs, 2)},
		{Dir: []byte("a\n/"), Names: []byte("\x1b[2J\xff\u202e\x00"), Attrs: make([]treescan.Attrs, 1)},
	}})
	return api.FindSummary{}, nil
}

func (*scanner) DiskUsage(_ context.Context, path string) (api.DiskUsage, error) {
	if path != "/main" {
		return api.DiskUsage{}, cluster.ENOENT
	}
	return api.DiskUsage{Path: path, Bytes: 2048, Files: 3}, nil
}

func (*scanner) ScanUsage(_ context.Context, req api.UsageRequest, _ func(api.UsageEvent)) (api.UsageRow, error) {
	return api.UsageRow{FilePath: api.NewFilePath(req.Path), Files: 4, Bytes: 5}, nil
}

func TestScanOutput(t *testing.T) {
	s := &scanner{}
	socket := " --socket " + serveAdmin(t, s)
	for args, want := range map[string]string{
		"find /main/":           "/main\n/main/\"é\n" + `"/main/a\n/\x1b[2J\xff\u202e"` + "\n",
		"find /main --relative": ".\n" + `"\"é"` + "\n" + `"a\n/\x1b[2J\xff\u202e"` + "\n",
		"find /main -0":         "/main\x00/main/\"é\x00/main/a\n/\x1b[2J\xff\u202e\x00",
		"find /main -o json":    `{"path":"/main/a\n/\u001b[2J\\xff\u202e","path_base64":"L21haW4vYQovG1sySv/igK4=","type":`,
		"du /main":              "/main: 2.0 KiB, files and directories: 3\n",
		"du /main --scan":       "4        0 B        5 B",
		"du /main/a -o json":    `"bytes": 5,`,
	} {
		if out, _, err := run(strings.Fields(args + socket)...); err != nil || !strings.Contains(out, want) {
			t.Errorf("%s: got %q, %v; want %q", args, out, err, want)
		}
	}
	_, _, err := run(strings.Fields("find /main/\xff --name \xfe* --name b --user 0 --max-size 1KiB --modified-before 2026-01-31" + socket)...)
	if r := s.asked; err != nil || fmt.Sprintf("%q %q %d %d %v %d", r.Path, r.Names, *r.UID, *r.MaxSize, r.GID, r.ModifiedBefore.Day()) != `"/main/\xff" ["\xfe*" "b"] 0 1024 <nil> 31` {
		t.Errorf("the server got %+v, %v", r, err)
	}
}
