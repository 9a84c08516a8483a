package login

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
	"unicode"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	// requestTimeout limits each HTTP request. maxInput is the maximum size of a response or a file, in bytes.
	requestTimeout = 30 * time.Second
	maxInput       = 1 << 20
)

// Registry is a client of a registry's endpoints for logins, passwords and second factors.
type Registry struct{ *remote.Client }

type credential struct {
	Username string `json:"username"`
	Password string `json:"password"`
}

// Connect returns a client of the registry at host. If caFile is empty, the system's and docker's CA certificates are trusted.
func Connect(ctx context.Context, host, caFile string) (Registry, error) {
	c, err := remote.Reach(ctx, remote.Config{Registry: host, CA: caFile, CertDirs: remote.CertDirs(os.Getenv("HOME"))})
	return Registry{c}, err
}

// statusError is a response with a status other than 200.
type statusError struct {
	status int
	reason string
	// needsCode is true if the request must be repeated with the code of a second factor.
	needsCode bool
}

func (e *statusError) Error() string {
	return fmt.Sprintf("the registry responded with %d: %.500s", e.status, Printable(cmp.Or(e.reason, http.StatusText(e.status))))
}

func (r Registry) call(ctx context.Context, method string, form url.Values, as *credential, response any) error {
	return r.callPath(ctx, method, auth.LoginPath, form, as, response)
}

func (r Registry) callPath(ctx context.Context, method, path string, form url.Values, as *credential, response any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, r.URL()+path, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if as != nil {
		req.SetBasicAuth(as.Username, as.Password)
	}
	res, err := r.Send(req)
	if err != nil {
		return connect.NewError(connect.CodeUnavailable, err)
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		return decode(res.Body, "the response from "+r.Host(), response)
	}
	var body struct{ Details string }
	_ = decode(res.Body, "", &body) // an error from a proxy has no details
	switch {
	case res.StatusCode == http.StatusNotFound:
		body.Details = "auth.local or auth.oidc is not configured, or a proxy does not forward " + path
	case res.StatusCode > http.StatusInternalServerError:
		return connect.NewError(connect.CodeUnavailable, &statusError{status: res.StatusCode, reason: body.Details})
	}
	return &statusError{res.StatusCode, body.Details, res.Header.Get(auth.CodeHeader) != ""}
}

// revoke revokes a secret and reports whether it did. A secret that is no longer valid, or was not issued by
// Login, is not an error. An ordinary password is never sent.
func (r Registry) revoke(ctx context.Context, c credential) (bool, error) {
	if _, _, isSecret := policy.ParseSecret(c.Password); !isSecret {
		return false, nil
	}
	err := r.call(ctx, http.MethodDelete, nil, &c, &struct{}{})
	rejected, ok := errors.AsType[*statusError](err)
	if ok && (rejected.status == http.StatusBadRequest || rejected.status == http.StatusUnauthorized) {
		return false, nil
	}
	return err == nil, err
}

func decode(from io.Reader, description string, into any) error {
	if err := json.NewDecoder(io.LimitReader(from, maxInput)).Decode(into); err != nil {
		return fmt.Errorf("read %s as JSON: %w", description, err)
	}
	return nil
}

// Printable replaces unprintable characters with spaces, so that text from a server cannot control the terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, s)
}
