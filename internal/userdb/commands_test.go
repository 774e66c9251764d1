package userdb

import (
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"testing"
)

func TestNamesAreNotIDsOrOptions(t *testing.T) {
	if u, err := (commands{}).Lookup("root"); err != nil || u.Uid != "0" {
		t.Fatalf("root: %+v, %v", u, err)
	}
	for _, name := range []string{"0", "00", "+0", "-0", " 0", "\v0", "4294967296", "", "--", "-i", "root\x00x"} {
		if u, err := (commands{}).Lookup(name); !errors.Is(err, user.UnknownUserError(name)) {
			t.Errorf("user %q: got %+v, %v; want unknown", name, u, err)
		}
		if g, err := (commands{}).LookupGroup(name); !errors.Is(err, user.UnknownGroupError(name)) {
			t.Errorf("group %q: got %+v, %v; want unknown", name, g, err)
		}
	}
}

func TestDirectoryService(t *testing.T) {
	const script = `#!/bin/sh
case "$*" in
"passwd ldap"|"passwd 7001") echo 'ldap:*:7001:70::/home/ldap:/bin/sh';;
"-u 123") echo 7002;;
"passwd 7002") echo '123:*:7002:70::/:';;
"group lab staff") echo 'lab staff:*:71:ldap';;
"-G -- ldap") echo 70 71;;
"passwd short") echo short:x;;
"passwd failing") exit 1;;
*) exit 2;;
esac`
	dir := t.TempDir()
	for _, name := range []string{"getent", "id"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir)
	var db commands
	want := user.User{Username: "ldap", Uid: "7001", Gid: "70", HomeDir: "/home/ldap"}
	if u, err := db.Lookup("ldap"); err != nil || *u != want {
		t.Errorf("by name: %+v, %v", u, err)
	}
	if u, err := db.LookupID(7001); err != nil || *u != want {
		t.Errorf("by id: %+v, %v", u, err)
	}
	if u, err := db.Lookup("123"); err != nil || u.Uid != "7002" {
		t.Errorf("numeric name: %+v, %v", u, err)
	}
	if g, err := db.LookupGroup("lab staff"); err != nil || g.Gid != "71" {
		t.Errorf("group: %+v, %v", g, err)
	}
	if ids, err := db.GroupIDs(&want); err != nil || !slices.Equal(ids, []string{"70", "71"}) {
		t.Errorf("groups: %v, %v", ids, err)
	}
	if _, err := db.LookupID(9); !errors.Is(err, user.UnknownUserIdError(9)) {
		t.Errorf("unknown id: %v", err)
	}
	for _, name := range []string{"short", "failing"} {
		if _, err := db.Lookup(name); err == nil || errors.Is(err, user.UnknownUserError(name)) {
			t.Errorf("%s: got %v, want a failure", name, err)
		}
	}
}
