package systest

import (
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// useAuditedFiles is the part of TestMonitoring in which users of both clients work under audit=access.
// The log must have what a kernel tells the server only through ACCESS, and the I/O at the data servers.
func (c *testCluster) useAuditedFiles(v4, v3 *client) {
	for dir, k := range map[string]*client{"v4": v4, "v3": v3} {
		k.run(testtier.Guard, "cd /mnt/nfs; mkdir -m 777 "+dir+"; cd "+dir+`
			as() { setpriv --reuid $1 --regid $1 --clear-groups sh -c "$2"; }
			as 1001 'echo x >cached; cat cached; echo x >doomed; umask 077; echo x >secret'
			as 1002 'cat cached'
			as 1003 '! cat secret'
			as 1004 'rm -f doomed'`)
		c.awaitOutput(3, "audit --files /main/"+dir,
			` 1001 +write +ok +/main/v./cached$`, ` 1002 +(access|open) +ok +/main/v./cached$`,
			` 1003 +(access|open) +denied +/main/v./secret$`, ` 1004 +remove +ok +/main/v./doomed$`)
	}
	c.awaitOutput(1, "audit --files /main/set --user 0", ` n3 .* write +ok +"/main/set/a\\x1b\\xff"$`, ` n3 .* read +ok +"/main/set/`)
}

// TestAgainstNoAccessLog benchmarks clusters with and without the option audit=. It prints ratios and judges none.
func TestAgainstNoAccessLog(t *testing.T) {
	runs := compareRuns(t)
	clusters := map[string]*testCluster{}
	var contenders []contender
	for _, level := range []string{"none", "changes", "access"} {
		c := startComparedCluster(t, 3, 0)
		c.must(1, "export", "set", "/", "*(rw,no_root_squash,insecure,audit="+level+")")
		clusters[level], contenders = c, append(contenders, contender{level, c.lab.HostAddr(1)})
	}
	comparison{runs, contenders[1:], contenders[:1]}.run(t, func(s contender) rates {
		return clusters[s.name].benchNFS(t, "create,unlink,stat,small-read,rand-read,seq-read,seq-write")(s)
	})
}
