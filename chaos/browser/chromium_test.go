package browser

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// chromium is a headless Chromium with its own profile, driven through chromedriver with https://www.w3.org/TR/webdriver2/.
// That takes only a dozen JSON requests, whereas a DevTools library would have to be compiled in every CI run.
type chromium struct {
	driver *harness.Client // its base URL is the WebDriver session
}

// namedLoopback is a host name for 127.0.0.1, which browsers do not treat as a secure context.
const namedLoopback = "registry.test"

// newChromium starts a browser that can reach only 127.0.0.1. It accepts the key of trusted for any host.
func newChromium(t *testing.T, trusted *x509.Certificate) chromium {
	t.Helper()
	addr, home := harness.FreeAddr(t), clienttools.NewProgram(t, "chromium")
	_, port, _ := strings.Cut(addr, ":")
	harness.StartProcess(t, harness.LogDir(t), "chromedriver", home.Env, harness.RequireProgram(t, "chromedriver"), "--port="+port)
	harness.Eventually(t, time.Minute, "chromedriver to listen", func() error {
		_, err := harness.HTTPGet("http://"+addr+"/status", 5*time.Second)
		return err
	})
	key := sha256.Sum256(trusted.RawSubjectPublicKeyInfo)
	args := []string{
		"--headless", "--disable-gpu", "--hide-scrollbars", "--user-data-dir=" + home.Home + "/profile",
		"--remote-debugging-pipe", // the browser exits when the pipe closes, however chromedriver exits
		"--host-resolver-rules=MAP " + namedLoopback + " 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server", "--disable-quic",
		"--in-process-gpu", "--disable-software-rasterizer", "--disable-features=SpareRendererForSitePerProcess", // fewer processes
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-extensions",
		"--ignore-certificate-errors-spki-list=" + base64.StdEncoding.EncodeToString(key[:]),
	}
	if os.Geteuid() == 0 { // the sandbox does not work as root
		args = append(args, "--no-sandbox")
	}
	c := chromium{harness.NewClient("http://" + addr + "/session")}
	c.driver.HTTP.Timeout = 3 * time.Minute
	var session struct{ SessionID string }
	harness.Must(t, c.command(http.MethodPost, "", fields{"capabilities": fields{"alwaysMatch": fields{
		"unhandledPromptBehavior": "dismiss and notify", // an alert fails the next request
		"timeouts":                fields{"script": 120_000, "pageLoad": 120_000},
		"goog:loggingPrefs":       fields{"browser": "WARNING"},
		"goog:chromeOptions": fields{"binary": home.Path, "args": args, "prefs": fields{
			"credentials_enable_service": false, "profile.password_manager_leak_detection": false,
		}},
	}}}, &session))
	c.driver.BaseURL += "/" + session.SessionID
	t.Cleanup(func() { harness.Must(t, c.command(http.MethodDelete, "", nil, nil)) })
	return c
}

// fields is a JSON object.
type fields = map[string]any

// element is a reference to an element of the current page. The zero value means none.
type element struct {
	ID string `json:"element-6066-11e4-a52e-4f735466cecf"`
}

// command sends a WebDriver command and decodes its value into result, unless that is nil.
func (c chromium) command(method, path string, command, result any) error {
	var body []byte
	if command != nil {
		body = []byte(harness.AsJSON(command))
	}
	a, err := c.driver.Do(context.Background(), method, path, nil, bytes.NewReader(body)) // must also work during cleanup
	if err != nil {
		return err
	}
	if a.Status != http.StatusOK {
		var failure struct{ Value struct{ Message string } }
		return errors.Join(json.Unmarshal(a.Body, &failure), fmt.Errorf("chromedriver %s: %s", path, failure.Value.Message))
	}
	if result == nil {
		return nil
	}
	return json.Unmarshal(a.Body, &struct{ Value any }{result})
}

// devtools sends a command of https://chromedevtools.github.io/devtools-protocol/, for features that WebDriver lacks.
func (c chromium) devtools(command string, params fields, result any) error {
	return c.command(http.MethodPost, "/goog/cdp/execute", fields{"cmd": command, "params": params}, result)
}

// evaluate runs a function body in the page, bypassing its Content-Security-Policy. It waits for a returned promise.
func (c chromium) evaluate(result any, body string, arguments ...any) error {
	return c.command(http.MethodPost, "/execute/sync", fields{"script": body, "args": append([]any{}, arguments...)}, result)
}

// WebDriver key codes.
const (
	keyTab   = "\ue004"
	keyEnter = "\ue007"
)

// sendKeys sends key presses to the focused element.
func (c chromium) sendKeys(keys string) error {
	var actions []fields
	for _, key := range keys {
		actions = append(actions, fields{"type": "keyDown", "value": string(key)}, fields{"type": "keyUp", "value": string(key)})
	}
	return c.command(http.MethodPost, "/actions", fields{"actions": []fields{{"type": "key", "id": "keyboard", "actions": actions}}}, nil)
}

// clipboard returns the text in the clipboard.
func (c chromium) clipboard() (text string, err error) {
	if err := c.command(http.MethodPost, "/permissions", fields{"descriptor": fields{"name": "clipboard-read"}, "state": "granted"}, nil); err != nil {
		return "", err
	}
	err = c.evaluate(&text, "return navigator.clipboard.readText()")
	return text, err
}

// complaint is a warning or error in the developer console, from a script, a policy or a request.
type complaint struct{ Source, Message string }

// complaints returns the complaints since the previous call.
func (c chromium) complaints() (all []complaint, err error) {
	err = c.command(http.MethodPost, "/se/log", fields{"type": "browser"}, &all)
	return all, err
}

// screenshot returns a PNG screenshot of the whole page.
func (c chromium) screenshot() ([]byte, error) {
	var clip fields
	err := c.evaluate(&clip, "const e = document.documentElement; return {x: 0, y: 0, width: e.scrollWidth, height: e.scrollHeight, scale: 1}")
	if err != nil {
		return nil, err
	}
	var shot struct{ Data []byte }
	err = c.devtools("Page.captureScreenshot", fields{"clip": clip, "captureBeyondViewport": true, "optimizeForSpeed": true}, &shot)
	return shot.Data, err
}
