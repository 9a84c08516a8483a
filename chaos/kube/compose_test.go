package kube

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

// compose simulates Docker Compose for one project.
type compose struct {
	t          *testing.T
	project    *types.Project
	net        *network
	volumes    map[string]string
	containers map[string]*container
	running    map[string]*process
}

// up starts a service and its dependencies, unless they are already running.
func (c *compose) up(name string) {
	if c.running[name] != nil {
		return
	}
	s := c.project.Services[name]
	for other := range s.DependsOn {
		c.up(other)
	}
	for other, on := range s.DependsOn {
		if on.Condition == types.ServiceConditionHealthy {
			c.healthy(other)
		}
	}
	box := c.net.container(cmp.Or(s.Hostname, fmt.Sprint("container", c.net.hosts)))
	if strings.HasPrefix(s.Image, imageName) {
		box.fromImage(s.Image)
		if s.Entrypoint = []string{entrypoint}; s.Command == nil {
			s.Command = []string{"serve"}
		}
	} else {
		box.fromMachine()
	}
	for key, value := range s.Environment {
		box.env = append(box.env, key+"="+*value)
	}
	for _, v := range s.Volumes {
		box.mount(c.volume(v), v.Target, v.ReadOnly)
	}
	for _, at := range s.Tmpfs {
		box.mount(folder(c.t, 0, 0, 0o777), at, false)
	}
	if s.ReadOnly {
		box.seal("/")
	}
	c.net.names.Store(name, []string{box.addr})
	c.containers[name], c.running[name] = box, box.start(slices.Concat(s.Entrypoint, s.Command)...)
}

// volume returns the host path of a volume. A new volume gets the owner of its mount point in the image.
func (c *compose) volume(v types.ServiceVolumeConfig) string {
	if v.Type == types.VolumeTypeBind {
		return v.Source
	}
	if c.volumes[v.Source] == "" {
		owner := map[string]int{imageData: imageUser}[v.Target]
		c.volumes[v.Source] = folder(c.t, owner, owner, 0o755)
	}
	return c.volumes[v.Source]
}

func (c *compose) healthy(name string) {
	test := c.project.Services[name].HealthCheck.Test
	eventually(c.t, name+" to be healthy", func() error {
		must(c.t, unless(test[0] == "CMD" && !c.running[name].ended(), "%s has ended, or its check needs a shell", name))
		_, err := c.containers[name].exec(test[1:]...)
		return err
	})
}

func (c *compose) remove(names ...string) {
	for _, name := range names {
		c.running[name].cmd.Process.Signal(syscall.SIGTERM)
	}
	for _, name := range names {
		eventually(c.t, name+" to end", func() error { return unless(c.running[name].ended(), "it runs") })
		c.containers[name].unplug()
		c.net.names.Delete(name)
		delete(c.running, name)
	}
}

func TestTheComposeFileIsARegistryThatOutlivesItsContainers(t *testing.T) {
	t.Parallel()
	file, err := filepath.Abs("../../deploy/compose/compose.yaml")
	must(t, err)
	project, err := loader.LoadWithContext(t.Context(), types.ConfigDetails{
		WorkingDir: filepath.Dir(file), ConfigFiles: []types.ConfigFile{{Filename: file}}, Environment: types.Mapping{},
	})
	must(t, err)
	for name, s := range project.Services {
		for _, port := range s.Ports {
			must(t, unless(port.HostIP == "127.0.0.1", "%s is published beyond loopback, without a login", name))
		}
	}
	if !isolated(t) {
		return
	}
	c := &compose{t, project, newNetwork(t), map[string]string{}, map[string]*container{}, map[string]*process{}}
	for name := range project.Services {
		c.up(name)
	}
	user := &client{t: t, net: c.net, url: fmt.Sprint("http://", c.containers["haproxy"].addr, ":", project.Services["haproxy"].Ports[0].Target)}
	eventually(t, "a push", user.push)
	authority, err := c.containers["node1"].exec(entrypoint, "cluster", "ca")
	must(t, err)

	c.remove("node1", "node2", "node3")
	c.remove("s3")
	c.up("node2") // two of three nodes, at new addresses, behind the same HAProxy
	c.up("node3")
	eventually(t, "a push", user.push)
	eventually(t, "a pull", user.pull)
	if now, err := c.containers["node2"].exec(entrypoint, "cluster", "ca"); now != authority {
		t.Errorf("the secret was made anew: %v", err)
	}
}
