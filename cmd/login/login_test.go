package login

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"
	"golang.org/x/oauth2"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	dockerFile = ".docker/config.json"
	podmanFile = "containers/auth.json"
)

func tokenWith(nonce string) string {
	return "eyJhbGciOiJFUzI1NiJ9." + base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"nonce": %q}`, nonce)) + ".c2ln"
}

// desk is a home, which is the working directory, and a server that trades one token. Real nodes are met in chaos.
type desk struct {
	*httptest.Server
	t               *testing.T
	host, secret    string
	traded, revoked atomic.Int32
}

// newDesk writes files, in which HOST stands for the server.
func newDesk(t *testing.T, files map[string]string) *desk {
	d, dir := &desk{t: t}, t.TempDir()
	d.secret, _ = policy.NewSecret("robot:ci", [32]byte{1})
	d.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			d.revoked.Add(1)
		} else if r.Method == http.MethodPost && d.traded.Add(1) > 0 && r.FormValue("id_token") != tokenWith("") {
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

// says runs a line, and demands words of its output or error.
func (d *desk) says(line, input, want string) string {
	d.t.Helper()
	var out bytes.Buffer
	root := &cobra.Command{SilenceUsage: true}
	root.PersistentFlags().String("registry-ca", "", "")
	root.AddCommand(Verbs(Program{JSON: func() bool { return false }, ShowJSON: json.NewEncoder(&out).Encode, Frame: verb.Frame{
		Exactly: cobra.ExactArgs, Usage: func(_ *cobra.Command, format string, args ...any) error { return fmt.Errorf(format, args...) },
	}})...)
	root.SetArgs(strings.Fields(strings.ReplaceAll(line, "HOST", d.host)))
	root.SetIn(strings.NewReader(input))
	root.SetOut(&out)
	root.SetErr(&out)
	if root.ExecuteContext(d.t.Context()); !strings.Contains(out.String(), want) {
		d.t.Errorf("%s: got %q, want %q", line, &out, want)
	}
	return out.String()
}

// holding lists the files that have the secret.
func (d *desk) holding() (names []string) {
	filepath.WalkDir(".", func(path string, _ os.DirEntry, _ error) error {
		text, _ := os.ReadFile(path)
		if strings.Contains(string(text), d.secret) || strings.Contains(string(text), base64.StdEncoding.EncodeToString([]byte("ci:"+d.secret))) {
			names = append(names, path)
		}
		return nil
	})
	return names
}

func TestALoginIsStoredWhereClientsLookAndHidesNoOther(t *testing.T) {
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
			d := newDesk(t, c.files)
			if c.variable != "" {
				t.Setenv(c.variable, "job")
			}
			if out := d.says("login HOST --id-token -", tokenWith(""), "as robot:ci"); strings.Contains(out, d.secret) || !slices.Equal(d.holding(), c.want) {
				t.Errorf("the secret is in %v, want %v: %s", d.holding(), c.want, out)
			}
			if d.says("logout HOST", "", "The secret was revoked"); d.holding() != nil || d.revoked.Load() != 1 {
				t.Errorf("the secret is in %v, and was revoked %d times", d.holding(), d.revoked.Load())
			}
			for file, was := range c.files {
				if is, _ := os.ReadFile(file); was == other && !bytes.Contains(is, []byte("YTpi")) {
					t.Errorf("%s lost a login: %s", file, is)
				}
			}
		})
	}
}

func TestATokenIsReadAsPeopleSaveIt(t *testing.T) {
	d, token := newDesk(t, nil), tokenWith("")
	for _, text := range []string{"\ufeff" + token + "\r\n", "\xff\xfe" + strings.Join(strings.Split(token, ""), "\x00") + "\x00"} {
		if d.says("login HOST --id-token - --print", text, "\n"+d.secret+"\n"); d.holding() != nil {
			t.Error("--print stored it")
		}
	}
}

func TestAMistakeCostsNoToken(t *testing.T) {
	d := newDesk(t, map[string]string{"empty": "\n", "key": "a password", dockerFile: "{"})
	for flags, want := range map[string]string{
		"--id-token -": "read the logins in", "--id-token=": "--id-token is empty", "--id-token - --audience a": "cannot be used together",
		"--id-token - --device": "for interactive login", "--robot ci": "--robot needs", "--expires 0s": "--expires: got", "--expires soon": "--expires: got",
		"--print": "no issuer for interactive login", "--print --audience a": "id-token: write", "--print --id-token empty": "given no ID token",
		"--print --id-token key": "three parts", "--print --id-token " + tokenWith(""): "process list",
	} {
		if d.says("login HOST "+flags, tokenWith(""), want); d.traded.Load() > 0 {
			t.Fatalf("%s: something was sent", flags)
		}
	}
}

func TestASecretThatIsNotKeptIsRevoked(t *testing.T) {
	d := newDesk(t, map[string]string{dockerFile: `{"credsStore": "missing"}`})
	d.says("login HOST --id-token -", tokenWith(""), "docker-credential-missing")
	d.says("login HOST --id-token - --print --robot other", tokenWith(""), "other does not trust")
	if n := d.revoked.Load(); n != 2 {
		t.Errorf("%d were revoked", n)
	}
}

func TestLogoutSendsNoPasswordAndErasesWithoutTheRegistry(t *testing.T) {
	d := newDesk(t, map[string]string{dockerFile: `{"auths": {"https://HOST": {"auth": "YTpi"}}}`})
	d.says("logout HOST", "", "Nothing was revoked")
	d.says("logout HOST", "", "No login is stored")
	d.says("login HOST --id-token -", tokenWith(""), "Stored")
	d.Close()
	if d.says("logout HOST", "", "valid until it expires"); d.holding() != nil {
		t.Error("it is still stored")
	}
}

func TestAnIssuerIsHeldToItsNameAndToHTTPS(t *testing.T) {
	for _, c := range []struct {
		document, want string
		local          bool
	}{
		{`"issuer": "SELF", "authorization_endpoint": "SELF"`, "<nil>", true},
		{`"issuer": "SELF", "authorization_endpoint": "SELF"`, "expected an https URL", false},
		{`"issuer": "SELF/other", "authorization_endpoint": "SELF"`, "reports the issuer", true},
		{`"issuer": "SELF", "authorization_endpoint": "file:///page"`, "expected an https URL", true},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, strings.ReplaceAll(`{"token_endpoint": "SELF", `+c.document+"}", "SELF", "http://"+r.Host))
		}))
		if _, err := discover(t.Context(), auth.Provider{Issuer: s.URL}, c.local); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
		s.Close()
	}
	if _, err := secureURL("http://id.invalid", true); err == nil {
		t.Error("plain HTTP passes beyond loopback")
	}
}

// screen hands on the query of each URL that is shown.
type screen chan url.Values

func (s screen) Write(text []byte) (int, error) {
	_, query, _ := strings.Cut(strings.TrimSpace(string(text)), "?")
	values, err := url.ParseQuery(query)
	s <- values
	return len(text), err
}

func TestTheBrowserFlowTakesOnlyItsOwnAnswer(t *testing.T) {
	newDesk(t, nil)
	// The code is CHALLENGE.NONCE, so that the issuer need not remember them.
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if challenge, nonce, _ := strings.Cut(r.FormValue("code"), "."); challenge == oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) {
			io.WriteString(w, "access_token=a&id_token="+tokenWith(nonce))
		}
	}))
	defer s.Close()
	for answer, want := range map[string]string{"code=CODE": "<nil>", "code=CODEx": "nonce differs", "error=access_denied": "denied the login: access_denied"} {
		shown, done := make(screen), make(chan error)
		go func() {
			_, err := byBrowser(t.Context(), &oauth2.Config{Endpoint: oauth2.Endpoint{AuthURL: s.URL, TokenURL: s.URL}}, 0, shown)
			done <- err
		}()
		q := <-shown
		answer = strings.Replace(answer, "CODE", q.Get("code_challenge")+"."+q.Get("nonce"), 1)
		for _, query := range []string{"code=foreign", "code=foreign&state=guess", answer + "&state=" + q.Get("state")} {
			res, err := http.Get(q.Get("redirect_uri") + "?" + query)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
		}
		if err := <-done; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", answer, err, want)
		}
	}
}

func TestTheDeviceFlowProvesThatItAskedForTheCode(t *testing.T) {
	// The device's code is the challenge, so that the issuer need not remember it. The interval cannot be less than a second.
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("code_challenge_method") == "S256" {
			fmt.Fprintf(w, `{"device_code": %q, "interval": 1}`, r.FormValue("code_challenge"))
		} else if r.FormValue("device_code") == oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) {
			io.WriteString(w, "access_token=a&id_token="+tokenWith(""))
		}
	}))
	defer s.Close()
	if _, err := byDevice(t.Context(), &oauth2.Config{Endpoint: oauth2.Endpoint{DeviceAuthURL: s.URL, TokenURL: s.URL}}, io.Discard); err != nil {
		t.Error(err)
	}
}

func TestAPodsTokenIsForOneRegistry(t *testing.T) {
	const request = `{"apiVersion": "` + kubeletAPI + `", "kind": "CredentialProviderRequest", "image": %q, "serviceAccountToken": %q}`
	d := newDesk(t, nil)
	d.says("credential-provider r.test", fmt.Sprintf(request, "r.test/a", "t"), `"auth":{"r.test":{"username":"_kubelet","password":"t"}}`)
	for image, token := range map[string]string{"r.test/a": "", "r.test:5000/a": "t", "r.test.other/a": "t", "other/r.test/a": "t"} {
		d.says("credential-provider r.test", fmt.Sprintf(request, image, token), `"cacheDuration":"0s"}`)
	}
	d.says("credential-provider *.test", "", "wildcard")
	d.says("credential-provider r.test", "{}", "expected a CredentialProviderRequest")
}
