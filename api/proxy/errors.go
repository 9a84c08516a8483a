package proxy

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// failureTTL is how long an upstream's last failure is reported if no further request is made.
const failureTTL = 10 * time.Minute

func unavailable(from *meta.Proxied, item string) *meta.Error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_PROXY, "the upstream of %s %s", from.Proxy.GetRepositories(), item)
}

// rateLimitedError means that the upstream accepts no requests before until.
type rateLimitedError struct {
	err   *meta.Error
	until time.Time
}

func (l rateLimitedError) Error() string { return l.err.Error() }
func (l rateLimitedError) Unwrap() error { return l.err }

// RetryAfter returns the value of the Retry-After header.
func (l rateLimitedError) RetryAfter() string {
	return strconv.FormatInt(int64(max(time.Until(l.until)+time.Second-1, time.Second)/time.Second), 10)
}

// notFoundError means that the upstream did not provide the content. denied is true if it denied access, as many
// registries do for unknown names.
type notFoundError struct {
	err    *meta.Error
	denied bool
}

func (m notFoundError) Error() string { return m.err.Error() }
func (m notFoundError) Unwrap() error { return m.err }

// isAbsentUpstream reports whether the upstream explicitly responded that the content does not exist.
func isAbsentUpstream(err error) bool {
	var m notFoundError
	return errors.As(err, &m) && !m.denied
}

// upstreamError records the outcome of an upstream request and converts its error to one for clients (PROXY-4).
func (e *fetcher) upstreamError(ctx context.Context, noun metav1.Noun, item string, err error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return err
	}
	pattern := e.from.Proxy.GetRepositories()
	switch {
	case err == nil:
		e.recordHealth(ctx, e.from.Proxy, nil)
		return nil
	case errors.Is(err, remote.ErrNotFound):
		e.recordHealth(ctx, e.from.Proxy, nil)
		return notFoundError{meta.Refuse(metav1.Kind_KIND_UNKNOWN, noun, "%s: the upstream of %s does not have it", item, pattern), false}
	case errors.Is(err, remote.ErrDenied) && !e.known && !e.client.RefusesLogin(ctx): // not an upstream failure: a client's typo must not raise an alert
		e.cfg.Log.InfoContext(ctx, "an upstream denies a request", "proxy", pattern, "repository", e.from.Upstream, "error", err)
		return notFoundError{meta.Refuse(metav1.Kind_KIND_UNKNOWN, noun, "%s: the upstream of %s does not have it, or does not show it to the proxy", item, pattern), true}
	}
	e.recordHealth(ctx, e.from.Proxy, err)
	switch {
	case errors.Is(err, remote.ErrLimited):
		return rateLimitedError{unavailable(e.from, "limits requests"), time.Now().Add(remote.RetryAfter(err))}
	case errors.Is(err, remote.ErrDenied):
		return unavailable(e.from, "rejects the proxy's credentials, or none are available")
	case errors.Is(err, remote.ErrCorrupt), errors.Is(err, blobs.ErrCorrupt):
		return unavailable(e.from, "sends content that does not match "+item)
	case errors.Is(err, remote.ErrUnsupported), errors.Is(err, remote.ErrRejected):
		return unavailable(e.from, "has "+item+" in a form that is not supported, or rejects the request")
	}
	return unavailable(e.from, "does not respond")
}

// clientError converts a job's error to one for clients. A failure inside this cluster must not look like "not found" or
// a client error.
func (e *fetcher) clientError(ctx context.Context, err error) error {
	if err == nil || errors.As(err, new(notFoundError)) || errors.Is(err, blobs.ErrNoRoom) {
		return err
	}
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_UNAVAILABLE, metav1.Kind_KIND_QUOTA, metav1.Kind_KIND_FROZEN, metav1.Kind_KIND_IMMUTABLE, metav1.Kind_KIND_DENIED:
		return err
	}
	if ctx.Err() == nil {
		e.cfg.Log.InfoContext(ctx, "a pull-through cache could not fetch the requested content", "repository", e.from.Repository, "error", err)
	}
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_PROXY, "the proxy %s could not fetch it now: try again", e.from.Proxy.GetRepositories())
}

// upstreamFailure describes an ongoing failure of an upstream.
type upstreamFailure struct {
	err         error
	since, last time.Time
}

// recordHealth records the outcome of an upstream request, and logs when the upstream starts or stops failing.
func (p *Proxy) recordHealth(ctx context.Context, proxy *metav1.Proxy, err error) {
	pattern, now := proxy.GetRepositories(), time.Now()
	p.mu.Lock()
	previous, failed := p.failing[pattern]
	if !failed {
		previous.since = now
	}
	if p.failing[pattern] = (upstreamFailure{err, previous.since, now}); err == nil {
		delete(p.failing, pattern)
	}
	p.mu.Unlock()
	if err != nil {
		p.failures.Add(1)
	}
	switch {
	case err != nil && !failed:
		p.cfg.Log.WarnContext(ctx, "the upstream of a pull-through cache is failing: only cached content is served", "proxy", pattern, "error", err)
	case err == nil && failed:
		p.cfg.Log.InfoContext(ctx, "the upstream of a pull-through cache is responding again", "proxy", pattern, "after", now.Sub(previous.since).Round(time.Second))
	}
}

// Trouble describes why this node's last request to a proxy's upstream failed. It is empty if the request succeeded or is
// more than 10 minutes old. The text may contain the upstream's address.
func (p *Proxy) Trouble(pattern string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	t, failed := p.failing[pattern]
	if !failed || time.Since(t.last) > failureTTL {
		return ""
	}
	return fmt.Sprintf("its upstream has failed for %s: %v", time.Since(t.since).Round(time.Second), t.err)
}

// Advice returns a sentence about each proxy problem, for this node's status.
func (p *Proxy) Advice(v *meta.View) (out []string, err error) {
	all, err := v.Proxies().All()
	for _, proxy := range all {
		if text := p.Trouble(proxy.GetRepositories()); text != "" {
			out = append(out, "proxy "+proxy.GetRepositories()+": "+text)
		}
	}
	if p.cfg.Configured != nil && findConfigured(all) == nil {
		_, cause := v.Try(reconcileCommand(p.cfg.Configured, nil))
		if cause == nil {
			cause = errors.New("the leader's settings do not have it")
		}
		out = append(out, fmt.Sprintf("proxy.remoteurl is set, and nothing is fetched from there: %v", cause))
	}
	return out, err
}

// isTransient reports whether a failed push may succeed if retried.
func isTransient(err error) bool {
	kind := meta.KindOf(err)
	return !errors.As(err, new(*push.ReadError)) && meta.NounOf(err) != metav1.Noun_NOUN_PROXY &&
		(kind == metav1.Kind_KIND_UNAVAILABLE || kind == metav1.Kind_KIND_OUTCOME_UNKNOWN || errors.Is(err, blobs.ErrUnavailable))
}
