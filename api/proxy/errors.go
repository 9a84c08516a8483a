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

// troubleTime is for how long after an upstream's last failure that is told, if nobody asks it again.
const troubleTime = 10 * time.Minute

func unavailable(from *meta.Proxied, what string) *meta.Error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_PROXY, "the upstream of %s %s", from.Proxy.GetRepositories(), what)
}

// limited is an upstream that takes no requests until then.
type limited struct {
	refusal *meta.Error
	until   time.Time
}

func (l limited) Error() string { return l.refusal.Error() }
func (l limited) Unwrap() error { return l.refusal }

// RetryAfter is the value of that header.
func (l limited) RetryAfter() string {
	return strconv.FormatInt(int64(max(time.Until(l.until)+time.Second-1, time.Second)/time.Second), 10)
}

// missing is what the upstream does not give. With denied it has refused to say: many do so for every name that they do not know.
type missing struct {
	refusal *meta.Error
	denied  bool
}

func (m missing) Error() string { return m.refusal.Error() }
func (m missing) Unwrap() error { return m.refusal }

// absent says whether the upstream has said that it has no such thing.
func absent(err error) bool {
	var m missing
	return errors.As(err, &m) && !m.denied
}

// asked makes of the upstream's answer about a noun what clients are told (PROXY-4).
func (e *errand) asked(ctx context.Context, noun metav1.Noun, what string, err error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return err
	}
	pattern := e.from.Proxy.GetRepositories()
	switch {
	case err == nil:
		e.heard(ctx, e.from.Proxy, nil)
		return nil
	case errors.Is(err, remote.ErrNotFound):
		e.heard(ctx, e.from.Proxy, nil)
		return missing{meta.Refuse(metav1.Kind_KIND_UNKNOWN, noun, "%s: the upstream of %s does not have it", what, pattern), false}
	case errors.Is(err, remote.ErrDenied) && !e.known && !e.client.RefusesLogin(ctx): // no trouble of the upstream: a client's typo must page nobody
		e.cfg.Log.InfoContext(ctx, "an upstream denies a request", "proxy", pattern, "repository", e.from.Upstream, "error", err)
		return missing{meta.Refuse(metav1.Kind_KIND_UNKNOWN, noun, "%s: the upstream of %s does not have it, or does not show it to the proxy", what, pattern), true}
	}
	e.heard(ctx, e.from.Proxy, err)
	switch {
	case errors.Is(err, remote.ErrLimited):
		return limited{unavailable(e.from, "limits requests"), time.Now().Add(remote.RetryAfter(err))}
	case errors.Is(err, remote.ErrDenied):
		return unavailable(e.from, "rejects the proxy's credentials, or none are available")
	case errors.Is(err, remote.ErrCorrupt), errors.Is(err, blobs.ErrCorrupt):
		return unavailable(e.from, "sends content that does not match "+what)
	case errors.Is(err, remote.ErrUnsupported), errors.Is(err, remote.ErrRejected):
		return unavailable(e.from, "has "+what+" in a form that is not supported, or rejects the request")
	}
	return unavailable(e.from, "does not respond")
}

// told is the end of a job as clients hear it. Nothing that went wrong in this cluster may read as "not there", or as their fault.
func (e *errand) told(ctx context.Context, err error) error {
	if err == nil || errors.As(err, new(missing)) || errors.Is(err, blobs.ErrNoRoom) {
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

// trouble is a failure of an upstream.
type trouble struct {
	err         error
	since, last time.Time
}

// heard notes how an upstream has answered, and logs what is news.
func (p *Proxy) heard(ctx context.Context, proxy *metav1.Proxy, err error) {
	pattern, now := proxy.GetRepositories(), time.Now()
	p.mu.Lock()
	was, failed := p.troubles[pattern]
	if !failed {
		was.since = now
	}
	if p.troubles[pattern] = (trouble{err, was.since, now}); err == nil {
		delete(p.troubles, pattern)
	}
	p.mu.Unlock()
	if err != nil {
		p.failures.Add(1)
	}
	switch {
	case err != nil && !failed:
		p.cfg.Log.WarnContext(ctx, "the upstream of a pull-through cache is failing: only cached content is served", "proxy", pattern, "error", err)
	case err == nil && failed:
		p.cfg.Log.InfoContext(ctx, "the upstream of a pull-through cache is responding again", "proxy", pattern, "after", now.Sub(was.since).Round(time.Second))
	}
}

// Trouble says why the upstream of a proxy has not served this node's last request; empty if it has. It may name the upstream.
func (p *Proxy) Trouble(pattern string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	t, failed := p.troubles[pattern]
	if !failed || time.Since(t.last) > troubleTime {
		return ""
	}
	return fmt.Sprintf("its upstream has failed for %s: %v", time.Since(t.since).Round(time.Second), t.err)
}

// Advice is what the status of this node says of proxies, a sentence each.
func (p *Proxy) Advice(v *meta.View) (out []string, err error) {
	all, err := v.Proxies().All()
	for _, proxy := range all {
		if text := p.Trouble(proxy.GetRepositories()); text != "" {
			out = append(out, "proxy "+proxy.GetRepositories()+": "+text)
		}
	}
	if p.cfg.Configured != nil && configured(all) == nil {
		_, why := v.Try(configure(p.cfg.Configured, nil))
		if why == nil {
			why = errors.New("the leader's settings do not have it")
		}
		out = append(out, fmt.Sprintf("proxy.remoteurl is set, and nothing is fetched from there: %v", why))
	}
	return out, err
}

// passing says whether a push may succeed if it is repeated.
func passing(err error) bool {
	kind := meta.KindOf(err)
	return !errors.As(err, new(*push.ReadError)) && meta.NounOf(err) != metav1.Noun_NOUN_PROXY &&
		(kind == metav1.Kind_KIND_UNAVAILABLE || kind == metav1.Kind_KIND_OUTCOME_UNKNOWN || errors.Is(err, blobs.ErrUnavailable))
}
