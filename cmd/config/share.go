package config

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/api"
)

// Bundle is the part of a node's configuration that a joining node needs. It contains secrets.
type Bundle struct {
	// Settings is YAML with the effective values of the settings that the file or the environment sets.
	Settings string       `json:"settings"`
	Files    []BundleFile `json:"files"`
	// Omitted lists the settings that are set, but apply only to the node that they came from.
	Omitted []string `json:"omitted"`
	// Needed names the variables and files of cloud SDKs that the node uses, and that cannot be passed along.
	Needed []string `json:"needed"`
}

// BundleFile is a file that a setting refers to.
type BundleFile struct {
	// Key is the path of the setting, with the indexes of lists. Name is the file's name, without a directory.
	Key     string `json:"key"`
	Name    string `json:"name"`
	Content []byte `json:"content"`
}

// existsAt reports whether this host has a regular file with the same content at an absolute path. A file that only root can read
// does not count, because the service runs as another user.
func (f BundleFile) existsAt(path string) bool {
	info, err := os.Stat(path)
	if err != nil || !filepath.IsAbs(path) || !info.Mode().IsRegular() || info.Size() != int64(len(f.Content)) {
		return false
	}
	owner, _ := info.Sys().(*syscall.Stat_t)
	belongsToRoot := owner != nil && owner.Uid == 0 && owner.Gid == 0
	if belongsToRoot && info.Mode().Perm()&0o004 == 0 {
		return false
	}
	content, err := os.ReadFile(path)
	return err == nil && bytes.Equal(content, f.Content)
}

// ClusterSecrets returns the cluster secrets in the bundle.
func (b *Bundle) ClusterSecrets() []string {
	for _, f := range b.Files {
		if f.Key == "cluster.secretfile" {
			return strings.Fields(string(f.Content))
		}
	}
	return nil
}

var (
	// nodeKeys describe one node, so a joining node does not inherit them.
	nodeKeys = []string{
		"cluster.datadir", "cluster.node", "cluster.advertise", "cluster.gossip.advertise", "cluster.tls.certificate", "cluster.tls.key",
		"cluster.region",
		"cache.directory", "audit.directory", "scan.directory", "storage.maintenance.readonly.enabled",
	}
	// firstStartKeys apply only until a cluster exists.
	firstStartKeys = []string{"bootstrap.passwordhash", "standby.enabled"}
	listenKeys     = []string{"http.addr", "http.debug.addr", "cluster.addr", "cluster.gossip.addr"}
)

// sharing holds the state of one call to Share.
type sharing struct {
	Bundle
	from *Loaded
	root *yaml.Node
}

// Share returns the configuration for a joining node. h is the host of this node, and gossip its gossip address.
func (l *Loaded) Share(h Host, gossip string) (*Bundle, error) {
	s := &sharing{from: l}
	s.put("version", scalar("0.1"))
	if err := s.addKeys(l.keys); err != nil {
		return nil, err
	}
	if err := s.addCloudCredentials(h); err != nil {
		return nil, err
	}
	if !slices.Contains(l.Cluster.Join, gossip) { // the listed hosts may all have been replaced
		s.put("cluster.join."+strconv.Itoa(len(l.Cluster.Join)), literal(gossip))
		s.put("cluster.expect", scalar(strconv.FormatInt(l.Cluster.Expect, 10)))
	}
	settings, err := yaml.Marshal(s.root)
	s.Settings = string(settings)
	return &s.Bundle, err
}

// literal returns a scalar that stays a string, whatever it looks like.
func literal(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s} }

func (s *sharing) put(path string, n *yaml.Node) { s.root = graft(s.root, strings.Split(path, "."), n) }

// nodeAt returns the node at a path of keys and list indexes, or nil.
func nodeAt(n *yaml.Node, path string) *yaml.Node {
	if path == "" {
		return n
	}
	name, rest, _ := strings.Cut(path, ".")
	for i, child := range n.Content {
		if n.Kind == yaml.SequenceNode && strconv.Itoa(i) == name {
			return nodeAt(child, rest)
		}
		if n.Kind == yaml.MappingNode && i%2 == 1 && n.Content[i-1].Value == name {
			return nodeAt(child, rest)
		}
	}
	return nil
}

// addKeys adds the keys of the whole configuration, or of one list entry.
func (s *sharing) addKeys(p *parser) error {
	for _, k := range p.keys {
		if k.class != supported || !s.from.relevant(k.path) || slices.Contains(firstStartKeys, k.path) {
			continue
		}
		if slices.Contains(nodeKeys, k.path) {
			if p.named(k.path) {
				s.Omitted = append(s.Omitted, k.path)
			}
			continue
		}
		if section := parentOf(k.path); p.selects(section) && nodeAt(s.root, section) == nil {
			s.put(section, &yaml.Node{Kind: yaml.MappingNode})
		}
		if !p.named(k.path) {
			continue
		}
		if err := s.addKey(k); err != nil {
			return fmt.Errorf("%s: %w", k.path, err)
		}
	}
	return nil
}

// selects reports whether a section takes effect even without keys: it is mentioned, or it is the value of its parent.
func (p *parser) selects(section string) bool {
	parent := p.byPath[parentOf(section)]
	return p.named(section) || (parent != nil && parent.written == lastOf(section))
}

func (s *sharing) addKey(k key) error {
	if all, ok := k.into.(*sections); ok {
		for _, entry := range all.entries {
			if err := s.addKeys(entry); err != nil {
				return err
			}
		}
		return nil
	}
	var n yaml.Node
	if err := n.Encode(k.into.plain()); err != nil {
		return err
	}
	s.put(k.path, &n)
	isKeySet := lastOf(k.path) == "jwks" && !strings.Contains(n.Value, "://")
	if k.file == "" && !isKeySet {
		return nil
	}
	for i, path := range textsOf(k.into) {
		at := k.path
		if n.Kind == yaml.SequenceNode {
			at = join(at, strconv.Itoa(i))
		}
		if err := s.addFile(at, path); err != nil {
			return err
		}
	}
	return nil
}

func (s *sharing) addFile(key, path string) error {
	if isInheritedFD(path) {
		return fmt.Errorf("%s cannot be read again", path)
	}
	if err := checkReadable(path); err != nil {
		return err
	}
	content, err := os.ReadFile(path)
	name := filepath.Base(path)
	taken := slices.ContainsFunc(s.Files, func(f BundleFile) bool { return f.Name == name })
	if taken || name == filepath.Base(SystemConfig) || strings.HasPrefix(name, ".") {
		name = key + "-" + name
	}
	s.Files = append(s.Files, BundleFile{key, name, content})
	return err
}

// Localize returns the configuration file of a joining host, and the files that must be copied to dir. A file that this host
// has under the same path, as on a shared mount, keeps that path. The cluster secret is always copied, because it is rotated node
// by node. A listener that was bound to one address of the other host is bound to address. overrides have the form KEY=VALUE.
func (b *Bundle) Localize(dir, address string, overrides []string) (body []byte, files []BundleFile, err error) {
	root, problem := Document("the cluster's configuration", []byte(b.Settings), "settings")
	if problem != nil {
		return nil, nil, &Error{Problems: []Problem{*problem}}
	}
	local := &sharing{root: root}
	for _, f := range b.Files {
		if filepath.Base(f.Name) != f.Name || !filepath.IsLocal(f.Name) {
			return nil, nil, fmt.Errorf("the cluster sent a file with the invalid name %q", f.Name)
		}
		overridden := slices.ContainsFunc(overrides, func(o string) bool {
			return strings.HasPrefix(o, f.Key+"=") || strings.HasPrefix(o, parentOf(f.Key)+"=")
		})
		isShared := f.Key != "cluster.secretfile" && f.existsAt(cmp.Or(nodeAt(local.root, f.Key), scalar("")).Value)
		if overridden || isShared {
			continue
		}
		local.put(f.Key, literal(filepath.Join(dir, f.Name)))
		files = append(files, f)
	}
	for _, key := range listenKeys {
		listen := cmp.Or(nodeAt(local.root, key), scalar("")).Value
		host, port, _ := net.SplitHostPort(listen) // the host is empty for "none"
		ip, _ := netip.ParseAddr(host)
		if host != "" && !ip.IsUnspecified() && !api.Loopback(listen) {
			local.put(key, literal(net.JoinHostPort(address, port)))
		}
	}
	local.override(overrides)
	out := bytes.NewBufferString("# Written by `pontoon cluster join`. `pontoon config keys` lists all settings.\n")
	enc := yaml.NewEncoder(out)
	enc.SetIndent(2)
	err = cmp.Or(enc.Encode(local.root), enc.Close())
	return out.Bytes(), files, err
}

func (s *sharing) override(overrides []string) {
	table := newParser(keysOf(&Config{}, Host{}))
	for _, override := range overrides {
		path, value, _ := strings.Cut(override, "=")
		n := scalar(value)
		if key := table.byPath[path]; key != nil {
			n = table.nodeFor(key, value)
		}
		s.put(path, n)
	}
}

// HasOverrides reports whether a file that Localize returned already has the values of overrides.
func HasOverrides(body []byte, overrides []string) bool {
	root, problem := Document("the configuration", body, "settings")
	if problem != nil {
		return false
	}
	changed := &sharing{root: root}
	changed.override(overrides)
	var before, after any
	return root.Decode(&before) == nil && changed.root.Decode(&after) == nil && reflect.DeepEqual(before, after)
}
