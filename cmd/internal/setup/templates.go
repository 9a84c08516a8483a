package setup

import (
	"bytes"
	"embed"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/template"
)

//go:embed templates
var templates embed.FS

// Kinds of balancers.
const (
	HAProxy       = "haproxy"
	nginxStream   = "nginx-stream"
	nginxHTTP     = "nginx-http"
	envoy         = "envoy"
	none          = "none"
	BalancerKinds = HAProxy + ", " + nginxStream + ", " + nginxHTTP + ", " + envoy + " or " + none
)

// balancer has the name of its template, where its program reads that file, and its unit.
type balancer struct{ file, place, unit string }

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

// render fills a template in. Go's quoted strings are YAML's too; the other formats get only what settle has checked.
func (p *Plan) render(name string) ([]byte, error) {
	t, err := template.New(name).Funcs(template.FuncMap{"quote": strconv.Quote, "list": quotedList}).ParseFS(templates, "templates/"+name)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = t.Execute(&out, p)
	return out.Bytes(), err
}

func quotedList(list []string) string {
	quoted := make([]string, len(list))
	for i, entry := range list {
		quoted[i] = strconv.Quote(entry)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// Path is where a file is, on every host.
func (p *Plan) Path(name string) string { return filepath.Join(p.Dir, name) }

// EndsTLS says whether clients see the balancer's certificate, and not the nodes'.
func (p *Plan) EndsTLS() bool { return p.Balancer == nginxHTTP }

// Issued says whether the cluster issues the nodes' certificates.
func (p *Plan) Issued() bool { return p.CertificateFile == "" || p.EndsTLS() }

// IssuedNames are the names in those certificates.
func (p *Plan) IssuedNames() []string {
	names := slices.Concat(p.Names, p.Hosts)
	if p.EndsTLS() {
		names = append(names, p.NodeName())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// NodeName is what nginx expects in the certificate of every node: it compares one name, and no addresses.
func (*Plan) NodeName() string { return "pontoon" }

// NodePort is where nodes serve.
func (*Plan) NodePort() int { return nodePort }

type node struct{ Name, Address string }

// Nodes are the hosts as a balancer has them.
func (p *Plan) Nodes() (nodes []node) {
	for i, host := range p.Hosts {
		nodes = append(nodes, node{"node" + strconv.Itoa(i+1), net.JoinHostPort(host, strconv.Itoa(nodePort))})
	}
	return nodes
}

// Resolves says whether a host is given by name.
func (p *Plan) Resolves() bool {
	return slices.ContainsFunc(p.Hosts, func(host string) bool { return !isAddress(host) })
}

// IPv6 says whether the network is known to have it. Elsewhere a balancer that listens on it might not start.
func (p *Plan) IPv6() bool {
	return slices.ContainsFunc(slices.Concat(p.Names, p.Hosts, p.From), func(a string) bool { return strings.Contains(a, ":") })
}
