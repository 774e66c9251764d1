package cli

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/xattr"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// setNamedUser gives path a POSIX ACL in which user 1002 has the given bits, and all other users can read.
func setNamedUser(path, attribute string, bits uint16) error {
	le := binary.LittleEndian
	value := le.AppendUint32(nil, 2)
	for _, e := range [][2]uint16{
		{uint16(acl.POSIXOwner), 7}, {uint16(acl.POSIXUser), bits}, {uint16(acl.POSIXOwningGroup), 5}, {uint16(acl.POSIXMask), 5}, {uint16(acl.POSIXOthers), 5},
	} {
		value = le.AppendUint32(le.AppendUint16(le.AppendUint16(value, e[0]), e[1]), 1002)
	}
	return unix.Setxattr(path, attribute, value, 0)
}

// TestPackIsNoMoreReadableThanItsSource restricts one part of a public tree at a time. The tree is top/source, with
// the files d/1.txt and d/2.txt, and the destination is out.
func TestPackIsNoMoreReadableThanItsSource(t *testing.T) {
	if os.Geteuid() != 0 {
		testtier.Missing(t, "root")
	}
	defer syscall.Umask(syscall.Umask(0o022))
	const one, two, team = "top/source/d/1.txt", "top/source/d/2.txt", 300
	forGroup := func(path string, gid int) error { return errors.Join(os.Chown(path, -1, gid), os.Chmod(path, 0o640)) }
	pack := func(format string) (string, error) {
		var out strings.Builder
		cmd := Root("test")
		cmd.SetArgs([]string{"dataset", "pack", "top/source", "out", "--format", format})
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		err := cmd.ExecuteContext(t.Context())
		return out.String(), err
	}
	for name, c := range map[string]struct {
		restrict func() error
		want     fs.FileMode
		only     string // format
	}{
		"nothing":            {restrict: func() error { return nil }, want: 0o644},
		"a common parent":    {restrict: func() error { return os.Chmod(".", 0o700) }, want: 0o644},
		"a file":             {restrict: func() error { return os.Chmod(one, 0o600) }, want: 0o600},
		"an excluded group":  {restrict: func() error { return os.Chmod(one, 0o604) }, want: 0o600},
		"a directory":        {restrict: func() error { return os.Chmod("top/source/d", 0o744) }, want: 0o600},
		"the source":         {restrict: func() error { return os.Chmod("top/source", 0o711) }, want: 0o600},
		"a parent":           {restrict: func() error { return os.Chmod("top", 0o700) }, want: 0o600},
		"a group":            {restrict: func() error { return forGroup(one, team) }, want: 0o640},
		"two groups":         {restrict: func() error { return errors.Join(forGroup(one, team), forGroup(two, team+1)) }, want: 0o600},
		"an ACL":             {restrict: func() error { return setNamedUser(one, xattr.POSIXAccess, 0) }, want: 0o600},
		"an inherited entry": {restrict: func() error { return errors.Join(forGroup(one, team), setNamedUser("out", xattr.POSIXDefault, 5)) }, want: 0o600},
		"a link's target": {only: "webdataset", want: 0o600, restrict: func() error {
			return errors.Join(os.Mkdir("private", 0o700), os.Rename(one, "private/1.txt"), os.Symlink("../../../private/1.txt", one))
		}},
	} {
		for _, format := range []string{"webdataset", "erofs"} {
			if c.only != "" && c.only != format {
				continue
			}
			t.Run(name+"/"+format, func(t *testing.T) {
				t.Chdir(t.TempDir())
				err := errors.Join(os.MkdirAll("top/source/d", 0o755), os.Mkdir("out", 0o755),
					os.WriteFile(one, []byte("1"), 0o644), os.WriteFile(two, []byte("2"), 0o644), c.restrict())
				if errors.Is(err, unix.ENOTSUP) {
					testtier.Missing(t, "POSIX ACLs in the temporary directory")
				}
				if err != nil {
					t.Fatal(err)
				}
				out, err := pack(format)
				if err != nil {
					t.Fatal(err)
				}
				if told := strings.Contains(out, "because of the permissions of"); told != (c.want != 0o644) {
					t.Errorf("got the output %q for the mode %o", out, c.want)
				}
				written, _ := filepath.Glob("out/[a-z]*")
				if len(written) != 2 {
					t.Fatalf("got the files %q, want a shard and the index", written)
				}
				for _, path := range written {
					var st unix.Stat_t
					if err := unix.Stat(path, &st); err != nil {
						t.Fatal(err)
					}
					if mode := fs.FileMode(st.Mode).Perm(); mode != c.want || mode == 0o640 && st.Gid != team {
						t.Errorf("%s has the mode %o and the group %d, want the mode %o", path, mode, st.Gid, c.want)
					}
				}
				if err := os.Chmod("top", 0o700); err != nil {
					t.Fatal(err)
				}
				if _, err := pack(format); err == nil && c.want != 0o600 {
					t.Error("a run for a private source has kept shards that others can read")
				}
			})
		}
	}
}
