package lint

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"testing"
)

// released has the digest of each directory of testdata that belongs to a release.
var released = map[string]string{
	"api":        "1c671717fe7523df03e932a85604e17438df1ea474be5a813caeb8e909b56bc9",
	"golden/v1":  "edb9df3ccb316dfacacb26c6927844779119ba18be5fb519bc0f2513cd9039a3",
	"golden/v2":  "6ac903fc1209b85b64bcfb5f02b9a32700ace06e4630bb39c35893175f6be2d9",
	"golden/v3":  "73a0b356c16f1a3273274acd3636555f4f851e4e13e70b032d891928564cd9c2",
	"golden/v4":  "cbd91d22014b774f8ec86124f64862246e9222e931910f4e43752ef517531370",
	"golden/v5":  "adcd2efeb0fc1a9646aa0aaf2050e2514399c944c4462ffcaf7ca1b6a4971999",
	"golden/v6":  "becb67d9dc307f7d93c37bd4ec3e1d8bcb5db0b6c63befd72050e90c71b413d0",
	"golden/v7":  "e2ad32e221a33c74601e69ce7251f5630b9e136db19595b434bd7eada70b1271",
	"golden/v8":  "b7684d06162908e97b7405585e4f14627ca2e803a09f72fb03e6e2123f12f128",
	"golden/v9":  "d2e871e94835bb9ea7c961489aee3becddadfbb03db8291794a30ae0bfc3fb28",
	"golden/v10": "99f7d291a5eb5c33a9c2952115066a4ee7d5f620b3315ed425a88c38569aa5ec",
	"golden/v11": "7c9433230e5f989fef014b23b5e79aabee20515e4b5b526d0b185b8a19db9a3b",
}

// TestReleasedFilesAreFrozen checks that no file of a release is changed, added or removed.
func TestReleasedFilesAreFrozen(t *testing.T) {
	testdata := os.DirFS("../../testdata")
	for dir, want := range released {
		digest := sha256.New()
		err := fs.WalkDir(testdata, dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || d.Name() == "README.md" {
				return err
			}
			data, err := fs.ReadFile(testdata, path)
			fmt.Fprintf(digest, "%x %s\n", sha256.Sum256(data), path)
			return err
		})
		if got := fmt.Sprintf("%x", digest.Sum(nil)); err != nil || got != want {
			t.Errorf("testdata/%s has the digest %s (%v): restore the released files with git, and put new ones in the next set", dir, got, err)
		}
	}
}
