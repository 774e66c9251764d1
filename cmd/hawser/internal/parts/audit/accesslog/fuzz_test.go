package accesslog

import (
	"bytes"
	"os"
	"testing"
	"time"
)

// FuzzSearch reads a damaged log. The search must succeed, and find the intact record that follows the damage.
func FuzzSearch(f *testing.F) {
	line := appendLine(nil, time.Unix(1e9, 0), (&Record{Path: "/main/intact"}).marshal())
	f.Add(line, "/main")
	f.Add(line[:len(line)/2], "/")
	f.Add(bytes.Replace(line, []byte(`"path"`), []byte(`"partial":true,"from"`), 1), "/main/intact/x")
	dir := f.TempDir()
	files := newFiles(Config{Dir: dir, Size: 1 << 20})
	f.Fuzz(func(t *testing.T, damage []byte, path string) {
		if err := os.WriteFile(files.path(1), bytes.Join([][]byte{damage, line}, []byte("\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, paths := range [][]string{nil, {path}} {
			s := newSearch("n1", Query{Limit: 2, Paths: paths})
			if err := s.run(files); err != nil || len(s.page.Records) > 2 {
				t.Fatalf("got %d records: %v", len(s.page.Records), err)
			}
			if paths == nil && (len(s.page.Records) == 0 || s.page.Records[0].Path != "/main/intact") {
				t.Errorf("got %+v", s.page.Records)
			}
		}
	})
}
