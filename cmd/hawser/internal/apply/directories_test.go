package apply_test

import (
	"fmt"
	"strings"
	"testing"
)

// TestDefaultACL creates a project and a subdirectory, which inherits from it, in one run.
func TestDefaultACL(t *testing.T) {
	c, other := startCluster(t), startCluster(t)
	c.apply(`
volumes: [{name: v}]
directories:
  - {path: /v, default_acl: "u::rwx,g::rx,o::-"}
  - {path: /main/p, mode: 2770, group: 7, default_acl: "other::---, g::rwx, u::rwx, u:8:r-x"}
  - {path: /main/p/open, mode: 755}
  - {path: /main/p/plain, default_acl: none}`)
	const project = "user::rwx,user:8:r-x,group::rwx,mask::rwx,other::---"
	has := func(c testCluster, dir, want string) {
		t.Helper()
		if d, err := c.Directory(t.Context(), dir); err != nil || d.DefaultACL != want {
			t.Errorf("%s: got %+v, %v; want the default ACL %q", dir, d, err, want)
		}
	}
	has(c, "/v", "user::rwx,group::r-x,other::---")
	has(c, "/main/p/open", project)
	has(c, "/main/p/plain", "")
	c.wantNoDiff(c.dump())
	other.apply(c.dump())
	has(other, "/v", "user::rwx,group::r-x,other::---")

	c.apply("directories: [{path: /main/p, mode: 700}]")
	has(c, "/main/p", project)
	const removal = "directories: [{path: /main/p, default_acl: none}]"
	if p := c.plan(removal); !strings.Contains(fmt.Sprint(p.Notices), "keep their ACLs") {
		t.Errorf("got the notices %q", p.Notices)
	}
	c.apply(removal)
	has(c, "/main/p", "")
	for text, want := range map[string]string{
		"g::rwx": "needs the entries", "u::r,u::w,g::r,o::r": "twice", "u::rwz": "no ACL entry", "o:7:r": "no ACL entry", "u:no such user:r": "default_acl is",
	} {
		c.wantRefusal(fmt.Sprintf("directories: [{path: /main/p, default_acl: %q}]", text), want)
	}
}
