package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// failureTTL is how long an upstream's last failure is reported if no further request is made.
const failureTTL = 10 * time.Minute

// unavailable returns a KIND_UNAVAILABLE error. problem completes the sentence "the upstream of PATTERN ...".
func unavailable(from *meta.Proxied, problem string) *meta.Error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_PROXY, "the upstream of %s %s", from.Proxy.GetRepositories(), problem)
}

// rateLimitedError means that the upstream accepts no requests before until.
type rateLimitedError struct {
	err   *meta.Error
	until time.Time
}

func (e rateLimitedError) Error() string { return e.err.Error() }
func (e rateLimitedError) Unwrap() error { return e.err }

// RetryAfter returns the value of the Retry-After header.
func (e rateLimitedError) RetryAfter() string {
	return strconv.FormatInt(int64(max(time.Until(e.until)+time.Second-1, time.Second)/time.Second), 10)
}

// notFoundError means that the upstream did not provide the content. denied is true if it denied access, as many
// registries do for unknown names.
type notFoundError struct {
	err    *meta.Error
	denied bool
}

func (e notFoundError) Error() string { return e.err.Error() }
func (e notFoundError) Unwrap() error { return e.err }

// isAbsentUpstream reports whether the upstream explicitly responded that the content does not exist.
func isAbsentUpstream(err error) bool {
	var e notFoundError
	return errors.As(err, &e) && !e.denied
}

// deniedError means that a policy of the upstream denies an image.
type deniedError struct{ err *meta.Error }

func (e deniedError) Error() string { return e.err.Error() }
func (e deniedError) Unwrap() error { return e.err }

func isDeniedUpstream(err error) bool { return errors.As(err, new(deniedError)) }

// responseOf returns the upstream's response that caused err. Its Status is 0 if there was none.
func responseOf(err error) *remote.Error {
	if e, ok := errors.AsType[*remote.Error](err); ok {
		return e
	}
	return &remote.Error{}
}

// isPolicyDenial reports whether the upstream denies an image by policy. Harbor responds with 412. Pontoon responds with
// 403, as it does when it denies access, so only the message tells the two apart.
func (f *fetcher) isPolicyDenial(err error) bool {
	res := responseOf(err)
	return res.Status == http.StatusPreconditionFailed ||
		(res.Status == http.StatusForbidden && f.client.IsPontoon() &&
			(strings.HasPrefix(res.Quote(), meta.ViolationPrefix) || strings.HasPrefix(res.Quote(), "minimum age: ")))
}

// quoteResponse returns the status and text of the upstream's response, to append to an error.
func quoteResponse(err error) string {
	switch res := responseOf(err); {
	case res.Status == 0:
		return ""
	case res.Quote() == "":
		return fmt.Sprintf(" (status %d)", res.Status)
	default:
		return fmt.Sprintf(" (status %d: %s)", res.Status, res.Quote())
	}
}

// upstreamError records the outcome of an upstream request and converts its error to one for clients (PROXY-4).
func (f *fetcher) upstreamError(ctx context.Context, noun metav1.Noun, item string, err error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return err
	}
	if errors.Is(err, budget.ErrExhausted) { // not a failure of the upstream
		return budget.ErrExhausted
	}
	pattern := f.from.Proxy.GetRepositories()
	switch {
	case err == nil:
		f.recordHealth(ctx, f.from.Proxy, nil)
		return nil
	case errors.Is(err, remote.ErrNotFound):
		f.recordHealth(ctx, f.from.Proxy, nil)
		return notFoundError{meta.Refuse(metav1.Kind_KIND_UNKNOWN, noun, "%s: the upstream of %s does not have it", item, pattern), false}
	case f.isPolicyDenial(err):
		f.recordHealth(ctx, f.from.Proxy, nil)
		denial := meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY, // with the prefix, the next cache recognizes it too
			"%sthe upstream of %s denies it%s", meta.ViolationPrefix, pattern, quoteResponse(err))
		return deniedError{denial}
	case errors.Is(err, remote.ErrDenied) && !f.known && !f.client.RefusesLogin(ctx):
		// Not an upstream failure: a client's typo must not raise an alert.
		f.cfg.Log.InfoContext(ctx, "an upstream denies a request", "proxy", pattern, "repository", f.from.Upstream, "error", err)
		absent := meta.Refuse(metav1.Kind_KIND_UNKNOWN, noun, "%s: the upstream of %s does not have it, or does not show it to the cache%s",
			item, pattern, quoteResponse(err))
		return notFoundError{absent, true}
	}
	f.recordHealth(ctx, f.from.Proxy, err)
	switch {
	case errors.Is(err, remote.ErrLimited):
		return rateLimitedError{unavailable(f.from, "limits requests"+quoteResponse(err)), time.Now().Add(remote.RetryAfter(err))}
	case errors.Is(err, remote.ErrDenied):
		return unavailable(f.from, "rejects the cache's credentials, or none are available"+quoteResponse(err))
	case errors.Is(err, remote.ErrCorrupt), errors.Is(err, blobs.ErrCorrupt):
		return unavailable(f.from, "sends content that does not match "+item)
	case errors.Is(err, remote.ErrUnsupported), errors.Is(err, remote.ErrRejected):
		return unavailable(f.from, "has "+item+" in a form that is not supported, or rejects the request"+quoteResponse(err))
	case responseOf(err).Status != 0:
		return unavailable(f.from, "responds with an error"+quoteResponse(err))
	}
	return unavailable(f.from, "does not respond")
}

// clientError converts a fetch job's error to one for clients. The upstream's "not found", a full store, and denials by a
// quota, freeze or policy are returned unchanged. Any other failure becomes KIND_UNAVAILABLE, so that it cannot look like
// missing content or a bad request.
func (f *fetcher) clientError(ctx context.Context, err error) error {
	if err == nil || errors.As(err, new(notFoundError)) || errors.Is(err, blobs.ErrNoRoom) {
		return err
	}
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_UNAVAILABLE, metav1.Kind_KIND_QUOTA, metav1.Kind_KIND_FROZEN, metav1.Kind_KIND_IMMUTABLE, metav1.Kind_KIND_DENIED:
		return err
	}
	if ctx.Err() == nil {
		f.cfg.Log.InfoContext(ctx, "a pull-through cache could not fetch the requested content",
			"repository", f.from.Repository, "error", err)
	}
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_PROXY,
		"the cache %s could not fetch it now: try again", f.from.Proxy.GetRepositories())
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
	p.failing[pattern] = upstreamFailure{err, previous.since, now}
	if err == nil {
		delete(p.failing, pattern)
	}
	p.mu.Unlock()
	if err != nil {
		p.failures.Add(1)
	}
	switch {
	case err != nil && !failed:
		p.cfg.Log.WarnContext(ctx, "the upstream of a pull-through cache is failing: only cached content is served",
			"proxy", pattern, "error", err)
	case err == nil && failed:
		p.cfg.Log.InfoContext(ctx, "the upstream of a pull-through cache is responding again",
			"proxy", pattern, "after", now.Sub(previous.since).Round(time.Second))
	}
}

// Trouble describes why this node's last request to a proxy's upstream failed. It is empty if the request succeeded or is
// more than 10 minutes old. The text may contain the upstream's address.
func (p *Proxy) Trouble(pattern string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	failure, failed := p.failing[pattern]
	if !failed || time.Since(failure.last) > failureTTL {
		return ""
	}
	return fmt.Sprintf("its upstream has failed for %s: %v", time.Since(failure.since).Round(time.Second), failure.err)
}

// upstreamNotices returns a notice for each proxy that has Trouble.
func (p *Proxy) upstreamNotices(all []*metav1.Proxy) (out []*adminv1.Notice) {
	for _, proxy := range all {
		if text := p.Trouble(proxy.GetRepositories()); text != "" {
			origin := &adminv1.ProblemOrigin{Ids: []string{"proxy-fetch"}, Resource: "cache/" + proxy.GetRepositories()}
			out = append(out, &adminv1.Notice{Text: "cache " + proxy.GetRepositories() + ": " + text, Origin: origin})
		}
	}
	return out
}

// checkUpstreams returns the errors of the upstreams that are failing for this node.
func (p *Proxy) checkUpstreams(ctx context.Context) error {
	var all []*metav1.Proxy
	_ = p.viewLocal(ctx, func(v *meta.View) (err error) { // the node's health checks report an unreadable state
		all, err = v.Proxies().All()
		return err
	})
	var errs []error
	for _, n := range p.upstreamNotices(all) {
		errs = append(errs, health.Identify(errors.New(n.GetText()), "", n.GetOrigin().GetResource()))
	}
	return errors.Join(errs...)
}

// Advice returns a sentence about each proxy problem, for this node's status.
func (p *Proxy) Advice(v *meta.View) (out []string, err error) {
	notices, err := p.Notices(v)
	for _, n := range notices {
		out = append(out, n.GetText())
	}
	return out, err
}

// Notices returns the sentences of Advice with their origins.
func (p *Proxy) Notices(v *meta.View) ([]*adminv1.Notice, error) {
	all, err := v.Proxies().All()
	out := p.upstreamNotices(all)
	current := findConfigured(all)
	if change := reconcileCommand(p.cfg.Configured, current); p.cfg.Configured != nil && change != nil {
		_, cause := v.Try(change)
		if cause == nil {
			cause = errors.New("the leader's settings do not have it")
		}
		problem := "proxy.remoteurl is set, and nothing is fetched from there"
		if current != nil {
			problem = "this node's proxy section is not in effect, and the cache runs with other settings"
		}
		out = append(out, &adminv1.Notice{Text: fmt.Sprintf("%s: %v", problem, cause), Origin: &adminv1.ProblemOrigin{}})
	}
	return out, err
}

// isTransient reports whether a failed push may succeed if retried.
func isTransient(err error) bool {
	kind := meta.KindOf(err)
	return !errors.As(err, new(*push.ReadError)) && meta.NounOf(err) != metav1.Noun_NOUN_PROXY &&
		(kind == metav1.Kind_KIND_UNAVAILABLE || kind == metav1.Kind_KIND_OUTCOME_UNKNOWN || errors.Is(err, blobs.ErrUnavailable))
}
