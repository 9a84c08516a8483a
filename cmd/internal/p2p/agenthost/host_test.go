package agenthost

import (
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agent"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

const (
	registry = "https://r.example:5000"
	own      = "certs.d/r.example:5000/"
	mirror   = "[host.\"http://mirror\"]\n  capabilities = [\"pull\", \"resolve\"]\n"
)

// tree maps paths to contents. A folder's path ends with a slash.
type tree map[string]string

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newHost returns a Host whose CertsDir is certs.d in the given files. ROOT in their contents becomes their folder.
func newHost(t *testing.T, files tree) Host {
	h := Host{Registry: registry, CertsDir: filepath.Join(t.TempDir(), "certs.d"), Header: "first@127.0.0.1:1"}
	must(t, os.Mkdir(h.CertsDir, 0o755))
	put(t, h, files)
	return h
}

func put(t *testing.T, h Host, files tree) {
	root := filepath.Dir(h.CertsDir)
	for name, text := range files {
		must(t, os.MkdirAll(filepath.Dir(root+"/"+name), 0o755))
		if !strings.HasSuffix(name, "/") {
			must(t, os.WriteFile(filepath.Join(root, name), []byte(strings.ReplaceAll(text, "ROOT", root)), 0o644))
		}
	}
}

func snapshot(t *testing.T, h Host) tree {
	files, root := tree{}, os.DirFS(filepath.Dir(h.CertsDir))
	must(t, fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		text, _ := fs.ReadFile(root, name)
		files[name] = string(text)
		return err
	}))
	return files
}

func installed(t *testing.T, h Host) hostsFile {
	f, err := h.activeFolder()
	must(t, err)
	settings, err := parseHosts(f.current)
	must(t, err)
	return settings
}

func TestEntryKeepsSettingsAndRemoveRestoresEveryByte(t *testing.T) {
	tls := "ca = \"ca.pem\"\nclient = [[\"c.pem\", \"c.key\"], \"both.pem\"]\nskip_verify = true\n"
	withTLS := endpoint{CA: stringList{"ca.pem"}, Client: keyPairs{{"c.pem", "c.key"}, {"both.pem", "both.pem"}}, SkipVerify: true}
	docker := endpoint{CA: stringList{"ca.crt"}, Client: keyPairs{{"c.cert", "c.key"}}}
	oneFile := endpoint{CA: stringList{"ca.crt"}, Client: keyPairs{{"c.cert", "c.cert"}}}
	inherited := endpoint{CA: stringList{"../_default/ca.crt"}}
	for name, c := range map[string]struct {
		files tree
		// entry and server hold the expected settings of the first host and of the fallback.
		entry, server endpoint
		mirrors       int
	}{
		"nothing":      {},
		"empty folder": {files: tree{own: "", "certs.d/_default/hosts.toml": mirror}},
		"empty file":   {tree{own + "hosts.toml": "", own + "ca.crt": "", own + "c.cert": "", own + "c.key": ""}, docker, docker, 0},
		"Docker":       {tree{own + "ca.crt": "", own + "c.cert": "", own + "c.key": ""}, docker, docker, 0},
		"no hosts":     {tree{own + "hosts.toml": "# mine", own + "ca.crt": "", own + "c.cert": "", own + "c.key": ""}, docker, docker, 0},
		"key in cert":  {tree{own + "ca.crt": "", own + "c.cert": ""}, oneFile, oneFile, 0},
		"only client":  {tree{own + "hosts.toml": "client = 'c.cert'", own + "ca.crt": ""}, oneFile, oneFile, 0},
		"only CA":      {tree{own + "hosts.toml": "ca = 'ca.crt'", own + "c.cert": "", own + "c.key": ""}, docker, docker, 0},
		"server":       {tree{own + "hosts.toml": "# mine\n" + tls + "\n" + mirror}, withTLS, withTLS, 1},
		"Windows":      {tree{own + "hosts.toml": "\ufeff" + strings.ReplaceAll(strings.TrimSpace(tls), "\n", "\r\n")}, withTLS, withTLS, 0},
		"only a BOM":   {files: tree{own + "hosts.toml": "\ufeff"}},
		"BOM, table":   {files: tree{own + "hosts.toml": "\ufeff" + mirror}, mirrors: 1},
		"array lines":  {tree{own + "hosts.toml": "ca = 'ca.crt'\nclient = [\n  ['c.cert', 'c.key'],\n]\n[host]\n" + mirror}, docker, docker, 1},
		"own table":    {files: tree{own + "hosts.toml": mirror + "[host.'" + registry + "/v2']\n" + tls}, entry: withTLS, mirrors: 2},
		"port folder":  {tree{"certs.d/r.example_5000_/hosts.toml": tls, own + "hosts.toml": mirror}, withTLS, withTLS, 0},
		"default CA":   {tree{"certs.d/_default/ca.crt": ""}, inherited, inherited, 0},
		"Spegel":       {files: tree{"certs.d/_default/hosts.toml": "[host.'http://10.0.0.1:30020']\ncapabilities = ['pull']\ndial_timeout = '200ms'\n"}, mirrors: 1},
		"Dragonfly":    {files: tree{own + "hosts.toml": mirror + "[host.\"http://mirror\".header]\nX-Dragonfly-Registry = 'x'"}, mirrors: 1},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t, c.files)
			before := snapshot(t, h)
			must(t, h.Install())
			h.Header = "restarted@127.0.0.1:2"
			must(t, h.Install())
			must(t, h.CheckEntry())
			got := installed(t, h)
			c.entry.Capabilities, c.entry.Header = []string{"pull"}, map[string]stringList{grant.RedirectHeader: {h.Header}}
			if c.entry.URL = got.hosts[0].URL; strings.TrimSuffix(c.entry.URL, "/") != registry+"/v2" || !reflect.DeepEqual(got.hosts[0], c.entry) {
				t.Errorf("got the entry %+v, want %+v", got.hosts[0], c.entry)
			}
			if got.server.URL = ""; !reflect.DeepEqual(got.server, c.server) || len(got.hosts) != c.mirrors+1 {
				t.Errorf("got %+v, want the server %+v and %d mirrors", got, c.server, c.mirrors)
			}
			for _, want := range []bool{true, false} {
				if removed, err := h.Remove(); err != nil || removed != want || !maps.Equal(snapshot(t, h), before) {
					t.Errorf("Remove returned %v, %v and left %q, want %q", removed, err, snapshot(t, h), before)
				}
			}
		})
	}
}

func TestNewFolderInheritsFromLaterConfigPath(t *testing.T) {
	h := newHost(t, tree{"docker/r.example:5000/ca.crt": "", "config.toml": "plugins.cri.registry.config_path = 'ROOT/certs.d:ROOT/docker'"})
	must(t, h.Install())
	want := filepath.Join(h.CertsDir, "../docker/r.example:5000/ca.crt")
	if got := installed(t, h); !slices.Contains(got.server.CA, want) || !slices.Contains(got.hosts[0].CA, want) {
		t.Errorf("got %+v, want the CA %s", got, want)
	}
}

func TestNewFolderInheritsFromDockersFolderByDefault(t *testing.T) {
	h := newHost(t, tree{"docker/certs.d/r.example:5000/ca.crt": "", "containerd/config.toml": "version = 3"})
	want := filepath.Join(h.CertsDir, "../docker/certs.d/r.example:5000/ca.crt")
	h.CertsDir = filepath.Join(h.CertsDir, "../containerd/certs.d")
	must(t, h.Install())
	if got := installed(t, h); !slices.Contains(got.server.CA, want) {
		t.Errorf("got %+v, want the CA %s", got, want)
	}
}

// A container does not see the targets of links that leave its mounts.
func TestLinkWithoutTargetIsNotReplacedOrHidden(t *testing.T) {
	for _, name := range []string{own + "hosts.toml", "certs.d/_default/hosts.toml", "certs.d/_default"} {
		h := newHost(t, tree{filepath.Dir(name) + "/": ""})
		must(t, os.Symlink("/not/mounted", filepath.Join(h.CertsDir, "..", name)))
		before := snapshot(t, h)
		if err := h.Install(); err == nil || !strings.Contains(err.Error(), "symbolic link") || !maps.Equal(snapshot(t, h), before) {
			t.Errorf("%s: got %v and %q, want an error and no change", name, err, snapshot(t, h))
		}
	}
}

func TestUnknownCapabilityIsReported(t *testing.T) {
	h := newHost(t, tree{own + "hosts.toml": "[host.'http://mirror']\ncapabilities = ['Pull', 'resolv']"})
	must(t, h.Install())
	if err := h.CheckEntry(); err == nil || !strings.Contains(err.Error(), `"resolv"`) {
		t.Errorf("got %v, want the capability's name", err)
	}
}

func TestRemoveKeepsLaterEdits(t *testing.T) {
	h := newHost(t, tree{own + "ca.crt": ""})
	must(t, h.Install())
	put(t, h, tree{own + "hosts.toml": snapshot(t, h)[own+"hosts.toml"] + mirror})
	_, err := h.Remove()
	if got := snapshot(t, h)[own+"hosts.toml"]; err != nil || got != "server = \""+registry+"\"\nca = [\"ca.crt\"]\n"+mirror {
		t.Errorf("got %q, %v", got, err)
	}

	h = newHost(t, nil)
	must(t, h.Install())
	put(t, h, tree{own + "ca.crt": "added"})
	_, err = h.Remove()
	if got := snapshot(t, h); err != nil || got[own+"ca.crt"] != "added" || got[own+"hosts.toml"] != "" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestEditKeepsLinkAndMode(t *testing.T) {
	h := newHost(t, tree{own: "", "shared.toml": mirror})
	target, link := filepath.Join(h.CertsDir, "../shared.toml"), filepath.Join(h.CertsDir, "..", own, "hosts.toml")
	must(t, os.Chmod(target, 0o640))
	must(t, os.Symlink(target, link))
	must(t, h.Install())
	if info, err := os.Stat(target); err != nil || info.Mode() != 0o640 || !strings.Contains(snapshot(t, h)["shared.toml"], h.Header) {
		t.Errorf("got %v, %v and %q", info, err, snapshot(t, h))
	}
}

func TestUnusableFileIsNotChanged(t *testing.T) {
	for text, want := range map[string]string{
		"server = \n": "line 1", "\xff\xfe#\x00": "UTF-16", "ca = 1": "expected a string", beginMarker + "\n": "incomplete",
		"host = {'http://mirror' = {capabilities = ['pull']}}": "outside of tables",
	} {
		h := newHost(t, tree{own + "hosts.toml": text})
		before := snapshot(t, h)
		if err := h.Install(); err == nil || !strings.Contains(err.Error(), want) || !maps.Equal(snapshot(t, h), before) {
			t.Errorf("%q: got %v, want %q and no change", text, err, want)
		}
	}
}

func TestMonitorFollowsCertificatesAndReportsReplacedFile(t *testing.T) {
	m := &Monitor{Host: newHost(t, nil), Status: func() agent.Status { return agent.Status{} }, Log: slog.New(slog.DiscardHandler)}
	m.Check(t.Context())
	put(t, m.Host, tree{own + "new.crt": ""})
	m.Check(t.Context())
	if got := installed(t, m.Host); m.Problem() != "" || len(got.server.CA) != 1 || len(got.hosts[0].CA) != 1 {
		t.Errorf("got %+v and the problem %q, want the new CA", got, m.Problem())
	}
	put(t, m.Host, tree{own + "hosts.toml": mirror})
	m.Check(t.Context())
	if !strings.Contains(m.Problem(), "no entry") || snapshot(t, m.Host)[own+"hosts.toml"] != mirror {
		t.Errorf("got the problem %q and %q", m.Problem(), snapshot(t, m.Host))
	}
}

func TestConfigPathIsReportedOnlyIfKnownToBeWrong(t *testing.T) {
	const set = "[plugins.'io.containerd.grpc.v1.cri'.registry]\nconfig_path = "
	const several = "[plugins.'io.containerd.cri.v1.images']\nregistry.config_path = 'ROOT/certs.d:/other'\n"
	for config, want := range map[string]string{
		"version = 2": "does not set", set + "''": "does not set", set + "'/other'": "sets config_path to /other",
		set + "'ROOT/certs.d/'": "", set + "'/other:ROOT/certs.d'": "several folders", "imports = ['conf.d/*.toml', 'config.toml']": "",
		several: "several folders", several + "use_local_image_pull = true": "", several + "containerd.discard_unpacked_layers = true": "",
		several + "max_concurrent_downloads = 3\ndisable_snapshot_annotations = true": "several folders",
		"version = 3": "io.containerd.cri.v1.images", "disabled_plugins = ['cri']": "", "unreadable = ": "",
		"version = 2\n[plugins.other]\nsize = 1\n[plugins.'io.containerd.grpc.v1.cri'.cni]\nbin_dir = 'x'": "does not set",
	} {
		err := newHost(t, tree{"config.toml": config, "conf.d/a.toml": set + "'ROOT/certs.d'"}).CheckConfigPath()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", config, err, want)
		}
	}
	must(t, newHost(t, nil).CheckConfigPath())
	if (Host{CertsDir: t.TempDir() + "/etc/containerd/certs.d"}).CheckConfigPath() == nil {
		t.Error("containerd's defaults were accepted")
	}
}
