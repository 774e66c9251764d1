package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A settingField is a field of a request, a reply or a stored record that has no fields itself.
type settingField struct {
	path  string // such as volume.Quota.Limits.Hard.Bytes
	name  string // in Go
	key   string // in JSON, without a unit
	value reflect.Value
}

func (f settingField) text() string { return fmt.Sprint(pointee(f.value)) }

func (f settingField) isEmpty() bool {
	v := pointee(f.value)
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return v.IsZero()
}

// pointee is reflect.Indirect, but returns the zero value of the type that a nil pointer points to.
func pointee(v reflect.Value) reflect.Value {
	if v.Kind() == reflect.Pointer && v.IsNil() {
		return reflect.Zero(v.Type().Elem())
	}
	return reflect.Indirect(v)
}

// fieldsOfSetting returns the fields of some values at any depth, except those in notSettings.
func fieldsOfSetting(values ...any) (fields []settingField) {
	for _, value := range values {
		v := pointee(reflect.ValueOf(value))
		fields = append(fields, settingField{path: v.Type().String(), value: v}.leaves()...)
	}
	return fields
}

func (f settingField) leaves() (fields []settingField) {
	v := pointee(f.value)
	switch {
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct && v.Len() > 0:
		for _, element := range v.Seq2() {
			fields = append(fields, settingField{path: f.path, value: element}.leaves()...)
		}
	case v.Kind() == reflect.Struct && strings.Contains(v.Type().PkgPath(), "/hawser/"):
		for field, value := range v.Fields() {
			if notSettings.has(v.Type().String() + "." + field.Name) {
				continue
			}
			key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if f.key == "keep_periods" {
				key = "keep_" + key
			}
			inner := settingField{path: f.path + "." + field.Name, name: field.Name, key: strings.TrimSuffix(key, "_ns"), value: value}
			fields = append(fields, inner.leaves()...)
		}
	default:
		fields = append(fields, f)
	}
	return fields
}

// A filledSetting is a settingCase whose request is complete.
type filledSetting struct {
	settingCase
	chosen []settingField // the fields of the request that fillSetting has set
	stored []settingField // what the first cluster has made of the request
}

func (s filledSetting) String() string { return cmp.Or(s.command, s.call) }

func (s filledSetting) commandLine() string {
	line := s.command
	for _, field := range s.chosen {
		line += " --" + cmp.Or(settingFlags[field.key], flagName(field.key)) + "=" + field.text()
	}
	return line
}

// fillSetting completes the request of a case. Its numbers differ between fields and between rows, so that a mix-up shows.
// They stay below 100, which suits a percentage, and fall, which keeps a soft limit below its hard limit.
func fillSetting(t *testing.T, c settingCase, row int) filledSetting {
	s := filledSetting{settingCase: c}
	request := reflect.New(reflect.TypeOf(c.request))
	request.Elem().Set(reflect.ValueOf(c.request))
	for i, field := range fieldsOfSetting(request.Interface()) {
		if !c.fill || !field.isEmpty() || slices.Contains(c.without, field.name) {
			continue
		}
		if !field.value.CanSet() {
			t.Fatalf("%s lies behind a nil pointer: give that a value in settingCases", field.path)
		}
		if err := json.Unmarshal([]byte(field.sample(99-row-i)), field.value.Addr().Interface()); err != nil {
			t.Fatalf("%s needs an entry in validValues: %v", field.path, err)
		}
		s.chosen = append(s.chosen, field)
	}
	s.request = request.Elem().Interface()
	return s
}

// sample returns a value for the field in JSON.
func (f settingField) sample(n int) string {
	v := pointee(f.value)
	switch valid := validValues[f.name+" "+v.Kind().String()]; {
	case valid != "":
		return valid
	case v.Kind() == reflect.Bool:
		return "true"
	case v.Kind() == reflect.String:
		return fmt.Sprintf(`"text%d"`, n)
	case v.Type() == reflect.TypeFor[time.Duration]():
		return fmt.Sprint(int64(n) * int64(time.Hour))
	case v.Kind() == reflect.Uint64: // a size or a rate
		return fmt.Sprint(n << 20)
	}
	return fmt.Sprint(n)
}

// An unpluggedDevice keeps floating addresses away from the machine's interfaces.
type unpluggedDevice struct{}

func (unpluggedDevice) Addresses() map[netip.Prefix]time.Duration { return nil }
func (unpluggedDevice) AddAddress(netip.Prefix, time.Duration)    {}
func (unpluggedDevice) RemoveAddress(netip.Prefix)                {}
func (unpluggedDevice) Send(uint16, []byte)                       {}

type memoryBucket struct{ *objtest.Fake }

func (memoryBucket) Close() {}

// startSettingsForest starts a cluster that can take every setting. It has the three nodes that
// an erasure code needs, and a bucket of its own in memory. Pool b stays empty, so a volume
// that loses its pool on the way goes there.
func startSettingsForest(t *testing.T, dir string) *forest {
	bucket := memoryBucket{objtest.New()}
	host := node.Host{
		Device:  unpluggedDevice{},
		Remotes: func(registry.Remote, func(objstore.Op, int64, error)) (remotes.Client, error) { return bucket, nil },
	}
	f := startForestOn(t, host, func(c *conf.Config) {
		c.Node.Disks[0] += "@hdd"
		if c.Node.Name == "n3" {
			c.Node.Roles, c.Listen.NFS = []string{"data"}, nil
		}
	}, dir, "a", "b", "a")
	testtier.Eventually(t, "the cluster has its disks", func() bool {
		check, err := f.client().CheckClass(t.Context(), api.Class{Code: "2+1", Disk: "hdd"})
		return err == nil && check.Problem == ""
	})
	return f
}

func (f *forest) client() *api.Client { return api.Dial(f.configs[0].Listen.Admin) }

// request makes a setting through the admin API.
func (f *forest) request(s filledSetting) {
	f.t.Helper()
	call := reflect.ValueOf(f.client().Endpoints).FieldByName(s.call)
	results := call.Call([]reflect.Value{reflect.ValueOf(f.t.Context()), reflect.ValueOf(s.request)})
	if err := results[len(results)-1]; !err.IsNil() {
		f.t.Fatalf("%v: %v", s, err)
	}
}

// expectedKeys returns the keys that apply suggests for a file with an unknown key.
func (f *forest) expectedKeys(file string) []string {
	_, err := apply.NewPlan(f.t.Context(), f.client(), "file", strings.NewReader(file))
	_, keys, ok := strings.Cut(fmt.Sprint(err), ": expected ")
	if !ok {
		f.t.Fatalf("%s: got %v, want a list of keys", file, err)
	}
	return strings.Split(strings.ReplaceAll(keys, " or ", ", "), ", ")
}

// readSetting returns the stored records of the setting that a request makes, and the API's replies that have other types.
func (f *forest) readSetting(request any) []any {
	c := f.client()
	r, err := f.first.Member().RegistryAt(f.t.Context())
	noError(f.t, err)
	switch req := request.(type) {
	case api.KeyRequest:
		item := firstMatch(r.Secrets().Items, func(s registry.Secret) bool { return s.Name == req.Name })
		secret, err := f.first.Member().Secrets().Key(item.Key)
		noError(f.t, err)
		return []any{item, secret}
	case api.RemoteRequest:
		return f.readRemote(r, req.Name)
	case api.PoolRequest:
		pool, _ := r.Pool(req.Name)
		return []any{pool}
	case api.AddressRequest:
		return []any{firstMatch(r.Identities(), func(i registry.Identity) bool { return i.Addr.String() == req.Address })}
	case api.Volume:
		stored, _ := r.VolumeByName(req.Name)
		return []any{stored, replyOf(f.t, c.Class, "/"+req.Name)}
	case api.DirectoryRequest:
		_, dir := f.lookUp(req.Path)
		type directorySettings struct {
			api.Permissions
			DefaultACL string
		}
		stored := api.Permissions{Mode: dir.Mode, UID: dir.UID, GID: dir.GID}
		reply := replyOf(f.t, c.Directory, req.Path)
		return []any{
			directorySettings{stored, api.FormatACL(acl.ViewOf(&dir).Default)},
			directorySettings{reply.Permissions, reply.DefaultACL},
		}
	case api.JunctionRequest:
		return []any{r.Junctions(), replyOf(f.t, c.Junctions, "")}
	case api.Class:
		_, dir := f.lookUp(req.Path)
		return []any{dir.Class, replyOf(f.t, c.Class, req.Path)}
	case api.QuotaRequest:
		return []any{f.storedQuota(req), replyOf(f.t, c.Quota, req)}
	case api.LifecycleRule:
		_, spec := f.storedRule(req.Path)
		return []any{spec}
	case api.DeletionsRequest:
		v, spec := f.storedRule(req.Path)
		return []any{v.DeletionGuard(spec.Key())}
	case api.ClusterPause:
		return []any{api.ClusterPause{Paused: r.DeletionsPaused()}}
	case api.ExportRequest:
		stored, _, err := r.Exports()
		noError(f.t, err)
		return []any{stored, replyOf(f.t, c.Export, req.Exports[0].Path)}
	case string:
		return []any{f.storedSeal(req)}
	case api.ScheduleRequest:
		v, _ := f.lookUp("/" + req.Volume)
		return []any{v.SnapshotSchedule(), replyOf(f.t, c.Snapshots, req.Volume)}
	case api.CreateBackupRequest:
		return []any{f.storedBackupJob(r, req)}
	case api.ExclusionRequest:
		_, excluded := backup.FindExclusion(replyOf(f.t, c.BackupJobs, req.Volume), backup.InnerLocations(req.Location))
		return []any{excluded}
	}
	f.t.Fatalf("readSetting lacks a case for %T", request)
	return nil
}

func replyOf[Request, Reply any](t *testing.T, call func(context.Context, Request) (Reply, error), req Request) Reply {
	t.Helper()
	reply, err := call(t.Context(), req)
	noError(t, err)
	return reply
}

// firstMatch returns the zero value if no element matches.
func firstMatch[T any](list []T, matches func(T) bool) (found T) {
	if i := slices.IndexFunc(list, matches); i >= 0 {
		found = list[i]
	}
	return found
}

func (f *forest) lookUp(path string) (volume.View, cluster.Attr) {
	v, attr, err := backend.Lookup(f.t.Context(), f.first.Member(), path)
	noError(f.t, err)
	return v.View(), attr
}

func (f *forest) readRemote(r registry.View, name string) []any {
	stored, _ := r.RemoteByName(name)
	list, err := f.client().Remotes(f.t.Context())
	noError(f.t, err)
	var keys registry.RemoteKeys
	if stored.Sealed {
		keys, err = f.first.Member().Secrets().Credentials(stored.ID)
		noError(f.t, err)
	}
	return []any{stored, keys, firstMatch(list, func(x api.Remote) bool { return x.Name == name })}
}

func (f *forest) storedQuota(req api.QuotaRequest) any {
	v, dir := f.lookUp(req.Path)
	switch req.Kind {
	case api.QuotaEachUser:
		return v.DefaultQuota(volume.QuotaUser)
	case api.QuotaEachGroup:
		return v.DefaultQuota(volume.QuotaGroup)
	case api.QuotaUser:
		return v.Quota(volume.QuotaTarget{Kind: volume.QuotaUser, ID: uint64(req.ID)})
	case api.QuotaGroup:
		return v.Quota(volume.QuotaTarget{Kind: volume.QuotaGroup, ID: uint64(req.ID)})
	}
	return v.Quota(volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(dir.Ino)})
}

func (f *forest) storedRule(path string) (volume.View, lifecycle.Spec) {
	root := "/" + api.VolumeOf(path)
	v, _ := f.lookUp(root)
	return v, firstMatch(lifecycle.All(v), func(r lifecycle.Record) bool { return root+r.Dir == path }).Spec
}

// storedSeal waits until the seal of a directory is complete, if the directory has a seal.
func (f *forest) storedSeal(path string) (seal volume.Seal) {
	testtier.Eventually(f.t, path+" is sealed", func() bool {
		v, dir := f.lookUp(path)
		seal = firstMatch(v.Seals(), func(s volume.Seal) bool { return s.Dir == dir.Ino })
		return seal.ID == 0 || seal.State == volume.Sealed
	})
	return seal
}

func (f *forest) storedBackupJob(r registry.View, req api.CreateBackupRequest) (spec backup.Spec) {
	location := replyOf(f.t, f.client().BackupLocation, req.Location)
	if req.Volume == "" {
		return firstMatch(backup.ClusterJobs(r), func(j backup.ClusterJob) bool { return j.Spec.Location.Name == location }).Spec
	}
	v, _ := f.lookUp("/" + req.Volume)
	if job, ok := v.Job(volume.JobKey{Type: backup.TypeBackup, Name: location}); ok {
		noError(f.t, json.Unmarshal(job.Spec, &spec))
	}
	return spec
}
