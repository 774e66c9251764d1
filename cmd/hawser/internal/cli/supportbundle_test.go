package cli

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/internal/pki"
	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/tools/loopback"
)

// A bundleDrill is a cluster with planted secrets.
type bundleDrill struct {
	*drill
	secrets map[string][]byte // by their descriptions
}

// plant returns a new secret.
func (d *bundleDrill) plant(what string) string {
	text := rand.Text()
	d.secrets[what] = []byte(text)
	return text
}

// file writes a file that only its owner can use.
func (d *bundleDrill) file(name string, data []byte) string {
	path := filepath.Join(d.dir, name)
	d.must(os.WriteFile(path, data, 0o700))
	return path
}

// certificate issues a certificate for an address, and returns its files.
func (d *bundleDrill) certificate(ca *testcert.Cert, name, addr string) (cert, key string) {
	host, _, _ := strings.Cut(addr, ":")
	issued := ca.Issue(d, host)
	block, _ := pem.Decode(issued.KeyPEM)
	d.secrets["the TLS key of "+name] = block.Bytes[36:68] // the scalar of a P-256 key in PKCS #8
	return d.file(name+".crt", issued.CertPEM), d.file(name+".key", issued.KeyPEM)
}

// secretMachine returns a node that has every secret that a configuration can name, and others in its environment and
// in its hook's setting. Its log counts as the journal, and a stand-in for journalctl prints it.
func (d *bundleDrill) secretMachine(name, logFormat string, ca *testcert.Cert) *drillNode {
	n := d.machine(name)
	c := &n.conf
	c.Log.Level, c.Log.Format, c.Log.SlowOps = "debug", logFormat, time.Nanosecond
	c.Listen.API, c.Listen.Web = loopback.Addr(d), loopback.Addr(d)
	c.NFS.TLSCert, c.NFS.TLSKey = d.certificate(ca, name+"-nfs", c.Listen.NFS[0])
	c.API.TLSCert, c.API.TLSKey = d.certificate(ca, name+"-api", c.Listen.API)
	c.Web.TLSCert, c.Web.TLSKey = d.certificate(ca, name+"-web", c.Listen.Web)
	c.Web.TokenFile = d.file(name+".token", []byte(d.plant("the web token of "+name)))
	c.Addresses.Hook = "/bin/route --password " + d.plant("the hook's argument on "+name)

	keys := keytab.New()
	d.must(keys.AddEntry("nfs/"+name, "LAB", rand.Text(), time.Now(), 1, etypeID.AES256_CTS_HMAC_SHA1_96))
	encoded, err := keys.Marshal()
	d.must(err)
	d.secrets["the Kerberos key of "+name] = keys.Entries[0].Key.KeyValue
	c.NFS.Sec, c.NFS.Keytab = []string{"sys", "krb5"}, d.file(name+".keytab", encoded)

	d.must(os.WriteFile(n.Log(), nil, 0o600))
	d.must(os.WriteFile(filepath.Join(n.Dir, "journalctl"), []byte("#!/bin/sh\nsed 's/^<.>//' "+n.Log()+"\n"), 0o700))
	var log syscall.Stat_t
	d.must(syscall.Stat(n.Log(), &log))
	env := fmt.Appendf(nil, "JOURNAL_STREAM=%d:%d PATH=%s:/usr/bin:/bin AWS_SECRET_ACCESS_KEY=%s",
		log.Dev, log.Ino, n.Dir, d.plant("the environment of "+name))
	d.must(os.WriteFile(filepath.Join(n.Dir, "env"), env, 0o600))
	return n
}

// noteNodeKeys adds a member's own key and the CA's key to the secrets.
func (d *bundleDrill) noteNodeKeys(n *drillNode) {
	path := filepath.Join(n.conf.Node.Data, "node.key")
	text, err := os.ReadFile(path)
	d.must(err)
	block, _ := pem.Decode(text)
	d.secrets["the node.key of "+n.conf.Node.Name] = block.Bytes[len(block.Bytes)-32:]

	var identity struct{ Trust cluster.Trust }
	text, err = os.ReadFile(filepath.Join(n.conf.Node.Data, "node.json"))
	d.must(errors.Join(err, json.Unmarshal(text, &identity)))
	key, err := pki.LoadKey(path)
	d.must(err)
	own, _ := identity.Trust.Node(cluster.NodeID(n.conf.Node.Name))
	d.secrets["the CA's key"], err = key.Unwrap(identity.Trust.CA, own.WrappedCA)
	d.must(err)
	d.secrets["the salt of the join tokens"] = []byte(identity.Trust.TokenSalt)
}

// noteRecordKeys adds the keys that have encrypted the cluster's stored secrets. No request returns them, but
// the Raft log of group 0 has each one, encrypted for a node, just after that node's public key.
func (d *bundleDrill) noteRecordKeys(n *drillNode) {
	key, err := pki.LoadKey(filepath.Join(n.conf.Node.Data, "node.key"))
	d.must(err)
	purpose := []byte("hawser secrets")
	sample, err := pki.Wrap(key.Public(), purpose, make([]byte, 32))
	d.must(err)
	files, err := filepath.Glob(filepath.Join(n.conf.Node.Data, "groups", "0", "log", "wal", "*"))
	d.must(err)
	found := 0
	for _, file := range files {
		log, err := os.ReadFile(file)
		d.must(err)
		for _, rest := range bytes.Split(log, key.Public())[1:] {
			field := codec.NewDec(rest)
			recordKey, err := key.Unwrap(purpose, field.Bytes(len(sample)))
			if err == nil {
				found++
				d.secrets[fmt.Sprint("the record key ", found)] = recordKey
			}
		}
	}
	if found < 2 {
		d.Fatalf("found %d record keys in %q, want one for the encryption key and one for the remote", found, files)
	}
}

// plantInCluster gives the cluster its own secrets and some files, and makes requests that fail with secrets in the wrong places.
func (d *bundleDrill) plantInCluster(n *drillNode, ca *testcert.Cert) {
	admin := api.Dial(n.conf.Listen.Admin)
	token, err := admin.CreateAPIToken(d.Context(), api.APITokenRequest{Name: "alice", Role: api.RoleAdmin})
	d.must(err)
	d.secrets["the API token"] = []byte(strings.TrimPrefix(token.Secret, api.APITokenPrefix))
	d.exec(n, "volume", "list", "--server", n.conf.Listen.API, "--server-ca", d.file("ca.crt", ca.CertPEM),
		"--server-token-file", d.file("api.token", []byte(token.Secret)))

	key := objcrypt.GenerateKey()
	d.secrets["the encryption key"] = key.Bytes()
	d.exec(n, "key", "add", "site", d.file("site.key", []byte(key.File())))

	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Code>AccessDenied</Code><Message>%s %s</Message></Error>",
			r.Header.Get("X-Amz-Security-Token"), r.Header.Get("Authorization"))
	}))
	defer echo.Close()
	keys := &api.RemoteKeys{Access: d.plant("the access key"), Secret: d.plant("the secret key"), Token: d.plant("the session token")}
	_, err = admin.AddRemote(d.Context(), api.RemoteRequest{Name: "cold", URL: "s3://bucket", Endpoint: &echo.URL, Keys: keys, NoCheck: true})
	d.must(err)
	for _, endpoint := range []string{ // the command would refuse these before it calls the server
		echo.URL + "/?signature=" + d.plant("the query of a URL"),
		strings.Replace(echo.URL, "//", "//user:"+d.plant("the password of a URL")+"@", 1),
	} {
		if _, err := admin.SetRemote(d.Context(), api.RemoteRequest{Name: "cold", Endpoint: &endpoint}); err == nil {
			d.Fatalf("the endpoint %s was accepted", endpoint)
		}
	}
	for _, refused := range [][]string{
		{"remote", "check", "cold"},
		{"remote", "remove", d.plant("a secret in place of a name")},
		{"token", "revoke", d.plant("a secret in a request's query")},
	} {
		if _, _, err := run(append(refused, "--config", n.Config())...); err == nil {
			d.Fatalf("%q has succeeded", refused)
		}
	}

	d.mount(n, "main", func(c *client.Client, dir client.FH) {
		for name, copies := range map[string]int{"inline": 1, "large": 10_000} {
			f, err := c.CreateFile(d.Context(), dir, name, 0o644)
			d.must(err)
			d.must(f.WriteAll(d.Context(), 0, []byte(strings.Repeat(d.plant("the content of the file "+name), copies))))
			_, err = f.Commit(d.Context())
			d.must(err)
			_, err = f.ReadAll(d.Context())
			d.must(errors.Join(err, f.Close(d.Context())))
		}
		_, err := c.Symlink(d.Context(), dir, "link", d.plant("the target of a link"))
		d.must(err)
		d.must(c.Setxattr(d.Context(), dir, "note", []byte(d.plant("an extended attribute")), 0))
	})
}

// bundle runs the command on a node. It returns the archive's files, decompressed, and the warnings.
func (d *bundleDrill) bundle(n *drillNode, flags ...string) (files map[string][]byte, warnings string) {
	d.Helper()
	path := filepath.Join(d.TempDir(), "bundle")
	_, warnings, err := run(append([]string{"support-bundle", path, "--config", n.Config()}, flags...)...)
	d.must(err)
	info, err := os.Stat(path)
	d.must(err)
	if info.Mode() != 0o600 {
		d.Errorf("the archive has the mode %v", info.Mode())
	}
	whole, err := os.ReadFile(path)
	d.must(err)
	files = map[string][]byte{}
	for r := tar.NewReader(bytes.NewReader(d.decompress(whole))); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files, warnings
		}
		d.must(err)
		if header.Mode&0o077 != 0 {
			d.Errorf("%s has the mode %o", header.Name, header.Mode)
		}
		data, err := io.ReadAll(r)
		d.must(err)
		_, name, _ := strings.Cut(header.Name, "/")
		files[name] = d.decompress(data)
	}
}

// decompress removes any layers of gzip, such as that of a profile.
func (d *bundleDrill) decompress(data []byte) []byte {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return data
	}
	data, err = io.ReadAll(r)
	d.must(err)
	return d.decompress(data)
}

// traces returns the forms in which the beginning or the end of a secret could appear: raw, in hexadecimal, in base64
// at each alignment, as a list of numbers, and as a word in a stack trace.
func traces(secret []byte) (forms []string) {
	const window = 12
	for shift := range 3 {
		for _, part := range [][]byte{secret[shift:][:window], secret[len(secret)-window-shift:][:window]} {
			word := slices.Clone(part[:8])
			slices.Reverse(word)
			forms = append(forms, string(part), hex.EncodeToString(part), fmt.Sprintf("%X", part), hex.EncodeToString(word),
				base64.StdEncoding.EncodeToString(part), base64.URLEncoding.EncodeToString(part), strings.Trim(fmt.Sprint(part), "[]"))
		}
	}
	return forms
}

// leaks returns the descriptions of the secrets that a text has in any form.
func (d *bundleDrill) leaks(text []byte) (found []string) {
	for what, secret := range d.secrets {
		if slices.ContainsFunc(traces(secret), func(form string) bool { return bytes.Contains(text, []byte(form)) }) {
			found = append(found, what)
		}
	}
	return found
}

// wantClean requires that an archive has no secret, and that some of its files each have a phrase.
func (d *bundleDrill) wantClean(files map[string][]byte, phrases map[string]string) {
	d.Helper()
	for name, data := range files {
		if found := d.leaks(data); len(found) > 0 {
			d.Errorf("%s holds %q", name, found)
		}
	}
	for name, phrase := range phrases {
		if !bytes.Contains(files[name], []byte(phrase)) {
			d.Errorf("%s lacks %q; the files are %q, and the summary is %s", name, phrase, slices.Sorted(maps.Keys(files)), files["summary.json"])
		}
	}
}

// TestSupportBundleHoldsNoSecret plants every kind of secret, and the contents of files, in a secure cluster of server
// processes. No form of any of them may be in the archive, nor in one that is written after the servers have crashed.
func TestSupportBundleHoldsNoSecret(t *testing.T) {
	d, ca := &bundleDrill{&drill{T: t, dir: t.TempDir()}, map[string][]byte{}}, testcert.NewCA(t)
	n1, n2 := d.secretMachine("n1", "text", ca), d.secretMachine("n2", "json", ca)
	d.start(n1, n2)
	d.exec(n1, "cluster", "init", "--secure", "--copies", "1")
	token := strings.TrimSpace(d.exec(n1, "cluster", "token"))
	decoded, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(token, pki.TokenPrefix))
	d.must(err)
	d.secrets["the join token"] = decoded[40:72] // after the expiry and the CA's digest
	d.exec(n2, "cluster", "join", n1.conf.Listen.Peer, "--token", token)
	d.exec(n1, "export", "add", "/", "127.0.0.0/8(rw,no_root_squash,insecure)")
	d.noteNodeKeys(n1)
	d.noteNodeKeys(n2)
	d.plantInCluster(n1, ca)
	d.noteRecordKeys(n1)
	d.awaitStatus(n2, "fails the security check")

	// The search must find what the unfiltered sources have.
	status, _, _ := run("status", "--config", n2.Config())
	log, err := os.ReadFile(n1.Log())
	d.must(err)
	inKeyFile, err := os.ReadFile(n1.conf.NFS.TLSKey)
	d.must(err)
	found := d.leaks(slices.Concat([]byte(status), log, inKeyFile))
	for _, what := range []string{"a secret in place of a name", "the TLS key of n1-nfs"} {
		if !slices.Contains(found, what) {
			t.Errorf("the search has not found %s, but only %q", what, found)
		}
	}
	// A read-only token can read the status, and the events that the log has.
	for _, what := range []string{"the hook's argument on n1", "the hook's argument on n2", "the query of a URL", "the password of a URL"} {
		if slices.Contains(found, what) {
			t.Errorf("the status or the log holds %s", what)
		}
	}

	files, warnings := d.bundle(n1, "--timeout", testtier.Guard.String())
	phrases := map[string]string{
		"summary.json": `"missing": []`, "hosts.json": `"version": "test"`, "processes.json": `"n2"`, "status.json": `"peer_tls"`,
		"health.json": "addresses.hook cannot run", "events.txt": "administrative change failed", "jobs.json": `"jobs"`,
		"history.json": `"nodes"`, "exports.json": "127.0.0.0/8", "remotes.json": "s3://bucket", "lifecycle.json": "[",
	}
	for _, node := range []string{"n1", "n2"} {
		for name, phrase := range map[string]string{
			"settings.yaml": node + ".keytab", "status.json": `"self": "` + node, "log.txt": `msg="hawser started"`,
			"journal.txt": `msg="hawser started"`, "metrics.txt": "hawser_log_dropped_lines_total", "goroutines.txt": "node.(*Node)",
			"goroutine-leaks.txt": "goroutineleak profile: total", "heap.pprof": "inuse_space", "cpu.pprof": "nanoseconds",
		} {
			phrases["node-"+node+"/"+name] = phrase
		}
	}
	d.wantClean(files, phrases)
	if warnings != "" {
		t.Errorf("got the warnings %s", warnings)
	}

	d.until("the events are saved", func() (string, bool) {
		saved, err := os.ReadFile(filepath.Join(n1.conf.Node.Data, "events.log"))
		return fmt.Sprint(err), bytes.Contains(saved, d.secrets["a secret in place of a name"])
	})
	d.must(n2.End(syscall.SIGKILL, testtier.Guard))
	d.must(n1.End(syscall.SIGQUIT, testtier.Guard)) // it prints its goroutines with their arguments, and its registers
	t.Setenv("PATH", n1.Dir+":/usr/bin:/bin")
	files, warnings = d.bundle(n1, "--timeout", testtier.Guard.String())
	d.wantClean(files, map[string]string{
		"summary.json": "is not running", "local/host.json": `"version"`, "local/settings.yaml": "n1.keytab",
		"local/events.txt": "administrative change failed", "local/journal.txt": "SIGQUIT",
	})
	d.wantOutput(warnings, "this node's server is not running")
}

// TestSupportBundleKeepsExistingFiles names a file that exists, and a symbolic link to one that does not. The command
// must write to neither. When it fails for another reason, it must leave no file behind.
func TestSupportBundleKeepsExistingFiles(t *testing.T) {
	d := &bundleDrill{drill: &drill{T: t, dir: t.TempDir()}}
	existing, link, target := d.file("existing", []byte("kept")), filepath.Join(d.dir, "link"), filepath.Join(d.dir, "target")
	d.must(os.Symlink(target, link))
	socket := serveBlank(t)
	for path, want := range map[string]string{existing: "already exists", link: "already exists", target + "2": `no node "n9"`} {
		_, _, err := run("support-bundle", path, "--socket", socket, "--node", "n9")
		d.wantOutput(fmt.Sprint(err), want)
	}
	entries, _ := os.ReadDir(d.dir)
	if kept, err := os.ReadFile(existing); string(kept) != "kept" || len(entries) != 2 {
		t.Errorf("got %q, %v and the files %v", kept, err, entries)
	}
}

// TestSupportBundleWithoutQuorum kills one of three servers and freezes another. The third must supply its
// own files and the cluster's state, and the archive and the terminal must name the other two.
func TestSupportBundleWithoutQuorum(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	d := &bundleDrill{drill: &drill{T: t, dir: t.TempDir()}}
	d.form(3)
	n1, dead, frozen := d.nodes[0], d.nodes[1], d.nodes[2]
	d.must(dead.End(syscall.SIGKILL, testtier.Guard))
	d.must(frozen.Cmd.Process.Signal(syscall.SIGSTOP))
	defer func() { d.must(frozen.End(syscall.SIGKILL, testtier.Guard)) }()
	d.awaitStatus(n1, "no leader")
	files, warnings := d.bundle(n1)
	d.wantClean(files, map[string]string{
		"summary.json": `"node": "n3"`, "health.json": "no leader", "events.txt": "node=n2", "node-n1/log.txt": "hawser started",
		"node-n1/metrics.txt": "hawser_", "node-n1/status.json": "no leader",
	})
	d.wantOutput(warnings, "lacks the files of node n2")
	d.wantOutput(warnings, "lacks the files of node n3")
}
