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
	// callTime bounds one request to anybody, maxInput the bytes of an answer or a file.
	callTime = 30 * time.Second
	maxInput = 1 << 20
)

// Registry is the client of auth.LoginPath.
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

// refusedError is an answer other than 200.
type refusedError struct {
	status int
	reason string
}

func (e *refusedError) Error() string {
	return fmt.Sprintf("the registry responded with %d: %.500s", e.status, Printable(cmp.Or(e.reason, http.StatusText(e.status))))
}

func (r Registry) call(ctx context.Context, method string, form url.Values, as *credential, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, r.URL()+auth.LoginPath, strings.NewReader(form.Encode()))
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
		return decode(res.Body, "the response from "+r.Host(), answer)
	}
	var said struct{ Details string }
	_ = decode(res.Body, "", &said) // a proxy's refusal has none
	switch {
	case res.StatusCode == http.StatusNotFound:
		said.Details = "auth.oidc is not configured, or a proxy does not forward " + auth.LoginPath
	case res.StatusCode > http.StatusInternalServerError:
		return connect.NewError(connect.CodeUnavailable, &refusedError{res.StatusCode, said.Details})
	}
	return &refusedError{res.StatusCode, said.Details}
}

// revoke says whether it ended a secret. One that has ended, or that no trade gave, is no error. A password is not sent.
func (r Registry) revoke(ctx context.Context, c credential) (bool, error) {
	if _, _, ours := policy.ParseSecret(c.Password); !ours {
		return false, nil
	}
	err := r.call(ctx, http.MethodDelete, nil, &c, &struct{}{})
	if no, ok := errors.AsType[*refusedError](err); ok && (no.status == http.StatusBadRequest || no.status == http.StatusUnauthorized) {
		return false, nil
	}
	return err == nil, err
}

func decode(from io.Reader, what string, into any) error {
	if err := json.NewDecoder(io.LimitReader(from, maxInput)).Decode(into); err != nil {
		return fmt.Errorf("read %s as JSON: %w", what, err)
	}
	return nil
}

// Printable keeps the words of a server from steering the terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, s)
}
