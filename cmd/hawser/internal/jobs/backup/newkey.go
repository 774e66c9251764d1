package backup

import (
	"context"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// NoKey, in place of a key's name, asks for a plain repository. No key can have this name.
const NoKey = "none"

// keyForNew returns the key of a new repository of a volume, or 0 for a plain one. That is the named
// key, or else that of the remote, or else the one that has protected the volume's backups so far.
func (s Stores) keyForNew(ctx context.Context, l Location, v volume.View, name string) (id cluster.KeyID, err error) {
	if name != "" && name != NoKey {
		return s.Keys.KeyNamed(name)
	}
	if l.Remote != 0 {
		id, err = s.Keys.RemoteKey(l.Remote)
	}
	_, restarts := v.Job(volume.JobKey{Type: TypeBackup, Name: l.Name})
	switch {
	case id != 0 && name == NoKey:
		return 0, keyedRemoteRefusal(l)
	case err != nil, id != 0, name == NoKey, restarts:
		return id, err
	}
	return s.inheritedKey(ctx, v)
}

const chooseKeyRemedy = "choose a key with --key NAME, or plain backups with --key " + NoKey

// inheritedKey returns the key of a volume's backup jobs or, if they have none, that of the backups
// from which it was restored. It returns 0 only if none of them is encrypted.
func (s Stores) inheritedKey(ctx context.Context, v volume.View) (cluster.KeyID, error) {
	var names []string
	for _, j := range v.Jobs(TypeBackup) {
		spec, _, _ := decodeJob(&j) // the job reports an error itself
		if spec.Key != "" && !slices.Contains(names, spec.Key) {
			names = append(names, spec.Key)
		}
	}
	if len(names) > 1 {
		return 0, cluster.EINVAL.Errorf("the volume's backups are encrypted with the keys %s: %s", strings.Join(names, ", "), chooseKeyRemedy)
	}
	if len(names) == 1 {
		return s.Keys.KeyNamed(names[0])
	}
	j, _ := v.Job(restoreKey)
	spec, _, err := decodeJob(&j)
	if err != nil || !spec.Repository.Encrypted {
		return 0, err
	}
	// Only the repository knows its key, which another cluster may have changed.
	ctx, cancel := context.WithTimeout(ctx, keyCheckTimeout)
	defer cancel()
	origin, err := s.reopen(ctx, &spec)
	if err != nil {
		return 0, cluster.EINVAL.Errorf("the volume was restored from encrypted backups, whose key is unknown (%v): %s", err, chooseKeyRemedy)
	}
	return origin.keyID, nil
}

// UnintendedPlaintext returns the destinations to which a volume that was restored from encrypted
// backups sends plain ones on a schedule, although nobody has given NoKey. Earlier releases created those.
func UnintendedPlaintext(v volume.View) (locations []string) {
	restore, _ := v.Job(restoreKey)
	origin, _, _ := decodeJob(&restore) // the job reports an error itself
	if !origin.Repository.Encrypted {
		return nil
	}
	for _, j := range v.Jobs(TypeBackup) {
		spec, _, _ := decodeJob(&j)
		if j.State == volume.JobActive && spec.Every > 0 && !spec.Repository.Encrypted && !spec.PlainOnRequest {
			locations = append(locations, spec.Location.Name)
		}
	}
	return locations
}

func keyedRemoteRefusal(l Location) error {
	return cluster.EPERM.Errorf("the remote of %q has a key, and takes no plaintext: choose another, or omit --key", l.Name)
}

// plainRefusal explains why a request with NoKey fails.
func plainRefusal(l Location) error {
	return cluster.EPERM.Errorf("%q is an encrypted destination, and cannot be converted: choose a new one for plain backups", l.Name)
}
