package setup

import (
	"bytes"
	"embed"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/template"
)

//go:embed templates
var templates embed.FS

// The kinds of load balancer, and a list of them for messages.
const (
	HAProxy       = "haproxy"
	nginxStream   = "nginx-stream"
	nginxHTTP     = "nginx-http"
	envoy         = "envoy"
	none          = "none"
	BalancerKinds = HAProxy + ", " + nginxStream + ", " + nginxHTTP + ", " + envoy + " or " + none
)

// balancer describes a kind of load balancer: the name of its template, the path where it reads that file, and its
// systemd unit.
type balancer struct{ file, installPath, unit string }

func balancers() map[string]balancer {
	return map[string]balancer{
		HAProxy:     {"haproxy.cfg", "/etc/haproxy/haproxy.cfg", "haproxy"},
		nginxStream: {"nginx-stream.conf", "/etc/nginx/nginx.conf", "nginx"},
		nginxHTTP:   {"nginx-http.conf", "/etc/nginx/nginx.conf", "nginx"},
		envoy:       {"envoy.yaml", "/etc/envoy/envoy.yaml", "envoy"},
	}
}

func checkKind(kind string) error {
	if _, ok := balancers()[kind]; !ok && kind != none {
		return fmt.Errorf("got %q, expected %s", kind, BalancerKinds)
	}
	return nil
}

// render executes a template. Go's quoted strings are also valid YAML. The other formats receive only values that
// validate has checked.
func (p *Plan) render(name string) ([]byte, error) {
	t := template.New(name)
	t.Funcs(template.FuncMap{
		"quote": strconv.Quote, "list": quotedList, "path": p.Path,
		"indent": strings.NewReplacer("\n", "\n  ").Replace,
		"driver": func(s StoreSection) (string, error) {
			var out strings.Builder
			err := t.ExecuteTemplate(&out, "driver", s)
			return out.String(), err
		},
	})
	if _, err := t.ParseFS(templates, "templates/"+name); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err := t.Execute(&out, p)
	return out.Bytes(), err
}

// renderMounts returns the systemd drop-in that gives the node access to shared directories.
func renderMounts(mounts []string) ([]byte, error) {
	for _, mount := range mounts {
		if err := checkPath(mount); err != nil {
			return nil, err
		}
	}
	t, err := template.ParseFS(templates, "templates/"+mountFile)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = t.Execute(&out, struct{ Mounts []string }{mounts})
	return out.Bytes(), err
}

func quotedList(list []string) string {
	quoted := make([]string, len(list))
	for i, entry := range list {
		quoted[i] = strconv.Quote(entry)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// Path returns the path of a generated file, which is the same on every host.
func (p *Plan) Path(name string) string { return filepath.Join(p.Dir, name) }

// UsesHtpasswd reports whether the nodes read an htpasswd file, in addition to the users that the cluster stores.
func (p *Plan) UsesHtpasswd() bool { return p.HtpasswdFile != "" || (!p.Start && !p.Standby) }

// EndsTLS reports whether the load balancer terminates TLS, so that clients see its certificate rather than the nodes'.
func (p *Plan) EndsTLS() bool { return p.Balancer == nginxHTTP }

// Issued reports whether the cluster issues the nodes' certificates.
func (p *Plan) Issued() bool { return p.CertificateFile == "" || p.EndsTLS() }

// IssuedNames returns the names in the certificates that the cluster issues.
func (p *Plan) IssuedNames() []string {
	names := slices.Concat(p.Names, p.Hosts)
	if u, err := url.Parse(p.URL); err == nil && u.Host != "" { // Clients are sent there to log in.
		names = append(names, u.Hostname())
	}
	if p.EndsTLS() {
		names = append(names, p.NodeName())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// NodeName returns the name that nginx expects in every node's certificate. nginx verifies a single name, and no IP
// addresses.
func (*Plan) NodeName() string { return "pontoon" }

// NodePort returns the port that the nodes listen on.
func (*Plan) NodePort() int { return nodePort }

// Backend is a node in the load balancer's configuration.
type Backend struct{ Name, Address string }

// Nodes returns the backends of the load balancer.
func (p *Plan) Nodes() (nodes []Backend) {
	for i, host := range p.Hosts {
		nodes = append(nodes, Backend{"node" + strconv.Itoa(i+1), net.JoinHostPort(host, strconv.Itoa(nodePort))})
	}
	return nodes
}

// Resolves reports whether a host is given by a DNS name.
func (p *Plan) Resolves() bool {
	return slices.ContainsFunc(p.Hosts, func(host string) bool { return !isAddress(host) })
}

// IPv6 reports whether the plan contains an IPv6 address. The load balancer listens on IPv6 only then, because it might
// not start on a host without IPv6.
func (p *Plan) IPv6() bool {
	return slices.ContainsFunc(slices.Concat(p.Names, p.Hosts, p.From), func(a string) bool { return strings.Contains(a, ":") })
}
