package agenthost

import (
	"maps"
	"strings"
	"testing"
)

const (
	hub      = "certs.d/docker.io/hosts.toml"
	asMirror = "[host.'" + registry + "']\nca = 'ca.crt'\n"
)

func TestMirrorEntriesGetTheAgentAndAreRestored(t *testing.T) {
	for name, c := range map[string]struct{ file, text, path string }{
		"host":      {hub, "server = 'https://upstream.example'\n" + asMirror + mirror, "/v2"},
		"server":    {hub, "server = '" + registry + "'\nca = 'ca.crt'", "/v2"},
		"default":   {"certs.d/_default/hosts.toml", asMirror, "/v2"},
		"prefix":    {hub, "[host.'" + registry + "/v2/hub']\noverride_path = true\nca = 'ca.crt'", "/v2/hub/"},
		"push only": {hub, "[host.'" + registry + "/push']\ncapabilities = ['push']\n" + asMirror, "/v2"},
	} {
		h := newHost(t, tree{c.file: c.text, "certs.d/other/hosts.toml": mirror, "certs.d/broken/hosts.toml": "=", "certs.d/README": ""})
		before := snapshot(t, h)
		if errs := h.CheckMirrors(); len(errs) != 1 {
			t.Errorf("%s: got %v before Install", name, errs)
		}
		must(t, h.Install())
		h.Header = "restarted@127.0.0.1:2"
		must(t, h.Install())
		settings, err := parseHosts(snapshot(t, h)[c.file])
		must(t, err)
		if e := settings.pullOrder()[0]; !h.isAgent(e) || e.URL != registry+c.path || len(e.CA) != 1 || h.CheckMirrors() != nil {
			t.Errorf("%s: got %+v and %v", name, e, h.CheckMirrors())
		}
		if _, err := h.Remove(); err != nil || !maps.Equal(snapshot(t, h), before) {
			t.Errorf("%s: Remove returned %v and left %q", name, err, snapshot(t, h))
		}
	}
}

func TestOrderOfMirrorsIsKept(t *testing.T) {
	h := newHost(t, tree{hub: asMirror})
	must(t, h.Install())
	put(t, h, tree{hub: mirror + snapshot(t, h)[hub]})
	must(t, h.Install())
	errs := h.CheckMirrors()
	if got := snapshot(t, h)[hub]; got != mirror+asMirror || len(errs) != 1 || !strings.Contains(errs[0].Error(), hub) {
		t.Errorf("got %q and %v", got, errs)
	}
}

func TestSectionOfAnotherRegistrysAgentIsKept(t *testing.T) {
	const file = "certs.d/other.example/hosts.toml"
	h := newHost(t, tree{file: asMirror})
	other := Host{Registry: "https://other.example", CertsDir: h.CertsDir, Header: "other@127.0.0.1:3"}
	must(t, other.Install())
	must(t, h.Install())
	_, err := h.Remove()
	must(t, err)
	must(t, other.CheckEntry())
}
