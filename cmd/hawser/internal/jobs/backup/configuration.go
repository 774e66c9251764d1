package backup

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// maxConfiguration bounds a Configuration in JSON, before compression.
const maxConfiguration = 64 << 20

// A Configuration is what a backup of the whole cluster holds apart from its volumes.
type Configuration struct {
	// Dump is a cluster file for package apply.
	Dump    string        `json:"dump"`
	Remotes []SavedRemote `json:"remotes,omitempty"`
	// Keys is empty unless the repository is encrypted.
	Keys []SavedKey `json:"keys,omitempty"`
	// Omissions describes what the backup has had to leave out.
	Omissions []string `json:"omissions,omitempty"`

	// Release 0.4 did not save the remaining fields.
	Facts
	DeletionsPaused bool `json:"deletions_paused,omitempty"`
}

// Facts relate a dump to the backups of the volumes, which are from other times.
type Facts struct {
	// InVolumes names the volumes whose classes, quotas, seals and rules the dump leaves to their backups.
	InVolumes []string `json:"in_volumes,omitempty"`
	// Exported identifies the directory of each export.
	Exported []ExportedDir `json:"exported,omitempty"`
}

// VolumesWithSettings returns Facts.InVolumes, given the jobs of all volumes. After an upgrade, the
// dump keeps the settings of a volume until it has a backup with its own at each destination.
func VolumesWithSettings(v registry.View, jobs []Status) (names []string) {
	outer := ClusterJobs(v)
	lacking := map[string]bool{}
	for _, j := range jobs {
		included := slices.ContainsFunc(outer, func(o ClusterJob) bool { return !o.Cancelled && o.Includes(j.Location) })
		if j.Type == TypeBackup && included && j.LacksSettings {
			lacking[j.Volume] = true
		}
	}
	for _, x := range liveVolumes(v) {
		if !lacking[x.Name] {
			names = append(names, x.Name)
		}
	}
	return names
}

// An ExportedDir is the directory that the path of an export led to.
type ExportedDir struct {
	Path []byte      `json:"path_base64"`
	Ino  cluster.Ino `json:"inode"`
	Gen  uint32      `json:"generation"`
}

// A SavedRemote is a remote in a Configuration.
type SavedRemote struct {
	Name        string        `json:"name"`
	URL         string        `json:"url"`
	Endpoint    string        `json:"endpoint"`
	Region      string        `json:"region,omitempty"`
	CA          string        `json:"ca,omitempty"`
	VirtualHost bool          `json:"virtual_host,omitempty"`
	OpaqueETags bool          `json:"opaque_etags,omitempty"`
	Rate        uint64        `json:"rate,omitempty"`
	Key         cluster.KeyID `json:"key,omitempty"`
	Anonymous   bool          `json:"anonymous,omitempty"`
	// Credentials is nil unless the repository is encrypted.
	Credentials *SavedCredentials `json:"credentials,omitempty"`
	SavedAccess
}

// SavedAccess is a registry.RemoteAccess, which holds no secret.
type SavedAccess struct {
	Proxy           string `json:"proxy,omitempty"`
	ProxyLoginFile  string `json:"proxy_login_file,omitempty"`
	CredentialsFile string `json:"credentials_file,omitempty"`
	Profile         string `json:"profile,omitempty"`
	TokenService    string `json:"token_service,omitempty"`
	Role            string `json:"role,omitempty"`
	IdentityFile    string `json:"identity_file,omitempty"`
}

// SavedCredentials are those of a remote.
type SavedCredentials struct {
	Access string `json:"access"`
	Secret string `json:"secret"`
	Token  string `json:"token,omitempty"`
}

// A SavedKey is an encryption key in a Configuration.
type SavedKey struct {
	Name   string `json:"name"`
	Secret []byte `json:"secret"`
}

// A clusterManifest is one object, so a backup of the configuration is atomic.
type clusterManifest struct {
	manifest
	Configuration []byte `json:"configuration"` // JSON, compressed with gzip
}

func (c *Configuration) hasSecrets() bool {
	for _, r := range c.Remotes {
		if r.Credentials != nil {
			return true
		}
	}
	return len(c.Keys) > 0
}

// putConfiguration publishes a backup of the whole cluster, and sets m.Sent.
func (r *Repository) putConfiguration(ctx context.Context, m *manifest, c Configuration) error {
	if c.hasSecrets() && r.key == nil {
		return fmt.Errorf("%q is not encrypted, and takes no secrets", r.location.Name)
	}
	text := marshal(c)
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := w.Write(text)
	if err = errors.Join(err, w.Close()); err != nil {
		return err
	}
	m.Sent = uint64(compressed.Len())
	version := clusterMagic
	if len(c.InVolumes) > 0 {
		version = leanMagic
	}
	object := wrapAs(version, m.key(), marshal(clusterManifest{*m, compressed.Bytes()}))
	if len(text) > maxConfiguration || len(object) > maxObject {
		return fmt.Errorf("the configuration exceeds %d MiB, or %d MiB when stored: back up each volume alone", maxConfiguration>>20, maxObject>>20)
	}
	if err := r.put(ctx, m.key(), object); err != nil {
		return err
	}
	return r.checkSame(ctx, m.key())
}

// A ClusterBackup is a backup of the whole cluster.
type ClusterBackup struct {
	Backup
	Configuration
	Volumes []SavedVolume
}

// A SavedVolume is a volume of a ClusterBackup.
type SavedVolume struct {
	Name     string `json:"name"`
	Location string `json:"location"` // of its backups
	// Follows is set for a standby, which has no backups of its own. It is the location that the volume follows.
	Follows string `json:"follows,omitempty"`
	// Excluded and Root are those of Junction.
	Excluded bool `json:"excluded,omitempty"`
	Root     Root `json:"root,omitzero"`
}

// ClusterBackup reads a backup of the whole cluster. 0 means the newest.
func (r *Repository) ClusterBackup(ctx context.Context, number uint64) (b ClusterBackup, _ error) {
	if !r.header.Cluster {
		return b, cluster.EINVAL.Errorf("%q holds the backups of one volume: restore them to /VOLUME", r.location.Name)
	}
	m, err := r.find(ctx, number)
	if err != nil {
		return b, err
	}
	stored, err := r.bucket.getJSON[clusterManifest](ctx, m.key())
	if err != nil {
		return b, err
	}
	text, err := gzip.NewReader(bytes.NewReader(stored.Configuration))
	if err != nil || json.NewDecoder(io.LimitReader(text, maxConfiguration)).Decode(&b.Configuration) != nil {
		return b, r.damaged(m.key(), "malformed")
	}
	list, err := r.readJunctions(ctx, m.Junctions)
	for _, j := range list {
		location := InnerLocation(r.location.Name, j.Volume, j.ID)
		b.Volumes = append(b.Volumes, SavedVolume{Name: j.name(), Location: location, Follows: j.Follows, Excluded: j.Excluded, Root: j.Root})
	}
	b.Backup = Backup{Number: m.Number, Summary: m.Summary}
	return b, err
}

// name returns the name of the volume, if j is a junction of "/". Volume is the name that it had at its first backup.
func (j *Junction) name() string { return string(j.Path[1:]) }

// CheckVolume returns an error unless the repository holds the backups of a volume.
func (r *Repository) CheckVolume() error {
	if r.header.Cluster {
		return cluster.EINVAL.Errorf("%q holds the backups of a whole cluster: restore them to /, "+
			"or use one volume's destination, which `hawser backup list DEST` shows", r.location.Name)
	}
	return nil
}
