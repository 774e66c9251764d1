package faulttest

import (
	"bytes"
	"slices"
	"strings"
	"sync"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/vfs/tier"
)

// currentKey returns the name of the key for new cold data and backups, or "".
func (w *world) currentKey() string {
	if len(w.keys) == 0 {
		return ""
	}
	return w.keys[len(w.keys)-1]
}

// useNewKey gives the remote a new key. The next backup then moves its destination to it.
func useNewKey(w *world) {
	name := w.newName("key")
	w.note("encrypt with %s", name)
	administer(w, w.admin().AddKey, api.KeyRequest{Name: name, Secret: objcrypt.GenerateKey().Text()})
	administer(w, w.admin().SetRemote, api.RemoteRequest{Name: remoteName, Key: &name, NoCheck: true})
	w.keys = append(w.keys, name)
}

func rotateKey(w *world) bool {
	checkEncrypted(w)
	useNewKey(w)
	return true
}

// removeKeys tries to remove every key. If the cluster lets go of one that is needed, a later read fails.
func removeKeys(w *world) bool {
	current := w.currentKey()
	w.keys = slices.DeleteFunc(w.keys, func(name string) bool {
		_, err := w.admin().RemoveKey(w.ctx(), api.KeyRequest{Name: name})
		if w.note("remove %s: %v", name, err); err == nil && name == current {
			w.fail("the remote's own key was removed")
		}
		return err == nil
	})
	return true
}

// resumeBackups restores the backup, and backs that volume up to a remote without a key. All nodes
// make the first call at once. The new destination must be encrypted, and readable.
func resumeBackups(w *world) bool {
	w.needBackup()
	name := w.newName("/recovered")
	w.note("restore the backup to %s, and back that up", name)
	administer(w, w.admin().RestoreBackup, api.BackupRequest{Location: backupLocation, Volume: name})
	w.await(func() string { return w.unlessDone(name, backup.TypeRestore, "") })
	prefix := name[1:] + "/"
	req := api.CreateBackupRequest{Volume: name, Location: copyRemoteName + ":" + prefix, IfDue: true}
	var calls sync.WaitGroup
	for _, m := range w.running() {
		create, ctx := m.node.Backend().CreateBackup, w.ctx()
		calls.Go(func() { _, _ = create(ctx, req) }) // the bucket may be failing
	}
	calls.Wait()
	administer(w, w.admin().CreateBackup, req)
	w.await(func() string { return w.unlessDone(name, backup.TypeBackup, "") })
	w.retry("list the new backups", func() error {
		list, err := w.admin().ListBackups(w.ctx(), req.Location, 10)
		if err == nil && (list.Key == "" || len(list.Backups) != 1 || list.Backups[0].Error != "") {
			w.fail("%s has %+v, want one encrypted backup", req.Location, list)
		}
		return err
	})
	w.purgeVolume(name)
	for _, key := range w.bucket.keysBelow(prefix) {
		w.retry("empty the destination", func() error { return w.bucket.Erase(w.ctx(), key) })
	}
	return true
}

// checkEncrypted checks that each cold object and each object of a backup has an encrypted format.
func checkEncrypted(w *world) {
	if len(w.keys) == 0 {
		return
	}
	for _, key := range slices.Concat(w.bucket.keysBelow(tier.Root), w.bucket.keysBelow(backupPrefix)) {
		formats := []string{"\x20\x00"} // DARE 2.0 with AES-256-GCM
		if strings.HasSuffix(key, "/repository") {
			formats = []string{"hawser-backup 3\n", "hawser-backup 7\n"}
		}
		data, ok := w.bucket.Get(key)
		encrypted := slices.ContainsFunc(formats, func(start string) bool { return bytes.HasPrefix(data, []byte(start)) })
		if ok && !encrypted {
			w.fail("the object %s is not encrypted", key)
		}
	}
}
