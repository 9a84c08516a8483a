package agent

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1/agentv1connect"
)

const (
	enrollTimeout = 15 * time.Second
	// The delay after a failed login doubles from minEnrollDelay to maxEnrollDelay. The maximum is also the least time between
	// successful logins.
	minEnrollDelay, maxEnrollDelay = 500 * time.Millisecond, 30 * time.Second
)

var errNotEnrolled = errors.New("the agent is not enrolled")

// enrollment is the result of a login.
type enrollment struct {
	credential string
	keys       grant.Keys
	// issued is the registry's time at the local time received.
	issued, received time.Time
}

// now returns the registry's time, so that a wrong clock on the host does not matter.
func (e *enrollment) now() time.Time { return e.issued.Add(time.Since(e.received)) }

// enrolled returns the current enrollment, or nil if there is none or it has expired.
func (a *Agent) enrolled() *enrollment {
	if e := a.enrollment.Load(); e != nil && time.Since(e.received) < grant.CredentialLifetime {
		return e
	}
	return nil
}

// stayEnrolled logs in, and does so again before half of the credential's lifetime has passed or when it is rejected.
func (a *Agent) stayEnrolled(ctx context.Context) {
	for delay := minEnrollDelay; ctx.Err() == nil; {
		err := a.enroll(ctx)
		if err != nil && ctx.Err() == nil {
			if last := a.enrollError.Swap(&err); last == nil || (*last).Error() != err.Error() {
				a.cfg.Log.WarnContext(ctx, "cannot enroll at the registry; retrying", "error", err)
			}
			Sleep(ctx, delay/2+rand.N(delay/2), nil)
			delay = min(2*delay, maxEnrollDelay)
			continue
		}
		delay = minEnrollDelay
		a.enrollError.Store(nil)
		Sleep(ctx, maxEnrollDelay, nil)
		Sleep(ctx, grant.CredentialLifetime/3+rand.N(grant.CredentialLifetime/6), a.reenroll)
	}
}

func (a *Agent) enroll(ctx context.Context) error {
	secret, err := a.cfg.Login()
	if err != nil {
		return err
	}
	client := agentv1connect.NewSwarmServiceClient(clientFunc(func(r *http.Request) (*http.Response, error) {
		if secret != "" {
			r.SetBasicAuth(a.cfg.Robot, secret)
		}
		return a.roundTrip(r)
	}), a.cfg.Registry)
	ctx, cancel := context.WithTimeout(ctx, enrollTimeout)
	defer cancel()
	res, err := client.Enroll(ctx, &agentv1.EnrollRequest{Agent: &agentv1.Agent{
		Id:      a.id,
		Name:    a.cfg.Name,
		Address: a.cfg.Address,
		Zone:    a.cfg.Zone,
	}})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return fmt.Errorf("%s does not accept agents: set agents.enabled on all its nodes", a.cfg.Registry)
	}
	if err != nil {
		return err
	}
	if a.enrolled() == nil {
		a.cfg.Log.InfoContext(ctx, "enrolled", "registry", a.cfg.Registry, "id", a.id, "address", a.cfg.Address)
	}
	a.enrollment.Store(&enrollment{res.GetCredential(), res.GetPublicKeys(), time.Unix(res.GetNow(), 0), time.Now()})
	pace.Signal(a.renewNow)
	return nil
}

// requestEnrollment triggers a login, because the cluster secret may have changed.
func (a *Agent) requestEnrollment() { pace.Signal(a.reenroll) }

// verify returns the content of a ticket or a pass, if it is valid and is for the agent with the given ID.
func (a *Agent) verify(kind grant.Kind, token, id string) (grant.Layer, error) {
	e := a.enrolled()
	if e == nil {
		return grant.Layer{}, errNotEnrolled
	}
	g, err := e.keys.Verify(kind, token, e.now())
	if errors.Is(err, grant.ErrSignature) {
		a.requestEnrollment()
	}
	if err == nil && (id == "" || g.GetAgent().GetId() != id) {
		err = fmt.Errorf("the %s is for another agent", kind)
	}
	if err != nil {
		a.locked(func() { a.stats.Rejected++ })
		return grant.Layer{}, err
	}
	return grant.Layer{Digest: g.GetDigest(), Size: g.GetSize()}, nil
}

// Client returns a client for the registry that sends the agent's credential and follows no redirects.
func (a *Agent) Client() connect.HTTPClient {
	return clientFunc(func(r *http.Request) (*http.Response, error) {
		e := a.enrolled()
		if e == nil {
			return nil, errNotEnrolled
		}
		r.Header.Set("Authorization", "Bearer "+e.credential)
		res, err := a.roundTrip(r)
		if err == nil && res.StatusCode == http.StatusUnauthorized {
			a.requestEnrollment()
		}
		return res, err
	})
}

// roundTrip sends a request to the registry. After a timeout it closes the idle connections, which are probably dead too. Otherwise
// the next request would wait for another timeout.
func (a *Agent) roundTrip(r *http.Request) (*http.Response, error) {
	res, err := a.cfg.Transport.RoundTrip(r)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errSilent) {
		(&http.Client{Transport: a.cfg.Transport}).CloseIdleConnections()
	}
	return res, err
}

type clientFunc func(*http.Request) (*http.Response, error)

func (f clientFunc) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set("User-Agent", "pontoon-agent")
	return f(r)
}

// Sleep waits until d has passed, ctx is done, or wake has a value or is closed.
func Sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
}
