package systest

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/s3test"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A testRemote is a MinIO server on a host of its own. The cluster knows it as "lake".
type testRemote struct {
	*s3test.Server
	*peerHost
}

func (c *testCluster) addRemote() testRemote {
	c.t.Helper()
	host := c.addPeerHost()
	server := s3test.StartOn(c.t, s3test.Host{Addr: host.addr + ":9000", Dial: c.lab.Dial, Command: func(program string, args ...string) *exec.Cmd {
		return host.command(context.Background(), program, args...)
	}})
	c.must(1, "remote", "add", "lake", "s3://"+server.Bucket, "--endpoint", server.Endpoint, "--credentials-file", server.CredentialsFile)
	return testRemote{server, host}
}

func (r testRemote) put(key string, data []byte) {
	r.c.t.Helper()
	if _, err := objstore.PutBytes(r.c.t.Context(), r.Store, key, data); err != nil {
		r.c.t.Fatal(err)
	}
}

// waitOutput repeats a command on node i until it prints want, whether or not it succeeds.
func (c *testCluster) waitOutput(i int, want string, args ...string) {
	c.t.Helper()
	c.wait(testtier.Guard, fmt.Sprintf("%q from %q", want, args), func() error {
		if out, _ := c.admin(i, args...); !strings.Contains(out, want) {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
}
