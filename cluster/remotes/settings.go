package remotes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
)

const (
	// commandTimeout limits a run of the credential helper, and maxOutput its output in bytes. A failure is cached for
	// failureTTL.
	commandTimeout, maxOutput, failureTTL = 20 * time.Second, 64 << 10, 5 * time.Second
)

// Settings describes a remote in the configuration file. It corresponds to distribution's proxy section.
type Settings struct {
	URL, User, Password string
	// Command is a Docker credential helper that replaces User and Password. Its result is cached for Lifetime. If
	// Lifetime is zero, the helper runs for every login; if it is negative, the helper runs once.
	Command  string
	Lifetime time.Duration
}

// FromSettings returns a client that bypasses the egress filter. Nodes with equal settings share a login and a rate limit
// budget. Call it only once for each remote.
func (r *Remotes) FromSettings(s Settings) (*remote.Client, error) {
	u, err := remote.ParseURL(s.URL)
	if err != nil {
		return nil, err
	}
	login := remote.Password(s.User, s.Password)
	if s.Command != "" {
		login = (&credentialHelper{Settings: s, host: u.Host, lock: make(chan struct{}, 1)}).login
	}
	t := r.cfg.Dialer.Transport()
	t.DialContext, t.Proxy, t.MaxIdleConnsPerHost = r.cfg.Direct, r.cfg.Proxy, idlePerHost
	r.mu.Lock()
	defer r.mu.Unlock()
	r.direct = append(r.direct, t)
	// The account name depends on the password, so that a node with an outdated password cannot break the logins of other
	// nodes.
	name := accountName(fmt.Sprintf("%q %q %q %q", u, s.User, s.Password, s.Command))
	return remote.New(remote.Config{
		URL: s.URL, Transport: t, Login: login, Shared: sharedAccount{r.accounts, name, name}, UserAgent: r.cfg.UserAgent,
	})
}

// credentialHelper runs a command that implements the protocol of github.com/docker/docker-credential-helpers. That
// project's client is not used because it cannot be canceled and includes the command's output in errors.
type credentialHelper struct {
	Settings
	host string

	lock    chan struct{} // guards the fields below
	lastRun time.Time
	last    remote.Login
	err     error
}

func (h *credentialHelper) login(ctx context.Context) (remote.Login, error) {
	requested := time.Now()
	select {
	case h.lock <- struct{}{}:
		defer func() { <-h.lock }()
	case <-ctx.Done():
		return remote.Login{}, ctx.Err()
	}
	life := h.Lifetime
	if h.err != nil {
		life = failureTTL
	}
	if h.lastRun.IsZero() || (life >= 0 && requested.Sub(h.lastRun) >= life) { // callers that waited for a run share its result
		l, err := h.run(ctx)
		if ctx.Err() != nil {
			return remote.Login{}, ctx.Err()
		}
		h.lastRun, h.last, h.err = time.Now(), l, err
	}
	return h.last, h.err
}

func (h *credentialHelper) run(ctx context.Context) (remote.Login, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var out limitedBuffer
	cmd := exec.CommandContext(ctx, h.Command, "get")
	cmd.Stdin, cmd.Stdout, cmd.WaitDelay = strings.NewReader(h.host), &out, time.Second
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		if ctx.Err() != nil {
			err = fmt.Errorf("no response within %v", commandTimeout)
		}
		return remote.Login{}, fmt.Errorf("echo %s | %s get: %w", h.host, h.Command, err)
	}
	var creds struct{ Username, Secret string }
	if json.Unmarshal(out, &creds) != nil || creds.Secret == "" {
		return remote.Login{}, fmt.Errorf("echo %s | %s get: expected JSON with Username and Secret", h.host, h.Command)
	}
	if creds.Username == "<token>" {
		return remote.Login{IdentityToken: creds.Secret}, nil
	}
	return remote.Login{User: creds.Username, Password: creds.Secret}, nil
}

// limitedBuffer is a writer that accepts up to maxOutput bytes.
type limitedBuffer []byte

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if len(*b)+len(p) > maxOutput {
		return 0, io.ErrShortWrite
	}
	*b = append(*b, p...)
	return len(p), nil
}
