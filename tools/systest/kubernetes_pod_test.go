package systest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A kubeWorkload is what the tests read of a StatefulSet or a Job.
type kubeWorkload struct {
	Spec struct {
		Template struct {
			Spec struct{ Containers []kubeContainer }
		}
	}
}

type kubeContainer struct {
	Name    string
	Command []string
	Env     []struct {
		Name, Value string
		From        map[string]map[string]string `yaml:"valueFrom"`
	}
	Mounts    []map[string]string `yaml:"volumeMounts"`
	Liveness  kubeHandler         `yaml:"livenessProbe"`
	Readiness kubeHandler         `yaml:"readinessProbe"`
	Lifecycle map[string]kubeHandler
	Security  struct{ Capabilities struct{ Add []string } } `yaml:"securityContext"`
}

type kubeHandler struct{ Exec struct{ Command []string } }

// A chartPod runs the installed chart's containers as processes on a lab host, with their
// environment and capabilities. Mount paths are rewritten to a directory for each volume.
type chartPod struct {
	c          *testCluster
	api        *kubeAPI
	name       string
	host       int
	containers []kubeContainer // the server is first
	paths      *strings.Replacer
	stops      []func(syscall.Signal)
}

func (p *chartPod) start() {
	c := p.c
	p.containers = decodeYAML[kubeWorkload](c, p.api.must("GET", chartSet, "")).Spec.Template.Spec.Containers
	pairs := []string{c.dir, c.dir} // not to be taken for the mount path /tmp
	for _, k := range p.containers {
		for _, m := range k.Mounts {
			c.noError(os.MkdirAll(p.path(m["name"]), 0o755))
			pairs = append(pairs, m["mountPath"], p.path(m["name"]))
		}
	}
	p.paths = strings.NewReplacer(pairs...)
	for name, text := range decodeYAML[struct{ Data map[string]string }](c, p.api.must("GET", kubeCore+"configmaps/hawser", "")).Data {
		c.writeFile(p.path("config/"+name), p.paths.Replace(text))
	}
	reply := p.api.must("POST", kubeCore+"serviceaccounts/hawser/token", "spec: {}")
	c.writeFile(p.path("account/token"), decodeYAML[struct{ Status struct{ Token string } }](c, reply).Status.Token)
	c.writeFile(p.path("account/ca.crt"), c.readFile(p.api.path("apiserver.crt")))
	for _, k := range p.containers {
		p.stops = append(p.stops, c.daemon(p.path(k.Name+".log"), p.command(k, k.Command)))
	}
}

func (p *chartPod) stop(signal syscall.Signal) {
	for _, stop := range p.stops {
		stop(signal)
	}
}

func (p *chartPod) path(name string) string { return p.c.path(p.host, name) }

func (p *chartPod) command(k kubeContainer, argv []string) *exec.Cmd {
	capabilities := strings.Join(append([]string{"-all"}, k.Security.Capabilities.Add...), ",+")
	args := []string{"--no-new-privs", "--inh-caps=-all", "--bounding-set=" + strings.ToLower(capabilities)}
	for _, arg := range argv {
		args = append(args, p.paths.Replace(arg))
	}
	cmd := p.c.lab.Command(context.Background(), p.host, "setpriv", args...)
	cmd.Env = []string{
		"PATH=" + filepath.Dir(hawser) + ":" + os.Getenv("PATH"), "HOME=" + p.path(""),
		"KUBERNETES_SERVICE_HOST=" + p.c.lab.HostAddr(p.api.host), "KUBERNETES_SERVICE_PORT=6443",
	}
	fields := map[string]string{"metadata.name": p.name, "status.hostIP": p.c.lab.HostAddr(p.host)}
	for _, e := range k.Env {
		cmd.Env = append(cmd.Env, e.Name+"="+p.paths.Replace(e.Value)+fields[e.From["fieldRef"]["fieldPath"]])
	}
	return cmd
}

// exec runs a command in the server's container.
func (p *chartPod) exec(argv ...string) (string, error) {
	return commandOutput(p.command(p.containers[0], argv))
}

// await repeats a command until it succeeds and prints want.
func (p *chartPod) await(want string, argv ...string) (out string) {
	p.c.t.Helper()
	p.c.wait(testtier.Guard, fmt.Sprint(argv, " in ", p.name), func() (err error) {
		if out, err = p.exec(argv...); err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("got %q, want %q in it", out, want)
		}
		return err
	})
	return out
}
