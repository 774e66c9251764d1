package cli

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/tools/loopback"
)

// TestKeysAreNotShown gives a cluster an encryption key and a remote's credentials, in requests that succeed
// and in requests that fail, and encrypts a backup. The events and the dump must name the key
// and the remote, but hold no form of the secrets.
func TestKeysAreNotShown(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := startForest(t, dir, "a")
	admin, key := api.Dial(f.configs[0].Listen.Admin), objcrypt.GenerateKey()
	credentials := api.RemoteKeys{Access: rand.Text(), Secret: rand.Text(), Token: rand.Text()}
	if _, err := admin.AddKey(t.Context(), api.KeyRequest{Name: "vault", Secret: key.File()}); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.AddKey(t.Context(), api.KeyRequest{Name: "mistyped", Secret: key.Text()[1:]}); err == nil {
		t.Fatal("a key without its first letter was accepted")
	}
	remote := api.RemoteRequest{
		Name: "lake", URL: "s3://lake", Endpoint: new("http://" + loopback.Addr(t)), Keys: &credentials, Key: new("vault"), NoCheck: true,
	}
	if _, err := admin.AddRemote(t.Context(), remote); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.SetRemote(t.Context(), api.RemoteRequest{Name: "missing", Keys: &credentials, NoCheck: true}); err == nil {
		t.Fatal("a missing remote was changed")
	}
	f.says("backup create /main " + dir + "/main --every 1h --key vault")

	secrets := map[string][]byte{
		"the encryption key": key.Bytes(), "the access key": []byte(credentials.Access),
		"the secret key": []byte(credentials.Secret), "the session token": []byte(credentials.Token),
	}
	requests := []string{"vault", "mistyped", "lake", "missing"}
	for command, names := range map[string][]string{
		"events --limit 1000": requests, "events --limit 1000 -o json": requests, "cluster dump": {"key: vault"},
	} {
		text := f.says(command, names...)
		for what, secret := range secrets {
			if slices.ContainsFunc(traces(secret), func(form string) bool { return strings.Contains(text, form) }) {
				t.Errorf("%s shows %s:\n%s", command, what, text)
			}
		}
	}
}
