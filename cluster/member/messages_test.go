package member

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/tools/loopback"
)

func TestCreateVolumeErrors(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startCluster(t, 1, threeCopies)[0]
		for _, x := range []struct {
			name, want string
			errno      cluster.Errno
		}{
			{"main", `volume "main" already exists`, cluster.EEXIST},
			{"a b", `invalid volume name "a b"`, cluster.EBADNAME},
			{strings.Repeat("a", 65), "at most 64", cluster.ENAMETOOLONG},
		} {
			_, err := n.CreateVolume(within(t, time.Minute), x.name, cluster.Class{Copies: 1})
			if !errors.Is(err, x.errno) || !strings.Contains(err.Error(), x.want) || strings.Contains(err.Error(), x.errno.Error()) {
				t.Errorf("got %v, want %q and errno %d without its text", err, x.want, x.errno)
			}
		}
	})
}

func TestGroupIsLoggedOnce(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	simulate(t, func(t *testing.T) {
		n := startNode(t, "n1", t.TempDir(), loopback.Any(), func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(file, nil)) })
		if err := n.Init(within(t, time.Minute), "c", cluster.Class{Copies: 1}); err != nil {
			t.Fatal(err)
		}
	})
	text, err := os.ReadFile(file.Name())
	if err = errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	if log := string(text); !strings.Contains(log, "group=0 event=leader leader=n1") || strings.Contains(log, "group=0 group=0") {
		t.Errorf("want the election logged with one group key, got:\n%s", log)
	}
}

// The identity of a node's static addresses has no address that its release could name.
func TestFencingNamesNoInvalidAddress(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, cluster.Class{Copies: 1}, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(file, nil)) })
		attach(t, nodes[2]).detach()
		nodes[2].stop(t)
		time.Sleep(time.Minute)
	})
	text, err := os.ReadFile(file.Name())
	if err = errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	if log := string(text); !strings.Contains(log, "releasing the clients of a lost node") || strings.Contains(log, "invalid Prefix") {
		t.Errorf("want the release logged without an address, got:\n%s", log)
	}
}
