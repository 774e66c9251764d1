package cli

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/csidriver"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// The API, the commands, apply, the CSI driver and backups copy the fields of settings by hand, so an omission
// compiles. The tests in this file find it. If they fail for a new field, carry the field through, or list it
// in notSettings. A new kind of setting needs a row in settingCases, and a case in forest.readSetting.

// A settingCase makes one setting.
type settingCase struct {
	call    string // a field of api.Endpoints
	request any    // the argument of the call
	// command does the same as the call. It is empty if no command does.
	command string
	// fill gives a value to each empty field of the request, except those in without, and adds its flag to the command.
	fill    bool
	without []string
}

// settingCases returns the settings in the order in which a cluster can take them. It puts their files into dir.
func settingCases(t *testing.T, dir string) []settingCase {
	newKey := func(name string) settingCase {
		file := dir + "/" + name
		_, _, err := run("key", "generate", file)
		noError(t, err)
		secret, err := os.ReadFile(file)
		noError(t, err)
		return settingCase{call: "AddKey", request: api.KeyRequest{Name: name, Secret: string(secret)}, command: "key add " + name + " " + file}
	}
	directory := func(call, path string, without ...string) settingCase {
		return settingCase{call: call, request: api.DirectoryRequest{FilePath: api.NewFilePath(path)}, fill: true, without: without}
	}
	filled := func(call string, request any, command string, without ...string) settingCase {
		return settingCase{call: call, request: request, command: command, fill: true, without: without}
	}
	ca, keys := string(testcert.NewCA(t).CertPEM), &api.RemoteKeys{Access: "a", Secret: "s", Token: "t"}
	noError(t, os.WriteFile(dir+"/ca", []byte(ca), 0o600))
	noError(t, os.WriteFile(dir+"/credentials", []byte("aws_access_key_id=a\naws_secret_access_key=s\naws_session_token=t\n"), 0o600))
	remoteFiles := " --ca-file " + dir + "/ca --credentials-file " + dir + "/credentials"
	clients := []string{"198.51.100.7(rw,max_ops=500)", "198.51.100.0/24(ro)"} // the options are stored and copied as text
	rule := func(path, match string) api.LifecycleRule {
		return api.LifecycleRule{Path: path, Match: match}
	}
	return []settingCase{
		newKey("site"),
		newKey("cold"),
		filled("AddRemote", api.RemoteRequest{Name: "lake", URL: "s3://lake/a/", CA: &ca, Keys: keys}, "remote add lake s3://lake/a/"+remoteFiles,
			"CredentialsFile", "Profile", "IdentityFile"),
		filled("AddRemote", api.RemoteRequest{Name: "renewed", URL: "s3://renewed/a/"}, "remote add renewed s3://renewed/a/", "Access", "Secret", "Token", "CA", "IdentityFile"),
		filled("AddRemote", api.RemoteRequest{Name: "oidc", URL: "s3://oidc/a/"}, "remote add oidc s3://oidc/a/",
			"Access", "Secret", "Token", "CA", "CredentialsFile", "Profile"),
		filled("AddRemote", api.RemoteRequest{Name: "plain", URL: "s3://plain/a/", Keys: &api.RemoteKeys{}}, "remote add plain s3://plain/a/ --anonymous",
			"Access", "Secret", "Token", "CA", "Key", "VirtualHost", "CredentialsFile", "Profile", "TokenService", "Role", "IdentityFile"),
		filled("SetPool", api.PoolRequest{Name: "a"}, "pool set a"),
		filled("AddAddress", api.AddressRequest{Address: "198.51.100.50/24"}, "address add 198.51.100.50/24"),
		filled("AddAddress", api.AddressRequest{Address: "198.51.100.51/24"}, "address add 198.51.100.51/24", "Home"), // a home implies its pool

		filled("CreateVolume", api.Volume{Name: "inner"}, "volume create inner"),
		directory("SetPermissions", "/inner"),
		directory("CreateDirectory", "/main/a", "DefaultACL"),
		directory("CreateDirectory", "/main/runs", "DefaultACL"),
		directory("CreateDirectory", "/main/set", "DefaultACL"),
		{call: "CreateDirectory", request: api.DirectoryRequest{FilePath: api.NewFilePath("/main/j"), Permissions: api.Permissions{Mode: 0o755}}},
		{call: "AddJunction", request: api.JunctionRequest{FilePath: api.NewFilePath("/main/j"), Volume: "inner"}, command: "junction add /main/j inner"},
		filled("SetClass", api.Class{Path: "/main/a"}, "class set /main/a"),
		filled("SetClass", api.Class{Path: "/inner"}, "class set /inner", "Consistency", "Copies", "MinCopies"),

		filled("SetQuota", api.QuotaRequest{Path: "/main/a", Kind: api.QuotaTree}, "quota set /main/a", "ID", "Grace"),
		filled("SetQuota", api.QuotaRequest{Path: "/main/a", Kind: api.QuotaEachChild}, "quota set /main/a --each-child", "ID", "Grace"),
		filled("SetQuota", api.QuotaRequest{Path: "/main", Kind: api.QuotaUser, ID: 7}, "quota set /main --user 7", "Grace"),
		filled("SetQuota", api.QuotaRequest{Path: "/main", Kind: api.QuotaGroup, ID: 8}, "quota set /main --group 8", "Grace"),
		filled("SetQuota", api.QuotaRequest{Path: "/main", Kind: api.QuotaEachUser}, "quota set /main --each-user", "ID"),
		filled("SetQuota", api.QuotaRequest{Path: "/main", Kind: api.QuotaEachGroup}, "quota set /main --each-group", "ID"),

		filled("SetLifecycleRule", rule("/main/runs", "step-*"), "lifecycle set /main/runs --match step-*", "PurgeAfter", "NoTrash"),
		{
			call: "SetLifecycleRule", request: api.LifecycleRule{Path: "/main/a", Match: "tmp-*", Keep: 1, NoTrash: true},
			command: "lifecycle set /main/a --match tmp-* --keep 1 --trash none",
		},
		filled("SetLifecycleRule", rule("/main/a/*", "*"), "lifecycle set /main/a/*", "Marker", "Settle", "Keep", "ByName", "AnySize",
			"DeleteAfter", "Code", "CodeAfter", "Disk", "DiskAfter", "Remote", "RemoteAfter", "CopyTo", "NoTrash"),
		{
			call: "ChangeDeletions", request: api.DeletionsRequest{FilePath: api.NewFilePath("/main/runs"), Match: "step-*", Action: api.PauseDeletions},
			command: "deletions pause /main/runs --match step-*",
		},
		{call: "SetClusterPause", request: api.ClusterPause{Paused: true}, command: "deletions pause"},
		{
			call: "ChangeExports", request: api.ExportRequest{Action: api.ExportAdd, Exports: []api.Export{{Path: "/main/a", Clients: clients}}},
			command: "export add /main/a " + strings.Join(clients, " "),
		},
		{call: "Seal", request: "/main/set", command: "dataset seal /main/set"},

		filled("ScheduleSnapshots", api.ScheduleRequest{Volume: "inner"}, "snapshot schedule /inner"),
		filled("CreateBackup", api.CreateBackupRequest{Volume: "inner", Location: "plain:inner"}, "backup create /inner plain:inner --no-wait"),
		filled("CreateBackup", api.CreateBackupRequest{Volume: "inner", Location: "plain:open", Key: backup.NoKey},
			"backup create /inner plain:open --key none --no-wait"),
		filled("CreateClusterBackup", api.CreateBackupRequest{Location: "plain:all"}, "backup create / plain:all --no-wait", "Volume", "Junctions"),
		filled("ScheduleSnapshots", api.ScheduleRequest{Volume: "main", Junctions: new(false)}, "snapshot schedule /main --junctions=false", "Junctions"),
		filled("CreateBackup", api.CreateBackupRequest{Volume: "main", Location: "plain:main", Junctions: new(false)},
			"backup create /main plain:main --junctions=false --no-wait", "Junctions"),
		{
			call: "ExcludeVolume", request: api.ExclusionRequest{Volume: "inner", Location: "plain:main", Exclude: true},
			command: "backup create /main plain:main --exclude inner --no-wait",
		},
	}
}

// validValues has values, in JSON, for the fields that do not take an arbitrary one. Its keys are the fields' names
// in Go, with their kinds. No value may be its field's default.
var validValues = map[string]string{
	"Consistency string": `"relaxed"`, "Copies uint8": "2", "MinCopies uint8": "1", "Code string": `"2+1"`, "Disk string": `"hdd"`,
	"Unit string": `"2MiB"`, "ReadAhead string": `"8MiB"`, "OldVersions string": `"shared"`, "Remote string": `"lake"`, "RemoteAfter string": `"3h"`,
	"CopyTo string": `"plain:copies"`, "Key string": `"cold"`, "Endpoint string": `"https://127.0.0.1:1"`, "Pool string": `"a"`, "Home string": `"n1"`,
	"Proxy string": `"http://127.0.0.1:2"`, "ProxyLoginFile string": `"/secrets/proxy"`, "CredentialsFile string": `"/secrets/keys"`,
	"TokenService string": `"https://127.0.0.1:3"`, "IdentityFile string": `"/secrets/identity"`, "DefaultACL string": `"user::rwx,group::r-x,other::---"`,
}

// settingFlags has the flags that are not named after their field's key in JSON.
var settingFlags = map[string]string{"code": "ec", "code_after": "ec-after", "brake_percent": "brake", "encryption": "key", "dns_name": "dns"}

// storedAs has the fields of requests that are read back under another name.
var storedAs = map[string]string{"KeepWithin": "Within"}

// exemptions maps a reason to the names for which it holds, with spaces between them.
type exemptions map[string]string

func (e exemptions) names() []string {
	return strings.Fields(strings.Join(slices.Collect(maps.Values(e)), " "))
}

func (e exemptions) has(name string) bool { return slices.Contains(e.names(), name) }

// notSettings has the fields that the tests neither fill nor compare.
var notSettings = exemptions{
	"It says how to carry out one request.": `api.Class.Convert api.RemoteRequest.NoCheck api.AddressRequest.Node api.AddressRequest.Force
		api.LifecycleRule.Confirmed api.ExportRequest.DryRun api.Export.Line api.ScheduleRequest.AtLeast api.ScheduleRequest.Confirmed api.DirectoryRequest.Unshare
		api.CreateBackupRequest.Full api.CreateBackupRequest.IfDue api.CreateBackupRequest.Confirmed backup.Spec.Unreachable`,
	"TestInheritanceIsStored and TestRestoredInheritance cover it.": `api.ExportRequest.Inherit api.Junction.Inherits`,
	"It is another encoding of the path.":                           `api.exactPath.PathBytes api.CreateBackupRequest.Directory`,
	"It reports usage, state or advice.": `api.Class.Conversion api.Class.Warning
		api.Volume.Files api.Volume.Bytes api.Volume.State api.Volume.Until api.Volume.Warning
		api.Quota.UsedBytes api.Quota.UsedFiles api.Quota.Counting api.Quota.State api.Quota.Covered api.Quota.Inherited api.Quota.GraceUntil
		api.Remote.Problem api.Remote.Notices api.Export.Problem api.Export.Notice api.Export.Claim api.Junction.Notices
		api.VolumeSnapshots.HeldData api.VolumeSnapshots.HeldMetadata api.VolumeSnapshots.Snapshots api.VolumeSnapshots.Restores
		api.VolumeSnapshots.GraceUntil api.VolumeSnapshots.Omits registry.Pool.Nodes registry.Pool.Volumes registry.Pool.Addresses`,
	"Each cluster chooses its own.": `api.Volume.ID registry.Volume.ID registry.Volume.FSID registry.Volume.Created registry.Volume.Voters
		registry.Identity.ID registry.Export.Volume registry.Export.Ino registry.Export.Gen registry.Secret.SecretID registry.Secret.Sealed
		registry.Junction.ID registry.Junction.Parent registry.Junction.Target registry.Junction.Dirs
		volume.QuotaKey.ID volume.Quota.Dir volume.Seal.ID volume.Seal.Dir backup.Spec.Repository backup.Spec.Cluster`,
	"The cluster maintains it.": `registry.Volume.State registry.Volume.Since registry.Volume.Until registry.Volume.Changes
		registry.Volume.Move registry.Volume.Adopter registry.Remote.Version registry.Remote.Removed
		registry.Identity.Node registry.Identity.Epoch registry.Identity.Fence registry.Identity.Serving registry.Identity.Retired registry.Identity.Since
		volume.Quota.Used volume.Quota.Inherited volume.Quota.GraceEnds volume.Quota.parent volume.Quota.refs volume.Quota.walked
		volume.Quota.crossed volume.Quota.now volume.Quota.impliedFiles
		volume.Seal.Since volume.Seal.Files volume.Seal.Dirs volume.Seal.Bytes volume.Seal.Obstacle volume.Seal.Confirmed volume.Seal.Fenced
		volume.Seal.Reopening volume.Seal.Replaces volume.Seal.walk volume.Seal.unseenLinks volume.Seal.followsSizes
		volume.DeletionGuard.Held volume.DeletionGuard.Confirmed volume.DeletionGuard.Covered volume.DeletionGuard.Bin volume.DeletionGuard.batch
		lifecycle.Spec.Removed lifecycle.Spec.Graces lifecycle.Spec.Consented
		backup.Spec.Request backup.Spec.FullRequest backup.Spec.Grace backup.Spec.Claim backup.Spec.Outer`,
	"It belongs to a job that restores, verifies or prunes, and not to a schedule.": `backup.Options.Backup backup.Options.Follow
		backup.Options.MaxLag backup.Options.Partial backup.Spec.Offline backup.Spec.VolumeSince backup.Spec.Delegated backup.Spec.Extraction backup.Spec.Settings`,
	"It is only the first class of the volume's root, whose present class is compared.":                 `registry.Volume.Class`,
	"The credentials are among the secrets, where they are compared.":                                   `registry.Remote.Keys`,
	"Only a mount sets it, and a dump omits such a seal. TestRestoreKeepsWhoSealed covers the backups.": `volume.Seal.User`,
}

// notDumped has the calls whose settings a dump omits.
var notDumped = exemptions{
	"A cluster file holds no secrets.":                                "AddKey AddRemote",
	"A pause answers an incident, and a file must not end it.":        "ChangeDeletions SetClusterPause",
	"No token may back the cluster up, but a token may apply a file.": "CreateClusterBackup",
}

// notRestored has the calls whose settings the restore of a cluster omits.
var notRestored = exemptions{"The destination belongs to the old cluster.": "CreateBackup CreateClusterBackup ExcludeVolume"}

// notInDumps has the keys of a cluster file that no dump uses.
var notInDumps = exemptions{
	"Only an ACL that a client has set needs it.":                        "directories.keep_acl",
	"Only a junction whose exports imply the opposite needs it.":         "junctions.inherit",
	"A dump has the options in each client's rule.":                      "exports.options",
	"It is not stored, but follows from the seals of the inner volumes.": "seals.junctions",
}

// notInStorageClasses has the fields of a class, a quota and a directory that are not parameters of a StorageClass.
var notInStorageClasses = exemptions{
	"A bucket lies outside the paths of the driver's token.": "Remote RemoteAfter",
	"The claim has it.":                                 "Size",
	"The driver only creates directories.":              "DefaultACL",
	"A claim has only the hard limits of its own tree.": "Kind ID SoftSize SoftFiles Grace",
}

// otherChanges has the calls that change a cluster, but have no row in settingCases.
var otherChanges = exemptions{
	"It concerns the machines of one cluster.": `Init Join ReplaceNode Secure Token ConfirmTime ReloadConfig RenewCertificates
		RotateCertificates FinishUpgrade DrainNode RemoveNode AddDisk DrainDisk RemoveDisk Rebalance BeginMaintenance EndMaintenance
		PlanRestart RestartNode PowerDown MoveAddress Drain SpreadAddresses RecoverPool`,
	"Tokens and attachments are neither dumped nor saved.": `CreateAPIToken RevokeAPIToken Attach Detach`,
	"It changes or removes a setting that another call makes.": `RemoveAddress DeleteVolume UndeleteVolume MoveVolume RemoveJunction
		RemoveQuota Unseal SetRemote RemoveRemote RemoveKey RemoveLifecycleRule CancelBackup`,
	"It is a step of another call.": `IndexParents IndexNames DiscardBackups MaintainBackups IncludeInBackup FenceKey`,
	"It works on data or locks.": `MoveTree RemoveTree UndoRemoval FreeRemoval CancelConversion Scrub BreakLocks BreakLock CloseFiles
		CreateSnapshot DeleteSnapshot BeginRestore CancelRestore RollBack Warm CheckRemote VerifyBackups PruneBackups
		BeginClusterRestore AdvanceClusterRestore CancelWarmUps`,
	"Imports, migrations and standbys are neither dumped nor saved.": `BeginImport CancelImport BeginMigration CancelMigration
		ForgetMigration AddToMigrationList RestoreBackup PromoteVolume`,
}

// TestEveryKindOfSetting fails for a new call of the admin API until that has either a row in settingCases or an exemption.
func TestEveryKindOfSetting(t *testing.T) {
	cases := settingCases(t, t.TempDir())
	for call := range reflect.TypeFor[api.Endpoints]().Fields() {
		route := strings.Fields(call.Tag.Get("route"))
		changes := route[0] != "GET" && !slices.Contains(route, "readonly")
		hasCase := slices.ContainsFunc(cases, func(c settingCase) bool { return c.call == call.Name })
		if changes && hasCase == otherChanges.has(call.Name) {
			t.Errorf("the call %s must be either in settingCases or in otherChanges", call.Name)
		}
	}
}

// TestEveryFieldOfSettings makes each kind of setting through the API, with a value in every field. New clusters must get the
// same settings from the commands, from a dump and from a backup. It compares what the clusters store, and what they report.
func TestEveryFieldOfSettings(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	dir := t.TempDir()
	source := startSettingsForest(t, dir)
	var settings []filledSetting
	for i, c := range settingCases(t, dir) {
		s := fillSetting(t, c, i)
		source.request(s)
		settings = append(settings, s)
	}
	for i, s := range settings {
		settings[i].stored = source.checkFilled(s)
	}
	checkNoFieldIsEmpty(t, settings)
	dump := source.says("cluster dump")
	source.checkDumpHasEveryKey(dump)
	source.says("backup create / " + dir + "/backup --key site")

	t.Run("commands", func(t *testing.T) {
		f := startSettingsForest(t, dir)
		for _, s := range settings {
			if s.command == "" {
				f.request(s)
			} else {
				f.says(s.commandLine())
			}
		}
		f.checkSettings(settings, nil)
		// This command divides a class between two calls.
		class := fillSetting(t, settingCase{request: api.Class{Path: "/new"}, command: "volume create new --pool a", fill: true}, 0)
		f.says(class.commandLine())
		f.checkFilled(class)
		f.checkStorageClass()
	})
	t.Run("apply", func(t *testing.T) {
		f := startSettingsForest(t, dir)
		for _, s := range settings {
			if s.call == "AddKey" || s.call == "AddRemote" {
				f.request(s)
			}
		}
		f.applies(dump)
		f.checkSettings(settings, notDumped)
	})
	t.Run("restore", func(t *testing.T) {
		f := startSettingsForest(t, dir)
		f.says("key add site " + dir + "/site")
		// A restore with rules always pauses the deletions, so only the notice shows that the backup had the pause.
		f.says("backup restore "+dir+"/backup / --take-over", "paused, as they were in the old cluster")
		f.checkSettings(settings, notRestored)
	})
}

// checkFilled checks that the cluster has each value that fillSetting has chosen, and returns all fields of the setting.
func (f *forest) checkFilled(s filledSetting) []settingField {
	f.t.Helper()
	stored := fieldsOfSetting(f.readSetting(s.request)...)
	for _, sent := range s.chosen {
		arrived := slices.ContainsFunc(stored, func(got settingField) bool {
			sameName := got.name == sent.name || got.name == storedAs[sent.name]
			return sameName && got.text() == sent.text()
		})
		if !arrived {
			f.t.Errorf("%v: %s was set to %s, but the cluster does not have that value", s, sent.path, sent.text())
		}
	}
	return stored
}

// checkNoFieldIsEmpty checks that each field has a value in some setting. An empty field would be equal on all clusters.
func checkNoFieldIsEmpty(t *testing.T, settings []filledSetting) {
	hasValue := map[string]bool{}
	for _, s := range settings {
		for _, field := range slices.Concat(fieldsOfSetting(s.request), s.stored) {
			hasValue[field.path] = hasValue[field.path] || !field.isEmpty()
		}
	}
	for _, path := range slices.Sorted(maps.Keys(hasValue)) {
		if !hasValue[path] {
			t.Errorf("%s is empty in every setting: give it a value through settingCases, or list it in notSettings", path)
		}
	}
}

// checkSettings compares the cluster with the cluster on which the settings were first made.
func (f *forest) checkSettings(settings []filledSetting, omitted exemptions) {
	f.t.Helper()
	for _, s := range settings {
		if omitted.has(s.call) {
			continue
		}
		got := fieldsOfSetting(f.readSetting(s.request)...)
		if len(got) != len(s.stored) {
			f.t.Errorf("%v: got %d fields, want %d", s, len(got), len(s.stored))
			continue
		}
		for i, want := range s.stored {
			if got[i].text() != want.text() {
				f.t.Errorf("%v: %s is %s, want %s", s, want.path, got[i].text(), want.text())
			}
		}
	}
}

// checkDumpHasEveryKey checks that a dump uses each section and key that apply accepts.
func (f *forest) checkDumpHasEveryKey(dump string) {
	var sections map[string][]map[string]yaml.Node
	noError(f.t, yaml.Unmarshal([]byte(dump), &sections))
	for _, section := range f.expectedKeys("unknown: []") {
		for _, key := range f.expectedKeys(section + ": [{unknown: 1}]") {
			dumped := slices.ContainsFunc(sections[section], func(entry map[string]yaml.Node) bool { return entry[key].Kind != 0 })
			if name := section + "." + key; !dumped && !notInDumps.has(name) {
				f.t.Errorf("the dump lacks %s: give it a value through settingCases, or list it in notInDumps", name)
			}
		}
	}
}

// checkStorageClass creates a claim with a parameter for each field of its class, quota and directory.
func (f *forest) checkStorageClass() {
	const root, claim = "/main/claims", "/main/claims/c"
	parameters := map[string]string{"path": root}
	var settings []filledSetting
	for i, request := range []any{
		api.Class{Path: claim}, api.QuotaRequest{Path: claim}, api.DirectoryRequest{FilePath: api.NewFilePath(claim + "/" + api.ClaimData)},
	} {
		s := fillSetting(f.t, settingCase{call: "the CSI driver", request: request, fill: true, without: notInStorageClasses.names()}, i)
		for _, field := range s.chosen {
			parameters[field.key] = field.text()
			if field.key == "mode" {
				parameters[field.key] = fmt.Sprintf("%o", field.value.Uint())
			}
		}
		settings = append(settings, s)
	}
	capability := &csi.VolumeCapability{
		AccessType: &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{}},
		AccessMode: &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER},
	}
	req := &csi.CreateVolumeRequest{Name: "c", Parameters: parameters, VolumeCapabilities: []*csi.VolumeCapability{capability}}
	_, err := csidriver.NewController(&f.client().Endpoints).CreateVolume(f.t.Context(), req)
	noError(f.t, err)
	for _, s := range settings {
		f.checkFilled(s)
	}
}
