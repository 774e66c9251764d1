package systest

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

const (
	chartDir    = "../../conf/kubernetes/chart"
	kubeCore    = "/api/v1/namespaces/default/"
	chartSet    = "/apis/apps/v1/namespaces/default/statefulsets/hawser"
	chartSecret = kubeCore + "secrets/hawser-bootstrap"
	chartValues = `
image: hawser:test
disks: [{size: 1Gi, storageClass: local}]
stopWaitSeconds: 0
nodeSelector: {storage: "true"}
extraVolumes: [{name: extra, emptyDir: {}}]
extraVolumeMounts: [{name: extra, mountPath: /opt/extra}]
config:
  store: {segment_size: 64MiB, reserve: 64MiB, high_water: 100%}
  repair: {high_water: 100%}
`
)

// TestChart installs the chart on a real API server and runs its pods' commands.
func TestChart(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	for _, program := range []string{"helm", "kube-apiserver", "etcd", "curl", "jq"} {
		if _, err := exec.LookPath(program); err != nil {
			testtier.Missing(t, program+", which make test-wide installs")
		}
	}
	t.Parallel()
	c := startNodes(t, 0, 0, "")
	api := startKubeAPI(c)
	c.writeFile(api.path("values.yaml"), chartValues)
	c.writeFile(api.path("cluster.yaml"), c.kubernetesExample("cluster.yaml"))
	install := func(flags ...string) error {
		_, err := api.helm(append([]string{"upgrade", "--install", "hawser", chartDir, "-f", api.path("values.yaml"), "--set-file", "cluster=" + api.path("cluster.yaml")}, flags...)...)
		return err
	}
	for value, want := range map[string]string{"replicas=2": "minimum", "replica=3": "not allowed", "image=": "set image", "config.node.name=a": "the chart sets"} {
		c.wantError(install("--set", value), want)
	}
	c.noError(install())
	validateManifests(api)

	var pods []*chartPod
	for i := range 3 {
		host, err := c.lab.AddHost()
		c.noError(err)
		pods = append(pods, &chartPod{c: c, api: api, name: fmt.Sprint("hawser-", i), host: host})
		pods[i].start()
	}
	first, server := pods[0], pods[0].containers[0]
	ready, preStop := server.Readiness.Exec.Command, server.Lifecycle["preStop"].Exec.Command
	uuid := func(p *chartPod) string {
		return decodeYAML[struct{ Cluster struct{ UUID string } }](c, p.await("", "hawser", "status", "-o", "json")).Cluster.UUID
	}
	first.await("/main/kubernetes", "hawser", "export", "list")
	original := uuid(first)
	formed := func() {
		t.Helper()
		for _, p := range pods {
			p.await("", ready...)
			p.await(`"peer_tls": "required"`, "hawser", "status", "-o", "json")
			p.await("/main/kubernetes", "hawser", "quota", "list")
			p.await("can be stopped", preStop...)
			p.await(p.name+" is a member", "cat", p.path("bootstrap.log"))
			if got := uuid(p); got != original {
				t.Fatalf("%s is in cluster %q, want %q", p.name, got, original)
			}
		}
	}
	formed()

	t.Log("rolling update")
	c.wantError(install(), "not all pods are ready")
	api.must("PATCH", chartSet, `{"spec": {"replicas": 4}}`)
	c.wantError(install(), "lowering replicas")
	api.must("PATCH", chartSet, `{"spec": {"replicas": 3}}`)
	api.must("PATCH", chartSet+"/status", `{"status": {"replicas": 3, "readyReplicas": 3}}`)
	c.writeFile(api.path("cluster.yaml"), c.kubernetesExample("cluster.yaml")+"snapshots: [{volume: main, daily: 7}]\n")
	c.noError(install("--set", "config.log.format=json"))
	for _, p := range pods {
		p.await("can be stopped", preStop...)
		p.stop(syscall.SIGTERM)
		p.start()
		p.await("", ready...)
	}
	first.await("daily: 7", "hawser", "cluster", "dump")

	t.Log("all pods crash, and the first loses its volumes")
	for _, p := range pods {
		p.stop(syscall.SIGKILL)
	}
	c.noError(os.RemoveAll(first.path("")))
	// The marks are set beforehand, so that the script decides in its first complete round.
	for _, secret := range []string{
		`{"stringData": {"empty.hawser-0": "true", "empty.hawser-1": "true", "empty.hawser-2": "true"}}`, // all volumes seem lost
		`{"data": null, "stringData": {"empty.hawser-0": "true", "empty.hawser-1": "true"}}`,             // the Secret was lost, and one volume is left
	} {
		first.stop(syscall.SIGKILL)
		api.must("PATCH", chartSecret, secret)
		first.start()
		first.await("", "grep", "-E", "will retry|waiting for|is a member", first.path("bootstrap.log"))
		if got := uuid(first); got != "" {
			t.Fatalf("with %s, the first pod created the second cluster %s", secret, got)
		}
	}
	first.await("", server.Liveness.Exec.Command...)
	first.await("", preStop...)
	pods[1].start()
	pods[1].await("", server.Liveness.Exec.Command...)
	for _, p := range pods[:2] {
		_, err := p.exec(ready...)
		c.wantError(err, "not ready")
	}
	pods[2].start()
	pods[1].await("", ready...)
	first.await("different key", "cat", first.path("bootstrap.log"))
	pods[1].await("hawser-0 is down", "hawser", "status")
	pods[1].await("would lose quorum", append([]string{"bash", "-c", `! "$@"`, "not"}, preStop...)...)

	t.Log("the first pod joins once its old node is removed")
	pods[1].await("", "hawser", "node", "remove", first.name)
	first.await("disk 1 is down", "hawser", "status")
	pods[1].await("", "hawser", "disk", "remove", "1")
	formed()
}

// validateManifests submits the examples, and a pod of the installed StatefulSet, whose
// template the API server validates only in part.
func validateManifests(api *kubeAPI) {
	c := api.c
	jq := exec.Command("jq", `.spec | [.volumeClaimTemplates[].metadata | {name, persistentVolumeClaim: {claimName: .name}}] as $claims
		| .template | .metadata.name = "hawser-0" | .spec.volumes += $claims`)
	jq.Stdin = strings.NewReader(api.must("GET", chartSet, ""))
	pod, err := commandOutput(jq)
	c.noError(err)
	claim, job, _ := strings.Cut(c.kubernetesExample("training-job.yaml"), "---\n")
	for _, m := range []struct{ path, text, misspell string }{
		{kubeCore + "pods", pod, "hostNetwork"},
		{"/apis/storage.k8s.io/v1/storageclasses", c.kubernetesExample("storageclass.yaml"), "mountOptions"},
		{kubeCore + "persistentvolumeclaims", claim, "ReadWriteMany"},
		{"/apis/batch/v1/namespaces/default/jobs", job, "Indexed"},
	} {
		_, err := api.request("POST", m.path, strings.ReplaceAll(m.text, m.misspell, "misspelled"))
		c.wantError(err, `"Failure"`)
		api.must("POST", m.path, m.text)
	}
}

func (c *testCluster) wantError(err error, want string) {
	c.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		c.t.Errorf("got error %v, want %q in it", err, want)
	}
}
