package cli

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	dockerFile = ".docker/config.json"
	podmanFile = "containers/auth.json"
)

func idTokenWithNonce(nonce string) string {
	return "eyJhbGciOiJFUzI1NiJ9." + base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"nonce": %q}`, nonce)) + ".c2ln"
}

// loginRig is a home directory, which is also the working directory, and a server that exchanges one ID token. The tests in
// chaos use real nodes.
type loginRig struct {
	*httptest.Server
	t                  *testing.T
	host, secret       string
	exchanged, revoked atomic.Int32
}

// newLoginRig creates the files, and replaces HOST in them with the server's address.
func newLoginRig(t *testing.T, files map[string]string) *loginRig {
	d, dir := &loginRig{t: t}, t.TempDir()
	d.secret, _ = policy.NewSecret("robot:ci", [32]byte{1})
	d.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			d.revoked.Add(1)
		} else if r.Method == http.MethodPost && d.exchanged.Add(1) > 0 && r.FormValue("id_token") != idTokenWithNonce("") {
			w.WriteHeader(http.StatusUnauthorized)
		}
		json.NewEncoder(w).Encode(auth.Session{Username: "ci", Password: d.secret, Subject: "robot:ci"})
	}))
	t.Cleanup(d.Close)
	d.host = d.Listener.Addr().String()
	t.Chdir(dir)
	for _, name := range []string{"HOME", "XDG_RUNTIME_DIR", "PATH"} {
		t.Setenv(name, dir)
	}
	for _, name := range []string{"DOCKER_CONFIG", "DOCKER_AUTH_CONFIG", "REGISTRY_AUTH_FILE", "XDG_CONFIG_HOME", "BROWSER", "ACTIONS_ID_TOKEN_REQUEST_URL"} {
		t.Setenv(name, "")
	}
	for name, text := range files {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(strings.ReplaceAll(text, "HOST", d.host)), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

// wantOutput runs a command line and checks that its output or error contains want.
func (rig *loginRig) wantOutput(line, input, want string) string {
	rig.t.Helper()
	var out bytes.Buffer
	a := newApp(stdio{strings.NewReader(input), &out, &out}, testProcess())
	if err := a.execute(rig.t.Context(), strings.Fields(strings.ReplaceAll(line, "HOST", rig.host))); err != nil {
		printError(&out, err)
	}
	if !strings.Contains(out.String(), want) {
		rig.t.Errorf("%s: got %q, want %q", line, &out, want)
	}
	return out.String()
}

// filesWithSecret lists the files that have the secret.
func (rig *loginRig) filesWithSecret() (names []string) {
	filepath.WalkDir(".", func(path string, _ os.DirEntry, _ error) error {
		text, _ := os.ReadFile(path)
		if strings.Contains(string(text), rig.secret) || strings.Contains(string(text), base64.StdEncoding.EncodeToString([]byte("ci:"+rig.secret))) {
			names = append(names, path)
		}
		return nil
	})
	return names
}

func TestLoginStoresCredentialsAndKeepsOthers(t *testing.T) {
	const (
		other  = `{"auths": {"other": {"auth": "YTpi"}}}`
		stale  = `{"auths": {"HOST": {"auth": "YTpi"}}}`
		helper = "#!/bin/sh\ncase $1 in store) read -r l; echo \"$l\" >kept;; get) read -r l <kept; echo \"$l\";; erase) : >kept;; esac"
	)
	for name, c := range map[string]struct {
		files    map[string]string
		variable string
		want     []string
	}{
		"a new home":      {nil, "", []string{dockerFile}},
		"podman alone":    {map[string]string{podmanFile: other}, "", []string{podmanFile}},
		"an old login":    {map[string]string{podmanFile: stale, dockerFile: other}, "", []string{dockerFile, podmanFile}},
		"a job's folder":  {map[string]string{podmanFile: other}, "DOCKER_CONFIG", []string{"job/config.json"}},
		"a job's file":    {map[string]string{dockerFile: other}, "REGISTRY_AUTH_FILE", []string{"job"}},
		"a helper, a BOM": {map[string]string{dockerFile: "\ufeff" + `{"credsStore": "x"}`, "docker-credential-x": helper}, "", []string{"kept"}},
	} {
		t.Run(name, func(t *testing.T) {
			d := newLoginRig(t, c.files)
			if c.variable != "" {
				t.Setenv(c.variable, "job")
			}
			if out := d.wantOutput("login HOST --id-token -", idTokenWithNonce(""), "as robot:ci"); strings.Contains(out, d.secret) || !slices.Equal(d.filesWithSecret(), c.want) {
				t.Errorf("the secret is in %v, want %v: %s", d.filesWithSecret(), c.want, out)
			}
			if d.wantOutput("logout HOST", "", "The secret was revoked"); d.filesWithSecret() != nil || d.revoked.Load() != 1 {
				t.Errorf("the secret is in %v, and was revoked %d times", d.filesWithSecret(), d.revoked.Load())
			}
			for file, was := range c.files {
				if is, _ := os.ReadFile(file); was == other && !bytes.Contains(is, []byte("YTpi")) {
					t.Errorf("%s lost a login: %s", file, is)
				}
			}
		})
	}
}

func TestLoginAcceptsTokenInWindowsEncodings(t *testing.T) {
	d, token := newLoginRig(t, nil), idTokenWithNonce("")
	for _, text := range []string{"\ufeff" + token + "\r\n", "\xff\xfe" + strings.Join(strings.Split(token, ""), "\x00") + "\x00"} {
		if d.wantOutput("login HOST --id-token - --print", text, "\n"+d.secret+"\n"); d.filesWithSecret() != nil {
			t.Error("--print stored it")
		}
	}
}

func TestLoginValidatesInputBeforeSendingToken(t *testing.T) {
	d := newLoginRig(t, map[string]string{"empty": "\n", "key": "a password", dockerFile: "{"})
	for flags, want := range map[string]string{
		"--id-token -": "read the logins in", "--id-token=": "--id-token is empty", "--id-token - --audience a": "cannot be used together",
		"--id-token - --device": "for interactive login", "--robot ci": "--robot needs", "--expires 0s": "--expires: got", "--expires soon": "--expires: got",
		"--print": "no issuer for interactive login", "--print --audience a": "id-token: write", "--print --id-token empty": "given no ID token",
		"--print --id-token key": "three parts", "--print --id-token " + idTokenWithNonce(""): "process list",
	} {
		if d.wantOutput("login HOST "+flags, idTokenWithNonce(""), want); d.exchanged.Load() > 0 {
			t.Fatalf("%s: something was sent", flags)
		}
	}
}

func TestLoginRevokesUnusedSecret(t *testing.T) {
	d := newLoginRig(t, map[string]string{dockerFile: `{"credsStore": "missing"}`})
	d.wantOutput("login HOST --id-token -", idTokenWithNonce(""), "docker-credential-missing")
	d.wantOutput("login HOST --id-token - --print --robot other", idTokenWithNonce(""), "other does not trust")
	if n := d.revoked.Load(); n != 2 {
		t.Errorf("%d were revoked", n)
	}
}

func TestLogoutSendsNoPasswordAndWorksOffline(t *testing.T) {
	d := newLoginRig(t, map[string]string{dockerFile: `{"auths": {"https://HOST": {"auth": "YTpi"}}}`})
	d.wantOutput("logout HOST", "", "Nothing was revoked")
	d.wantOutput("logout HOST", "", "No login is stored")
	d.wantOutput("login HOST --id-token -", idTokenWithNonce(""), "Stored")
	d.Close()
	if d.wantOutput("logout HOST", "", "valid until it expires"); d.filesWithSecret() != nil {
		t.Error("it is still stored")
	}
}

func TestCredentialProviderServesOnlyItsRegistry(t *testing.T) {
	const request = `{"apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderRequest", "image": %q, "serviceAccountToken": %q}`
	d := newLoginRig(t, nil)
	d.wantOutput("credential-provider r.test", fmt.Sprintf(request, "r.test/a", "t"), "\"r.test\": {\n      \"username\": \"_kubelet\",\n      \"password\": \"t\"\n")
	for image, token := range map[string]string{"r.test/a": "", "r.test:5000/a": "t", "r.test.other/a": "t", "other/r.test/a": "t"} {
		d.wantOutput("credential-provider r.test", fmt.Sprintf(request, image, token), "\"cacheDuration\": \"0s\"\n}")
	}
	d.wantOutput("credential-provider *.test", "", "wildcard")
	d.wantOutput("credential-provider r.test", "{}", "expected a CredentialProviderRequest")
}
