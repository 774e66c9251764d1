package systest

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// checkPOSIXACLs uses setfacl on an NFSv3 mount of one address, and checks the results at the other one, where the client has
// an NFSv4.2 mount. It then compares random steps with ext4, and leaves the file posix/f with an entry for user 2002.
func checkPOSIXACLs(c *testCluster, k *client, v4Address, otherAddress string) {
	k.run(testtier.Guard, fmt.Sprintf(`mkdir /tmp/v3 /tmp/other /tmp/ext4
		mount -t nfs -o vers=3,nolock,actimeo=0 %s:/main /tmp/v3; mount -t nfs -o vers=3,nolock,actimeo=0 %s:/main /tmp/other
		truncate -s 32M /tmp/image; mkfs.ext4 -q -N 4096 /tmp/image; modprobe -q -d /run/kmod loop; mount -o loop /tmp/image /tmp/ext4`,
		otherAddress, v4Address)+aclShell+`
		acl() { getfacl -cnpE "$1" | xargs; }
		cd /tmp/v3; mkdir -m 770 posix; setfacl -m u:2002:rwx,d:u:2002:rwx posix; echo x >posix/f; echo x >/mnt/nfs/posix/v4
		test "$(acl /tmp/other/posix/v4)" = 'user::rw- user:2002:rwx group::rwx mask::rw- other::---'
		nfs4_getfacl /mnt/nfs/posix/f | grep '^A::2002:rw'

		setfacl -m u:2003:r posix/f; before=$(acl posix/f)
		for user in 0 2002; do echo 2 >/proc/sys/vm/drop_caches; as $user sh -c 'echo y >>posix/f'; done
		cp -p posix/f /tmp/ext4/f; cp -p /tmp/ext4/f posix/copy; test "$(acl posix/f)" = "$before"; test "$(acl posix/copy)" = "$before"

		echo x >/mnt/nfs/nfs4; nfs4_setfacl -a D::2003:r /mnt/nfs/nfs4; test "$(acl nfs4)" = 'user::rw- user:2003:--- group::r-- mask::r-- other::r--'
		setfacl -m u:2002:r nfs4 2>&1 | grep 'not supported'; cp -p nfs4 posix/plain; cp -p posix/plain nfs4; refused 2003 cat nfs4
		setfacl -b nfs4 2>&1 | grep 'Invalid argument'

		echo x >private; chmod 600 private; nfs4_setfacl -a A::2002:RW /mnt/nfs/private; chmod +x /mnt/nfs/private; as 2002 cat private
		cp -p private /tmp/ext4/private; acl /tmp/ext4/private | grep 'group::--x'; setfacl -x u:2002 private; refused 2002 truncate -s 0 private
		mkdir random /tmp/ext4/random`)
	checkSharingRecipe(c, k)
	if testtier.Full() {
		checkInexactDefaults(k)
	}
	_, work := c.workProgram()
	k.run(10*testtier.Guard, fmt.Sprintf("%s acls /tmp/ext4/random /tmp/v3/random /mnt/nfs/random /tmp/other/random %d %d",
		work, testtier.Seed(c.t), testtier.Pick(100, 3000)))
	k.run(testtier.Guard, "rm -r /tmp/v3/random; umount /tmp/v3 /tmp/other /tmp/ext4; rm /tmp/image")
}

// checkInexactDefaults uses setfacl on inheritable NFSv4 entries that POSIX cannot express. New files must inherit those entries, and
// each removal must take effect or fail. Entries that leave the mode to the umask must share new files with nobody else.
func checkInexactDefaults(k *client) {
	k.run(testtier.Guard, aclShell+`cd /tmp/v3; mkdir files denial masked; setfacl -m d:u:2002:rwx,d:u:2003:x,d:o::- files denial
		fails() { if "$@"; then return 1; fi; }
		nfs4_setfacl -a A:fi:2003:r /mnt/nfs/files; mkdir files/d; echo x >files/f; cp files/f files/d/copy; cp -a masked files
		as 2003 cat files/f files/d/copy; refused 2003 ls files/d; refused 2004 cat files/f
		fails setfacl -x d:u:2003 files; setfacl -k files; (umask 027; echo x >files/new); refused 2003 cat files/new

		nfs4_setfacl -a D:fd:2002:r /mnt/nfs/denial
		fails setfacl -k denial; fails setfacl -b denial; fails setfacl -x d:u:2003 denial
		mkdir denial/d; cp -a masked denial; cp files/f denial/d; refused 2002 cat denial/d/f

		nfs4_setfacl -a A:fd:2002:rwax /mnt/nfs/masked; echo x >masked/public; (umask 077; echo x >masked/private)
		for f in masked/public masked/private; do as 2002 cat $f; refused 2004 cat $f; test "$(getfacl -cnpE $f | grep ^group::)" = group::---; done
		secret=$(mktemp -p masked); echo x >$secret; refused 2002 cat $secret; refused 2004 cat $secret
		fails setfacl -b masked; fails setfacl -x u:2002,d:u:2002 masked; fails setfacl -x d:u:2002 masked
		setfacl -k masked; (umask 027; echo x >masked/new); refused 2002 cat masked/new
		rm -r files denial masked; cd /`)
}

// checkSharingRecipe runs the section on sharing of docs/users.md as user 1001, through each mount of checkPOSIXACLs. That user and the
// colleague must be able to change each other's files through both mounts, until the section's command revokes the colleague's rights.
func checkSharingRecipe(c *testCluster, k *client) {
	_, section, _ := strings.Cut(readManual(c.t, "users.md"), "\n## Sharing\n")
	command := func(prefix string) string {
		match := regexp.MustCompile("[ `](" + prefix + " .*?DIR)").FindStringSubmatch(section)
		if match == nil {
			c.t.Fatalf("users.md has no command %q", prefix)
		}
		return "as 1001 " + match[1] + "\n"
	}
	for mount, share := range map[string]string{
		"/tmp/v3":  command("setfacl -m") + command("setfacl -R -m"),
		"/mnt/nfs": command("nfs4_setfacl -a") + command("nfs4_setfacl -R -a"),
	} {
		k.run(testtier.Guard, aclShell+"cd "+mount+"; mkdir DIR; chown 1001:1001 DIR; as 1001 touch DIR/old\n"+command("chmod")+share+`
			for m in /tmp/v3 /mnt/nfs; do
				cd $m; as 1001 touch DIR/own${m##*/}
				as 1007 sh -ec 'mkdir DIR/run; cp DIR/old DIR/run/copy; for f in DIR/o* DIR/run/notes; do echo a >>$f; done'
				as 1001 sh -ec 'echo b >>DIR/run/notes; rm -rf DIR/run'
			done
			cd /tmp/v3; `+command("setfacl -R -x")+`
			for f in DIR/o* DIR/new; do refused 1007 truncate -s 0 /mnt/nfs/$f; done
			rm -r DIR; cd /`)
	}
}
