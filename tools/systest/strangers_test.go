package systest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// An approach is a way in which a stranger could get in, or reach the contents of a private file.
type approach struct {
	name string
	// covers lists the sockets, settings and commands that try examines, separated by commas.
	covers string
	try    func(*readmeSite)
}

// approaches run in this order. Each also shows that the rightful user gets through, so that no refusal is an accident.
var approaches = []approach{
	{"a node without a token", "tcp 7420, listen.peer, listen.advertise, cluster init, cluster join, node add, node replace", func(s *readmeSite) {
		s.on(spareHost, `refused 'hawser cluster token.*--token-file$' hawser cluster join $n1
			refused 'hawser cluster token' hawser node add $n1
			refused 'hawser cluster token' hawser node replace $n1`)
		s.on(1, `hawser node list >nodes; grep -w n3 nodes; lacks n4 nodes`)
	}},
	{"a host without an export", "tcp 2049, udp 2049, tcp 111, udp 111, listen.nfs", func(s *readmeSite) {
		const viaPortmapper = `mkdir /tmp/nfs3; for proto in tcp udp; do `
		s.in(s.ordinary, viaPortmapper+`mount -t nfs -o vers=3,nolock,mountproto=$proto $n1:/main /tmp/nfs3; private /tmp/nfs3; umount /tmp/nfs3; done`)
		s.in(s.outsider, viaPortmapper+`refused denied mount -t nfs -o vers=3,nolock,retry=0,mountproto=$proto $n1:/main /tmp/nfs3; done
			refused 'denied\|No such' mount -t nfs -o vers=4.0,retry=0 $n1:/main /mnt/nfs
			refused 'denied\|No such' mount -t nfs -o vers=4.2,retry=0 $floating:/main /mnt/nfs`)
	}},
	{"root and another user on a client", "", func(s *readmeSite) {
		s.in(s.ordinary, `private alice; private shared/open; unseen .hawser shared/open/.hawser
			refused denied touch planted
			refused 'denied\|permitted' chmod 644 shared/open/key.txt
			cp /usr/bin/id shared/id; chmod 4755 shared/id; $bob shared/id -u >/tmp/id; lacks '^0$' /tmp/id; rm shared/id`)
	}},
	{"a program that claims another user's id", "", func(s *readmeSite) {
		s.on(3, `url="nfs://$n1/main/alice/key.txt?uid=1001&gid=1001"
			nfs-cat "$url" | grep $secret; refused 'ACCES\|PERM' $bob nfs-cat "$url"`)
	}},
	{"the admin socket", "unix admin.sock, listen.admin", func(s *readmeSite) {
		s.on(1, `hawser status; refused denied $bob hawser status`)
	}},
	{"the remote admin API", "tcp 9744, listen.api", func(s *readmeSite) {
		s.on(1, `(umask 077; hawser token create operator >api.token)`)
		s.on(spareHost, `answers 200 -H "Authorization: Bearer $(cat api.token)" https://$n1:9744/v1/status
			answers 401 https://$n1:9744/v1/status
			answers 401 -X POST https://$n1:9744/v1/cluster/token`)
	}},
	{"the metrics", "tcp 9742, listen.metrics", func(s *readmeSite) {
		s.on(spareHost, `answers 200 http://$n1:9742/metrics; grep -q ^hawser_ page; lacks "$secret\|key.txt" page
			answers 404 http://$n1:9742/debug/pprof/heap`)
	}},
	{"the web page", "tcp 9743, listen.web", func(s *readmeSite) {
		s.on(spareHost, `answers 401 https://$n1:9743/
			answers 200 -u "operator:$(cat web.token)" https://$n1:9743/; lacks $secret page`)
		// On loopback, root needs no token.
		s.on(2, `answers 200 http://127.0.0.1:9743/; lacks $secret page; answers 404 http://127.0.0.1:9743/main/alice/key.txt
			refused 403 $bob curl -sSf --noproxy '*' http://127.0.0.1:9743/`)
	}},
	{"snapshots", "snapshot create, snapshot restore, snapshot rollback", func(s *readmeSite) {
		s.on(1, `hawser snapshot create /main first
			hawser snapshot restore /main/shared/open first --to /main/shared/restored
			hawser rm /main/shared/open/key.txt --yes; hawser snapshot rollback /main/shared/open first --yes`)
		s.in(s.ordinary, `private .snapshot/first/alice; private shared/.snapshot/first; private shared/restored; private shared/open`)
	}},
	{"the snapshots of a file that is no longer shared", "", func(s *readmeSite) {
		s.in(s.ordinary, `$alice sh -ec "mkdir shared/lent; echo $secret >shared/lent/key.txt"; $bob grep $secret shared/lent/key.txt`)
		s.on(1, `hawser snapshot create /main second`)
		s.in(s.ordinary, `$alice chmod 600 shared/lent/key.txt; private shared/.snapshot/second/lent`)
	}},
	{"the trash", "rm, rm undo", func(s *readmeSite) {
		s.on(1, `hawser rm /main/shared/restored --yes`)
		s.in(s.ordinary, `unseen .`)
		s.on(1, `hawser rm undo /main/shared/restored --to /main/shared/undone`)
		s.in(s.ordinary, `private shared/undone`)
	}},
	{"moves", "mv", func(s *readmeSite) {
		s.on(1, `hawser mv /main/shared/undone /main/shared/moved`)
		s.in(s.ordinary, `private shared/moved`)
	}},
	{"packs", "dataset pack", func(s *readmeSite) {
		s.in(s.ordinary, `for format in webdataset erofs; do
			$alice hawser dataset pack shared/open shared/$format --format $format; private shared/$format; done`)
	}},
	{"backups", "backup create, backup restore, backup.directories", func(s *readmeSite) {
		s.on(1, `hawser backup create /main $PWD/backups/main; private backups
			hawser backup restore $PWD/backups/main /main/shared/recovered --path /shared/open
			hawser backup restore $PWD/backups/main /unexported`)
		s.in(s.ordinary, `private shared/recovered; ls .snapshot >/tmp/names; grep first /tmp/names; lacks backup /tmp/names
			refused 'denied\|No such' mount -t nfs -o vers=4.2,retry=0 $n1:/unexported /tmp/nfs3`)
	}},
	{"migrations", "migrate, migrate.directories", func(s *readmeSite) {
		// Only the mode of its grandparent protects the file.
		s.on(1, `install -d -o 1001 -m 700 old/home; mkdir old/home/work; echo $secret >old/home/work/notes
			hawser migrate $PWD/old/home/work /main/home/work`)
		s.in(s.ordinary, `private home`)
	}},
	{"junctions", "junction add", func(s *readmeSite) {
		// Only the volume's export, which names node 3, protects the file.
		s.in(s.ordinary, `mkdir shared/hr`)
		s.on(3, `mkdir old/pay; echo $secret >old/pay/list; hawser volume create hr; hawser migrate $PWD/old/pay /hr/pay
			hawser export add /hr '`+s.lab.HostAddr(3)+`(ro)'; hawser junction add /main/shared/hr hr
			nfs-cat "nfs://$n1/hr/pay/list?uid=1002" | grep $secret`)
		s.in(s.ordinary, `echo 3 >/proc/sys/vm/drop_caches; refused denied cat shared/hr/pay/list; unseen shared
			refused 'denied\|No such' mount -t nfs -o vers=4.2,retry=0 $n1:/hr /tmp/nfs3`)
	}},
	{"support bundles", "support-bundle", func(s *readmeSite) {
		s.on(1, `hawser support-bundle bundle.tar.gz; refused denied $bob cat bundle.tar.gz
			tar -xzOf bundle.tar.gz >page; grep -aq n3 page; lacks "$secret\|$(cat web.token)\|$(cat api.token)" page`)
	}},
	{"the nodes' files", "server, node.data, node.disks, cache.disk, audit.directory", func(s *readmeSite) {
		s.on(1, `private n1 n2 n3
			find n?/data n?/cache -type f -exec $bob sh -c 'for f; do if test -r "$f"; then echo "$f"; fi; done' - {} + >readable
			lacks . readable`)
	}},
	{"the rescue of a stopped cluster", "data export, data serve", func(s *readmeSite) {
		s.killAll(1, 2, 3)
		s.on(1, `hawser data export --volume main --to rescued n[123]/hawser.yaml; private rescued
			hawser data serve n[123]/hawser.yaml >served 2>&1 & trap "kill $!; wait" EXIT
			until grep -q mount served; do kill -0 $!; sleep 0.1; done
			url='nfs://127.0.0.1/main/alice/key.txt?nfsport=20490&mountport=20490&uid=0'
			nfs-cat "$url" | grep $secret; refused . $bob nfs-cat "$url"`)
	}},
}

// withoutApproach gives the reasons why the other sockets, settings and commands have no approach. "NAME *" stands for a command and its subcommands.
var withoutApproach = map[string]string{
	"it needs an RDMA device, which tools/rdmatest has":                   "listen.rdma",
	"a library opens it to send to systemd's journal, and never reads it": "unix autobound datagrams",
	"it has a cluster of its own, which TestDev checks":                   "dev",
	"the tests of the CSI driver check whom it admits":                    "csi controller, csi node",
	"the bucket's own policy decides who reads there":                     "dataset import, lifecycle set, class set",
	"it reads with the caller's own rights":                               "dataset mount, bench *, conformance, qualify",
	"it names a file that the administrator supplies": `api.tls_cert, api.tls_key, web.token_file, web.tls_cert, web.tls_key,
		nfs.keytab, nfs.tls_cert, nfs.tls_key, nfs.tls_client_ca, addresses.hook, health.hook, remotes.directories`,
	"it neither shows a file's contents nor puts them in a new place": `address *, apply, audit, cert *, check, clients, completion *,
		config *, deletions *, df, disk *, doctor, du, events, export *, file, find, health, jobs, key *, locks *, mkdir, pool *, quota *,
		rebalance *, remote *, repair *, safe-to-stop, scrub *, status, token *, top, upgrade *, version,
		backup, backup cancel, backup list, backup promote, backup prune, backup status, backup verify,
		class, class cancel, class conversions, class get, class list, csi, data,
		cluster, cluster confirm-time, cluster dump, cluster recover, cluster restart, cluster secure, cluster status, cluster stop, cluster token,
		dataset, dataset cancel, dataset cancel-warm, dataset list, dataset seal, dataset status, dataset unpin, dataset unseal, dataset warm,
		junction, junction list, junction remove, lifecycle, lifecycle due, lifecycle list, lifecycle remove, lifecycle show,
		migrate cancel, migrate forget, migrate list, migrate report, migrate status,
		node, node drain, node list, node maintenance, node maintenance cancel, node remove, node undrain, rm free, rm list,
		snapshot, snapshot cancel, snapshot delete, snapshot diff, snapshot list, snapshot schedule,
		volume, volume create, volume delete, volume list, volume move, volume move cancel, volume show, volume undelete`,
}

// wantEntries fails the test for each socket, setting or command that is in neither table.
func wantEntries(t *testing.T, names []string) {
	t.Helper()
	var entries []string
	add := func(list string) { entries = append(entries, regexp.MustCompile(`,\s+`).Split(list, -1)...) }
	for _, a := range approaches {
		add(a.covers)
	}
	for _, list := range withoutApproach {
		add(list)
	}
	if len(names) == 0 {
		t.Error("there is nothing to look up")
	}
	for _, name := range names {
		group, _, _ := strings.Cut(name, " ")
		if !slices.Contains(entries, name) && !slices.Contains(entries, group+" *") {
			t.Errorf("%q has no entry: try it as a stranger in approaches, or give a reason in withoutApproach", name)
		}
	}
}

// TestStrangersMissNothing checks that TestStrangers knows every command, and every setting that names an address or a path.
func TestStrangersMissNothing(t *testing.T) {
	var commands, settings []string
	for _, match := range regexp.MustCompile("(?m)^- `hawser((?: [a-z][a-z-]*\\b)+)").FindAllStringSubmatch(readManual(t, "commands.md"), -1) {
		commands = append(commands, strings.TrimSpace(match[1]))
	}
	for section := range reflect.TypeFor[conf.Config]().Fields() {
		if section.Type.Kind() != reflect.Struct {
			continue
		}
		for setting := range section.Type.Fields() {
			if kind := setting.Tag.Get("kind"); kind == "address" || kind == "path" {
				settings = append(settings, section.Tag.Get("conf")+"."+setting.Tag.Get("conf"))
			}
		}
	}
	wantEntries(t, commands)
	wantEntries(t, settings)
}

// TestStrangers installs a cluster with the README's commands, and lets alice store private files. Then a host without an export,
// a node without a token, root on an ordinary client, and the user bob on a client and on the nodes try every approach.
// Root does not switch to alice's id, which only Kerberos can prevent.
func TestStrangers(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	for _, program := range []string{"curl", "nfs-cat"} {
		if _, err := exec.LookPath(program); err != nil {
			testtier.Missing(t, program+", which make test-wide installs")
		}
	}
	s := installAsReadme(t)
	s.in(s.ordinary, `$alice sh -ec "echo $secret >alice/key.txt; mkdir shared/open; umask 077; echo $secret >shared/open/key.txt"`)
	for host := 1; host <= spareHost; host++ {
		wantEntries(t, s.sockets(host))
	}
	for _, a := range approaches {
		t.Run(a.name, func(t *testing.T) {
			defer s.reportTo(s.t)
			s.reportTo(t)
			a.try(s)
		})
	}
}

// spareHost runs a node that has not joined.
const spareHost = 4

// strangersShell has what the scripts share. In them, $owner runs a command as somebody who may read the secret.
const strangersShell = `umask 022; secret=Zq7private4contents n1=` + kclient.Subnet + `.11 floating=` + kclient.Subnet + `.50
	alice='setpriv --reuid 1001 --regid 1001 --clear-groups' bob='setpriv --reuid 1002 --regid 1002 --clear-groups'
	fail() { echo "$*"; exit 1; }
	lacks() { test -f "$2"; if grep -a "$1" "$2"; then fail "$2 has $1"; fi; }
	refused() { why=$1; shift; if said=$("$@" 2>&1); then fail "$* succeeds: $said"; fi; echo "$said" | grep "$why" || fail "$*: $said"; }
	answers() { want=$1; shift; got=$(curl -sS --noproxy '*' --cacert ca.pem -o page -w '%{http_code}' "$@"); test $got = $want || fail "$*: $got"; }
	unseen() { for who in "$bob" "$squashed"; do test -z "$($who grep -rlsa $secret "$@" | tee /dev/stderr)" || fail "$who reads $*"; done; }
	private() { $owner grep -rqsa $secret "$@" || fail "the owner finds nothing in $*"; unseen "$@"; }
`

// A readmeSite is a cluster as the README installs it, with the optional ports and directories added.
type readmeSite struct {
	*testCluster
	ordinary *client
	outsider *client // its address is outside the exported network
}

// reportTo makes the scripts fail a given test.
func (s *readmeSite) reportTo(t *testing.T) { s.t, s.ordinary.t, s.outsider.t = t, t, t }

// on runs a script as root on a host, in the site's directory, and returns the script's output.
func (s *readmeSite) on(host int, script string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), testtier.Guard)
	defer cancel()
	cmd := s.lab.Command(ctx, host, "bash", "-euc", strangersShell+`owner=env squashed="setpriv --reuid 65534 --regid 65534 --clear-groups"`+"\n"+script)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Environ(), "PATH="+s.dir+":"+os.Getenv("PATH"), "HAWSER_CONFIG="+s.path(host, "hawser.yaml"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("host %d: %v\nscript:\n%s\noutput:\n%s", host, err, script, out)
	}
	return string(out)
}

// in runs a script as root on a client, in its mount.
func (s *readmeSite) in(k *client, script string) {
	s.t.Helper()
	k.run(testtier.Guard, "# "+firstLine(script)+"\n"+strangersShell+"owner=$alice squashed=env PATH=/mnt/host"+s.dir+":$PATH; cd /mnt/nfs\n"+script)
}

// autobound matches the name that Linux chooses for a Unix socket.
var autobound = regexp.MustCompile(`^@[0-9a-f]{5}$`)

// sockets returns the sockets that listen on a host, such as "tcp 2049" and "unix admin.sock".
func (s *readmeSite) sockets(host int) (names []string) {
	out := s.on(host, "ss --no-header --listening --numeric --processes --tcp --udp --unix")
	s.t.Logf("host %d listens on:\n%s", host, out)
	for line := range strings.Lines(out) {
		fields := strings.Fields(line)
		protocol, local := fields[0], fields[4]
		switch {
		case protocol == "u_dgr" && autobound.MatchString(local):
			names = append(names, "unix autobound datagrams")
		case strings.HasPrefix(protocol, "u_"):
			names = append(names, "unix "+filepath.Base(local))
		default:
			_, port, _ := strings.CutLast(local, ":")
			names = append(names, protocol+" "+port)
		}
	}
	return names
}

// siteConfig follows the README's line in hawser.yaml. It lets the nodes share one machine.
const siteConfig = `node: {name: n%[1]d, data: %[2]s/n%[1]d/data}
store: {segment_size: 64MiB, reserve: 64MiB, high_water: 100%%}
repair: {high_water: 100%%}
cache: {data: 64MiB, metadata: 64MiB, disk: %[2]s/n%[1]d/cache, disk_size: 64MiB}
backup: {directories: [%[2]s/backups]}
migrate: {directories: [%[2]s/old]}
`

// installAsReadme runs the README's commands with the lab's addresses and paths. It omits the package and systemd, which
// tools/systemdtest covers. Every local user may enter the directories that the test creates, so only Hawser's own modes protect anything.
func installAsReadme(t *testing.T) *readmeSite {
	_, section, _ := strings.Cut(readManual(t, "../README.md"), "\n## Install a cluster\n")
	section, _, _ = strings.Cut(section, "\n## ")
	section = strings.NewReplacer("10.0.0.", kclient.Subnet+".", "/mnt", "/mnt/nfs").Replace(section)
	blocks := fencedBlock.FindAllStringSubmatch(section, -1)
	giveDirectory := regexp.MustCompile("`(install -d [^`]*)`").FindStringSubmatch(section)
	adminHost := regexp.MustCompile(`administration host, here ([\d.]*\d)`).FindStringSubmatch(section)
	if len(blocks) != 5 || giveDirectory == nil || adminHost == nil {
		t.Fatalf("the README does not have five blocks of commands, an administration host and a user's directory:\n%s", section)
	}
	eachNode, firstNode, otherNodes, anyNode, eachClient := blocks[0][2], blocks[1][2], blocks[2][2], blocks[3][2], blocks[4][2]

	lab := newLab(t, spareHost, 3)
	s := &readmeSite{testCluster: startNodesIn(t, lab, 0, "")}
	s.on(0, `chmod 755 . ..; install `+hawser+` hawser; mkdir -p backups old n{1..4}/cache; (umask 077; echo the-password-of-the-page >web.token)`)
	ca := testcert.NewCA(t)
	server, cert, key := ca.Issue(t, lab.HostAddr(1)), s.dir+"/server.pem", s.dir+"/server.key"
	s.noError(errors.Join(os.WriteFile(s.dir+"/ca.pem", ca.CertPEM, 0o644), os.WriteFile(cert, server.CertPEM, 0o644), os.WriteFile(key, server.KeyPEM, 0o600)))
	withEnv(t, "HAWSER_LISTEN_METRICS="+lab.HostAddr(1), "HAWSER_LISTEN_API="+lab.HostAddr(1), "HAWSER_LISTEN_WEB="+lab.HostAddr(1),
		"HAWSER_API_TLS_CERT="+cert, "HAWSER_API_TLS_KEY="+key, "HAWSER_WEB_TLS_CERT="+cert, "HAWSER_WEB_TLS_KEY="+key,
		"HAWSER_WEB_TOKEN_FILE="+s.dir+"/web.token")(s.path(1, ""))
	withEnv(t, "HAWSER_LISTEN_WEB=127.0.0.1")(s.path(2, ""))
	for i := 1; i <= spareHost; i++ {
		s.addNode()
		own := strings.NewReplacer("IP="+lab.HostAddr(1), "IP="+lab.HostAddr(i), "/etc/hawser", s.path(i, ""))
		s.on(i, "dpkg() { :; }; systemctl() { :; }\n"+own.Replace(eachNode)+
			"cat >>$HAWSER_CONFIG <<END\n"+fmt.Sprintf(siteConfig, i, s.dir)+"END\nip route add 10.78.0.0/24 dev eth0")
		s.start(i)
	}
	token := regexp.MustCompile(`hawser1_\S+`).FindString(s.on(1, firstNode))
	for i := 2; i <= 3; i++ {
		s.on(i, strings.Replace(otherNodes, "TOKEN", token, 1))
	}
	// Doctor exits 1 for a warning, such as that the machine has no time synchronization. A new address needs a moment to be served.
	const tolerant = `hawser() { command hawser "$@" || test "$1 $?" = 'doctor 1'; }` + "\n"
	const awaitAddresses = "while hawser address list | grep -q unserved; do sleep 0.1; done\n"
	s.on(3, tolerant+strings.Replace(anyNode, "hawser doctor", awaitAddresses+"hawser doctor", 1))

	const readdress = "ip addr flush dev vec0; ip addr add %s/24 dev vec0; ip route replace " + kclient.Subnet + ".0/24 dev vec0\n"
	const withoutUdev = "; mkdir -p /etc/udev/rules.d; udevadm() { :; }\n" // TestRecipeForReadAhead runs the rule
	mount := writableEtc + withoutUdev + tolerant + "cd /\n" + eachClient
	s.in(s.client(1, "256M"), fmt.Sprintf(readdress, adminHost[1])+mount+
		"echo alice:x:1001:1001::/:/bin/sh >>/etc/passwd; echo alice:x:1001: >>/etc/group\n"+giveDirectory[1]+"; mkdir -m 1777 /mnt/nfs/shared")
	s.ordinary, s.outsider = s.client(2, "256M"), s.client(3, "128M")
	s.in(s.ordinary, mount)
	s.in(s.outsider, fmt.Sprintf(readdress, "10.78.0.1"))
	return s
}
