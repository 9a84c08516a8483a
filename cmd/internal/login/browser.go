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

const CallbackPath = "/callback"

// browser is the command that opens a URL; nil if there is none.
func browser() []string {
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

// visit shows an address, and starts a browser that outlives this program.
func visit(ctx context.Context, address string, say io.Writer) {
	verb.Say(say, "Log in with a browser at\n  %s", Printable(address))
	if command := browser(); command != nil {
		if err := exec.CommandContext(context.WithoutCancel(ctx), command[0], append(command[1:], address)...).Start(); err != nil {
			verb.Say(say, "Open the URL manually: %v", err)
		}
	}
}

// byBrowser is the code flow of RFC 8252, with PKCE, state and nonce.
func byBrowser(ctx context.Context, c *oauth2.Config, port uint16, say io.Writer) (string, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return "", fmt.Errorf("%w: choose another --port, or use --device", err)
	}
	c.RedirectURL = "http://" + l.Addr().String() + CallbackPath
	state, nonce, verifier := rand.Text(), rand.Text(), oauth2.GenerateVerifier()
	visit(ctx, c.AuthCodeURL(state, oauth2.S256ChallengeOption(verifier), oauth2.SetAuthURLParam("nonce", nonce)), say)
	answer, err := awaitBrowser(ctx, l, state)
	if err != nil {
		return "", err
	}
	if answer.Get("code") == "" {
		return "", fmt.Errorf("the identity provider denied the login: %s %s", answer.Get("error"), answer.Get("error_description"))
	}
	granted, err := c.Exchange(ctx, answer.Get("code"), oauth2.VerifierOption(verifier))
	if err != nil {
		return "", err
	}
	token, err := idTokenOf(granted)
	if err == nil && nonceOf(token) != nonce {
		return "", errors.New("the ID token belongs to another login: the nonce differs")
	}
	return token, err
}

// awaitBrowser answers the query of the first request with this state, and closes the listener. Others do not end the wait.
func awaitBrowser(ctx context.Context, l net.Listener, state string) (url.Values, error) {
	const page = "You can close this page. The result of the login is shown in the terminal.\n"
	answers := make(chan url.Values, 1)
	server := &http.Server{ReadTimeout: callTime, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != CallbackPath || subtle.ConstantTimeCompare([]byte(r.URL.Query().Get("state")), []byte(state)) != 1 {
			http.Error(w, "This request does not belong to the current pontoon login.", http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(page)))
		fmt.Fprint(w, page)
		_ = http.NewResponseController(w).Flush() // the login does not need the page
		select {
		case answers <- r.URL.Query():
		default:
		}
	})}
	ctx, fail := context.WithCancelCause(ctx)
	var serving sync.WaitGroup
	serving.Go(func() { fail(server.Serve(l)) })
	defer serving.Wait()
	defer io.Closer(server).Close()
	select {
	case answer := <-answers:
		return answer, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the browser: %w", context.Cause(ctx))
	}
}

// nonceOf reads a compactJWT that came straight from its issuer. It is empty if there is none.
func nonceOf(token string) string {
	var claims struct{ Nonce string }
	payload, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(strings.Split(token, ".")[1], "="))
	if err != nil || json.Unmarshal(payload, &claims) != nil {
		return ""
	}
	return claims.Nonce
}
