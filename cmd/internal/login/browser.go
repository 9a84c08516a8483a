package login

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/oauth2"

	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// CallbackPath is the path on loopback that the browser is redirected to after a login.
const CallbackPath = "/callback"

// browserCommand returns the command that opens a URL, or nil if there is none.
func browserCommand() []string {
	command := strings.Fields(os.Getenv("BROWSER"))
	switch {
	case len(command) > 0:
	case runtime.GOOS == "darwin" && os.Getenv("SSH_CONNECTION") == "":
		command = []string{"open"}
	case os.Getenv("DISPLAY") != "" || os.Getenv("WAYLAND_DISPLAY") != "":
		command = []string{"xdg-open"}
	default:
		return nil
	}
	if _, err := exec.LookPath(command[0]); err != nil {
		return nil
	}
	return command
}

// openBrowser prints a URL and, if possible, opens it in a browser that keeps running after this program exits.
func openBrowser(ctx context.Context, address string, prompts io.Writer) {
	verb.Say(prompts, "Log in with a browser at\n  %s", Printable(address))
	if command := browserCommand(); command != nil {
		if err := exec.CommandContext(context.WithoutCancel(ctx), command[0], append(command[1:], address)...).Start(); err != nil {
			verb.Say(prompts, "Open the URL manually: %v", err)
		}
	}
}

// browserFlow returns an ID token from the authorization code flow of RFC 8252, with PKCE, state and nonce.
func browserFlow(ctx context.Context, c *oauth2.Config, port uint16, prompts io.Writer) (tokens, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return tokens{}, fmt.Errorf("%w: choose another --port, or use --device", err)
	}
	c.RedirectURL = "http://" + l.Addr().String() + CallbackPath
	state, nonce, verifier := rand.Text(), rand.Text(), oauth2.GenerateVerifier()
	openBrowser(ctx, c.AuthCodeURL(state, oauth2.S256ChallengeOption(verifier), oauth2.SetAuthURLParam("nonce", nonce)), prompts)
	response, err := awaitCallback(ctx, l, state)
	if err != nil {
		return tokens{}, err
	}
	if response.Get("code") == "" {
		return tokens{}, fmt.Errorf("the identity provider denied the login: %s %s",
			response.Get("error"), response.Get("error_description"))
	}
	granted, err := c.Exchange(ctx, response.Get("code"), oauth2.VerifierOption(verifier))
	if err != nil {
		return tokens{}, err
	}
	token, err := extractTokens(granted)
	if err == nil && tokenNonce(token.id) != nonce {
		return tokens{}, errors.New("the ID token belongs to another login: the nonce differs")
	}
	return token, err
}

// awaitCallback returns the query of the first request that has the expected state, and closes the listener. Other
// requests are rejected and do not end the wait.
func awaitCallback(ctx context.Context, l net.Listener, state string) (url.Values, error) {
	const page = "You can close this page. The result of the login is shown in the terminal.\n"
	responses := make(chan url.Values, 1)
	server := &http.Server{ReadTimeout: requestTimeout, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != CallbackPath || subtle.ConstantTimeCompare([]byte(r.URL.Query().Get("state")), []byte(state)) != 1 {
			http.Error(w, "This request does not belong to the current pontoon login.", http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(page)))
		fmt.Fprint(w, page)
		_ = http.NewResponseController(w).Flush() // the login succeeds even if the page is not delivered
		select {
		case responses <- r.URL.Query():
		default:
		}
	})}
	ctx, fail := context.WithCancelCause(ctx)
	var serving sync.WaitGroup
	serving.Go(func() { fail(server.Serve(l)) })
	defer serving.Wait()
	defer io.Closer(server).Close()
	select {
	case response := <-responses:
		return response, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the browser: %w", context.Cause(ctx))
	}
}

// tokenNonce returns the nonce of a token that matches compactJWT, or "" if it has none. It does not verify the
// signature: the token came directly from the issuer.
func tokenNonce(token string) string {
	var claims struct{ Nonce string }
	if json.Unmarshal(tokenPayload(token), &claims) != nil {
		return ""
	}
	return claims.Nonce
}

// tokenPayload returns the payload of a token that matches compactJWT, or nil if it is malformed.
func tokenPayload(token string) []byte {
	payload, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(strings.Split(token, ".")[1], "="))
	if err != nil {
		return nil
	}
	return payload
}
