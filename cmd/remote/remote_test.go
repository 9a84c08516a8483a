package remote

import (
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// home creates a home directory with the given files for a test.
func home(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, value := range map[string]string{
		"HOME": dir, "XDG_RUNTIME_DIR": dir, "XDG_CONFIG_HOME": dir, "PATH": dir, "DOCKER_CONFIG": filepath.Join(dir, ".docker"), "REGISTRY_AUTH_FILE": "",
	} {
		t.Setenv(name, value)
	}
	for name, text := range files {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func stored(host string) string {
	return fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, host, base64.StdEncoding.EncodeToString([]byte("ann:se:cret")))
}

func echo(w http.ResponseWriter, r *http.Request) {
	user, password, _ := r.BasicAuth()
	w.Header().Set("Login", user+" with "+password)
}

// sentLogin makes a request and returns the credentials that the server received, or the error text.
func sentLogin(t *testing.T, cfg Config) string {
	t.Helper()
	c, err := Open(t.Context(), cfg)
	if err != nil {
		return err.Error()
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, c.URL()+"/x", nil)
	if err != nil {
		t.Fatal(err)
	}
	res, err := c.Do(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	return res.Header.Get("Login")
}

func TestCredentialsComeFromDockerHelperOrPodman(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(echo))
	defer s.Close()
	host := s.Listener.Addr().String()
	const helper = `#!/bin/sh
echo '{"Username": "ben", "Secret": "kept"}'`
	for _, c := range []struct {
		want  string
		files map[string]string
	}{
		{"ann with se:cret", map[string]string{".docker/config.json": stored(host)}},
		{"ann with se:cret", map[string]string{"containers/auth.json": stored(host)}},
		{"ben with kept", map[string]string{".docker/config.json": `{"credsStore": "mine"}`, "docker-credential-mine": helper}},
		{"docker-credential-mine", map[string]string{".docker/config.json": `{"credsStore": "mine"}`}},
		{"run `docker login " + host, map[string]string{".docker/config.json": stored("other.example.com")}},
	} {
		home(t, c.files)
		if got := sentLogin(t, Config{Registry: host}); !strings.Contains(got, c.want) {
			t.Errorf("with %v: %s", c.files, got)
		}
	}
}

func TestPlainHTTPIsAllowedOnlyOnLoopback(t *testing.T) {
	for text, good := range map[string]bool{
		"r.example.com": true, "https://r.example.com:5000/": true, "http://localhost:1": true, "http://[::1]:1": true,
		"http://r.example.com": false, "http://192.0.2.1": false, "http://localhost.example.com": false,
		"ann:secret@r.example.com": false, "r.example.com/team": false, "ftp://r.example.com": false, ":5000": false,
	} {
		if _, err := parse(text); (err == nil) != good {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestCustomCAIsRequiredAndDisablesPlainHTTP(t *testing.T) {
	secure, plain := httptest.NewTLSServer(http.HandlerFunc(echo)), httptest.NewServer(http.HandlerFunc(echo))
	defer secure.Close()
	defer plain.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}))
	for s, want := range map[*httptest.Server][2]string{secure: {"--registry-ca", "ann with"}, plain: {"ann with", "does not use TLS"}} {
		host := s.Listener.Addr().String()
		dir := home(t, map[string]string{".docker/config.json": stored(host), host + "/ca.crt": ca})
		for i, c := range []Config{{Registry: host}, {Registry: host, CertDirs: []string{dir}}, {Registry: host, CA: filepath.Join(dir, host, "ca.crt")}} {
			if got := sentLogin(t, c); !strings.Contains(got, want[min(i, 1)]) {
				t.Errorf("%+v: %s", c, got)
			}
		}
	}
}

func TestCAFileInWindowsEncodingsIsAccepted(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(echo))
	defer s.Close()
	host := s.Listener.Addr().String()
	ca := strings.ReplaceAll(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})), "\n", "\r\n")
	wide := strings.Join(strings.Split(ca, ""), "\x00") + "\x00"
	dir := home(t, map[string]string{".docker/config.json": stored(host), "utf-8": "\xef\xbb\xbf" + ca, "utf-16": "\xff\xfe" + wide})
	for _, name := range []string{"utf-8", "utf-16"} {
		if got := sentLogin(t, Config{Registry: host, CA: filepath.Join(dir, name)}); !strings.Contains(got, "ann with") {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(echo))
	defer other.Close()
	s := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusTemporaryRedirect))
	defer s.Close()
	home(t, map[string]string{".docker/config.json": stored(s.Listener.Addr().String())})
	if got := sentLogin(t, Config{Registry: s.URL}); !strings.Contains(got, "redirects to") {
		t.Error(got)
	}
}
