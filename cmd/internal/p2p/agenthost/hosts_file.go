package agenthost

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// hostsFile is the content of a hosts.toml. containerd tries the hosts in order, and
// then the server.
type hostsFile struct {
	hosts  []endpoint
	server endpoint
}

// endpoint is the server, or one [host] table.
type endpoint struct {
	URL          string                `toml:"server"`
	Capabilities []string              `toml:"capabilities"`
	CA           stringList            `toml:"ca"`
	Client       keyPairs              `toml:"client"`
	SkipVerify   bool                  `toml:"skip_verify"`
	OverridePath bool                  `toml:"override_path"`
	DialTimeout  string                `toml:"dial_timeout"`
	Header       map[string]stringList `toml:"header"`
}

// stringList is a string or an array of strings.
type stringList []string

// UnmarshalTOML implements toml.Unmarshaler.
func (l *stringList) UnmarshalTOML(value any) error {
	for _, item := range asArray(value) {
		text, ok := item.(string)
		if !ok {
			return errors.New("expected a string or an array of strings")
		}
		*l = append(*l, text)
	}
	return nil
}

// keyPairs lists client certificates, each with the file of its key. A file with both is named twice, because containerd
// resolves an empty name to the folder, and then fails every pull.
type keyPairs [][2]string

// UnmarshalTOML implements toml.Unmarshaler.
func (p *keyPairs) UnmarshalTOML(value any) error {
	for _, item := range asArray(value) {
		var files stringList
		if err := files.UnmarshalTOML(item); err != nil || len(files) == 0 || len(files) > 2 {
			return errors.New("expected files, or pairs of a certificate and a key")
		}
		*p = append(*p, [2]string{files[0], cmp.Or(files[len(files)-1], files[0])})
	}
	return nil
}

func asArray(value any) []any {
	if array, ok := value.([]any); ok {
		return array
	}
	return []any{value}
}

func parseHosts(text string) (hostsFile, error) {
	var file struct {
		endpoint
		Host map[string]endpoint `toml:"host"`
	}
	if strings.Contains(text, "\x00") {
		return hostsFile{}, errors.New("it seems to be in UTF-16: save it as UTF-8")
	}
	decoded, err := toml.Decode(text, &file)
	out := hostsFile{server: file.endpoint}
	for _, key := range decoded.Keys() {
		if len(key) > 1 && key[0] == "host" && !out.hasHost(key[1]) {
			e := file.Host[key[1]]
			e.URL = key[1]
			out.hosts = append(out.hosts, e)
		}
	}
	return out, err
}

// certificateFiles returns the settings that containerd derives from a folder without hosts.toml, as Docker does.
func certificateFiles(dir string) (e endpoint) {
	files, _ := os.ReadDir(dir) // a missing folder has no certificates
	for _, file := range files {
		if name, ok := strings.CutSuffix(file.Name(), ".cert"); ok && !file.IsDir() {
			pair := [2]string{file.Name(), name + ".key"}
			if !exists(filepath.Join(dir, pair[1])) {
				pair[1] = pair[0]
			}
			e.Client = append(e.Client, pair)
		} else if strings.HasSuffix(name, ".crt") && !file.IsDir() {
			e.CA = append(e.CA, name)
		}
	}
	return e
}

func (f hostsFile) hasHost(name string) bool {
	return slices.ContainsFunc(f.hosts, func(e endpoint) bool { return e.URL == name })
}

// pullOrder returns the entries from which containerd requests layers, in order.
func (f hostsFile) pullOrder() []endpoint {
	return slices.DeleteFunc(append(slices.Clone(f.hosts), f.server), func(e endpoint) bool { return !e.canPull() })
}

func (e endpoint) canPull() bool {
	isPull := func(name string) bool { return strings.EqualFold(name, "pull") }
	return len(e.Capabilities) == 0 || slices.ContainsFunc(e.Capabilities, isPull)
}

// addresses reports whether the URL of e has the given host and port.
func (e endpoint) addresses(registry string) bool {
	u, err := url.Parse(withScheme(e.URL))
	return err == nil && strings.EqualFold(strings.TrimSuffix(u.Host, ":443"), strings.TrimSuffix(registry, ":443"))
}

// endpointOf returns the first entry that addresses the registry itself, or else the server. It prefers entries for pulls.
func (f hostsFile) endpointOf(registry string) endpoint {
	for _, e := range append(f.pullOrder(), f.hosts...) {
		if e.addresses(registry) {
			return e
		}
	}
	return f.server
}

func withScheme(address string) string {
	if strings.Contains(address, "://") {
		return address
	}
	return "https://" + address
}

// relativeTo returns e with dir in front of its relative paths.
func (e endpoint) relativeTo(dir string) endpoint {
	join := func(path string) string {
		if filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(dir, path)
	}
	e.CA, e.Client = slices.Clone(e.CA), slices.Clone(e.Client)
	for i, path := range e.CA {
		e.CA[i] = join(path)
	}
	for i, pair := range e.Client {
		e.Client[i] = [2]string{join(pair[0]), join(pair[1])}
	}
	return e
}

func (f hostsFile) format() string {
	text := setting("", "server", f.server.URL, f.server.URL != "") + f.server.settings("")
	for _, e := range f.hosts {
		text += e.table()
	}
	return text
}

func (e endpoint) table() string { return "[host." + literal(e.URL) + "]\n" + e.settings("  ") }

func (e endpoint) settings(indent string) string {
	text := setting(indent, "capabilities", e.Capabilities, len(e.Capabilities) > 0) +
		setting(indent, "ca", e.CA, len(e.CA) > 0) +
		setting(indent, "client", e.Client, len(e.Client) > 0) +
		setting(indent, "skip_verify", true, e.SkipVerify) +
		setting(indent, "override_path", true, e.OverridePath) +
		setting(indent, "dial_timeout", e.DialTimeout, e.DialTimeout != "")
	var headers []string
	for _, name := range slices.Sorted(maps.Keys(e.Header)) {
		headers = append(headers, literal(name)+" = "+literal(append([]string{}, e.Header[name]...)))
	}
	if len(headers) > 0 {
		text += fmt.Sprintf("%sheader = {%s}\n", indent, strings.Join(headers, ", "))
	}
	return text
}

// value lists the types whose JSON form is also valid TOML.
type value interface {
	bool | string | ~[]string | keyPairs
}

func setting[V value](indent, key string, v V, present bool) string {
	if !present {
		return ""
	}
	return indent + key + " = " + literal(v) + "\n"
}

func literal[V value](v V) string {
	text, _ := json.Marshal(v) // cannot fail for these types
	return string(text)
}
