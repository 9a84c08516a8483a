package remotes

import (
	"context"
	"crypto/sha256"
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
	// commandTime bounds a run of the command for passwords, and maxOutput what it prints. After a failure it rests for failedRest.
	commandTime, maxOutput, failedRest = 20 * time.Second, 64 << 10, 5 * time.Second
)

// Settings describe the operator's remote, as distribution's setting proxy does.
type Settings struct {
	URL, User, Password string
	// Command is one of Docker's credential helpers, and takes the place of User and Password. What it answers is used for
	// Lifetime: with 0 it runs for each login, and with a negative one once.
	Command  string
	Lifetime time.Duration
}

// FromSettings makes a client that egress does not guard. Nodes with equal settings share its login and its budget. Call it once.
func (r *Remotes) FromSettings(s Settings) (*remote.Client, error) {
	u, err := remote.ParseURL(s.URL)
	if err != nil {
		return nil, err
	}
	login := remote.Password(s.User, s.Password)
	if s.Command != "" {
		login = (&helper{Settings: s, host: u.Host, turn: make(chan struct{}, 1)}).login
	}
	t := r.cfg.Dialer.Transport()
	t.DialContext, t.Proxy, t.MaxIdleConnsPerHost = r.cfg.Direct, r.cfg.Proxy, idlePerHost
	r.mu.Lock()
	defer r.mu.Unlock()
	r.direct = append(r.direct, t)
	// With the password in the name, a node that still has the old one does not make the logins of the others fail.
	name := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", u, s.User, s.Password, s.Command))
	return remote.New(remote.Config{
		URL: s.URL, Transport: t, Login: login, Shared: shared{r.accounts, fmt.Sprintf("%x", name)}, UserAgent: r.cfg.UserAgent,
	})
}

// helper runs a command by the protocol of github.com/docker/docker-credential-helpers, whose own client cannot be ended, and
// repeats in its errors what the command has printed.
type helper struct {
	Settings
	host string

	turn chan struct{} // held while all below is used
	ran  time.Time
	last remote.Login
	err  error
}

func (h *helper) login(ctx context.Context) (remote.Login, error) {
	asked := time.Now()
	select {
	case h.turn <- struct{}{}:
		defer func() { <-h.turn }()
	case <-ctx.Done():
		return remote.Login{}, ctx.Err()
	}
	life := h.Lifetime
	if h.err != nil {
		life = failedRest
	}
	if h.ran.IsZero() || life >= 0 && asked.Sub(h.ran) >= life { // who has waited for a run takes what came of it
		l, err := h.run(ctx)
		if ctx.Err() != nil {
			return remote.Login{}, ctx.Err()
		}
		h.ran, h.last, h.err = time.Now(), l, err
	}
	return h.last, h.err
}

func (h *helper) run(ctx context.Context) (remote.Login, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()
	var out bounded
	cmd := exec.CommandContext(ctx, h.Command, "get")
	cmd.Stdin, cmd.Stdout, cmd.WaitDelay = strings.NewReader(h.host), &out, time.Second
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		if ctx.Err() != nil {
			err = fmt.Errorf("no response within %v", commandTime)
		}
		return remote.Login{}, fmt.Errorf("echo %s | %s get: %w", h.host, h.Command, err)
	}
	var said struct{ Username, Secret string }
	if json.Unmarshal(out, &said) != nil || said.Secret == "" {
		return remote.Login{}, fmt.Errorf("echo %s | %s get: expected JSON with Username and Secret", h.host, h.Command)
	}
	if said.Username == "<token>" {
		return remote.Login{IdentityToken: said.Secret}, nil
	}
	return remote.Login{User: said.Username, Password: said.Secret}, nil
}

// bounded takes up to maxOutput bytes.
type bounded []byte

func (b *bounded) Write(p []byte) (int, error) {
	if len(*b)+len(p) > maxOutput {
		return 0, io.ErrShortWrite
	}
	*b = append(*b, p...)
	return len(p), nil
}
