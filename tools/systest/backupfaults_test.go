package systest

import (
	"crypto/md5"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A commands value runs admin commands on node 1 and checks their output.
type commands struct{ *testCluster }

func (c commands) succeeds(args, want string) string {
	c.t.Helper()
	out := c.must(1, strings.Fields(args)...)
	if c.t.Logf("hawser %s\n%s", args, out); !strings.Contains(out, want) {
		c.t.Errorf("%s: want %q in the output", args, want)
	}
	return out
}

func (c commands) fails(args, want string) {
	c.t.Helper()
	_, err := c.admin(1, strings.Fields(args)...)
	if c.t.Logf("hawser %s\n%v", args, err); err == nil || !strings.Contains(err.Error(), want) {
		c.t.Errorf("%s: got %v, want the error %q", args, err, want)
	}
}

// An imported object vanishes, so the backup is incomplete. A tree is then restored from it
// through one node and read through another.
func TestIncompleteBackupAndTreeRestore(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := commands{startCluster(t, 3, 2)}
	s3 := c.addRemote()
	large := make([]byte, 20<<20+5)
	rand.NewChaCha8([32]byte{}).Read(large)
	s3.put("ds/large", large)
	s3.put("ds/gone", []byte("text"))
	c.succeeds("dataset import lake:ds /main/ds", "done")
	if err := s3.Store.Delete(t.Context(), "ds/gone"); err != nil {
		t.Fatal(err)
	}
	writer, reader := c.client(1, "256M"), c.client(2, "256M")
	const describe = "; md5sum f sparse dir/small; stat -c '%N %F %a %u:%g %h %y %t:%T' . * dir/*; stat -c %s sparse; getfattr -d f; nfs4_getfacl sparse | grep -v '^#'"
	want := writer.run(testtier.Guard, c.mountCommand(1, "vers=4.2,actimeo=0")+`; mkdir -p /mnt/nfs/main/run/dir; cd /mnt/nfs/main/run
		head -c 5000000 /dev/urandom >f; echo text >dir/small; chown 7:8 dir/small; chmod 4750 dir/small; touch -d 2001-02-03 dir/small
		ln f dir/hard; ln -s small dir/soft; mknod dir/null c 1 3; echo x >sparse; truncate -s 9M sparse
		setfattr -n user.color -v red f; nfs4_setfacl -a A::2002:R sparse`+describe)

	// The first complete read records checksums, so that nothing is left to verify.
	sum := reader.run(testtier.Guard, c.mountCommand(2, "vers=4.2,actimeo=0")+"; md5sum </mnt/nfs/main/ds/large")
	if !strings.HasPrefix(sum, fmt.Sprintf("%x", md5.Sum(large))) {
		t.Errorf("the imported file has the checksum %s", sum)
	}
	c.fails("backup create /main lake:vault --keep 2", `is incomplete: up to 4 bytes are missing from "ds/gone"`)
	c.succeeds("backup list lake:vault", "full, incomplete")
	c.waitOutput(2, "ds/gone", "health")
	c.fails("backup restore lake:vault /main/run --path /main/run", "never overwrites")
	c.succeeds("backup restore lake:vault /main/back --path /main/run", "restored /main/back from backup 1")
	if got := reader.run(testtier.Guard, "cd /mnt/nfs/main/back"+describe); got != want {
		t.Errorf("the restored tree has\n%s\nwant\n%s", got, want)
	}
	c.fails("backup restore lake:vault /main/ds2 --path ds", `"/main/ds2/gone"`)
	s3.put("ds/gone", []byte("text"))
	c.succeeds("backup create /main lake:vault", "backup 2 of /main is complete")
	c.succeeds("dataset import lake:ds /main/ds --verify", "verified: 4 B")
	c.succeeds("backup restore lake:vault /main/one --path ds/gone", "restored")
	if got := reader.run(testtier.Guard, "cd /mnt/nfs/main; cat one; echo; ls -A | xargs; cd; umount /mnt/nfs"); strings.TrimSpace(got) != "text\nback ds ds2 one run" {
		t.Errorf("got %q", got)
	}
	writer.run(testtier.Guard, "cd; umount /mnt/nfs")
	c.must(1, "check", "--data")
}

// The oldest volume is deleted while backups are maintained, and then purged just before its remote is removed.
func TestDeletedVolumeAndItsRemote(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := commands{startCluster(t, 1, 0, withEnv(t, "HAWSER_EC_EVERY=200ms"))}
	s3 := c.addRemote()
	c.succeeds("volume create other", "")
	c.succeeds("backup create /main lake:first --every 1h", "complete")
	for range 3 {
		c.succeeds("backup create /other lake:vault", "complete")
	}
	c.succeeds("volume delete main --yes", "")
	c.succeeds("backup verify lake:vault", "backups intact: 3")
	c.succeeds("backup prune lake:vault --keep 2 --yes", "backups deleted: 1")
	for _, args := range []string{"cluster dump", "backup status"} {
		if out := c.succeeds(args, "other"); strings.Contains(out, "lake:first") {
			t.Errorf("%s lists the deleted volume's job", args)
		}
	}
	c.succeeds("volume undelete main", "")
	c.succeeds("backup status", "lake:first")

	s3.put("ds/f", make([]byte, 100_000))
	c.succeeds("dataset import lake:ds /main/ds --copy", "done")
	c.succeeds("class set /main remote=lake --convert --yes", "converted")
	if len(s3.Versions("hawser-tier/")) == 0 {
		t.Fatal("the cold tier is empty")
	}
	s3.Stop() // so that the background job cannot purge the objects yet
	c.succeeds("volume delete main --now --yes", "")
	c.fails("remote remove lake", "--no-check")
	s3.Restart()
	c.succeeds("remote remove lake", "removed")
	if left := s3.Versions("hawser-tier/"); len(left) > 0 {
		t.Errorf("the purged volume has left %q", left)
	}
}
