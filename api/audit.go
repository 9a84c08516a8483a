package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// caller is who sends a request, or claimed to.
type caller struct {
	name, method, credential, rule string
	failed, inSession              bool
}

// NoteIdentity tells the access log and the audit trail who asks. Like the next two, it does nothing outside a request.
func NoteIdentity(ctx context.Context, id policy.Identity) {
	NoteUser(ctx, id.Name)
	noteCaller(ctx, id, false)
}

// NoteFailedLogin tells the audit trail as whom somebody tried to log in.
func NoteFailedLogin(ctx context.Context, id policy.Identity) { noteCaller(ctx, id, true) }

// NoteError tells the audit trail why the request is not served. Only a refusal's words are kept, which the client gets too.
func NoteError(ctx context.Context, err error) {
	var refusal *meta.Error
	if x := exchangeOf(ctx); x != nil && errors.As(err, &refusal) {
		x.refusal.Store(refusal)
	}
}

func noteCaller(ctx context.Context, id policy.Identity, failed bool) {
	if x := exchangeOf(ctx); x != nil {
		x.caller.Store(&caller{id.Name, id.Method, cmp.Or(id.Secret, id.Trust), id.Rule, failed, id.Session != ""})
	}
}

// statusClientClosed is what api/oci answers to a client that has gone.
const statusClientClosed = 499

// audit records a request that has been answered, unless it was a change that was accepted: the ledger has those.
func (s *Server) audit(r *http.Request, res *response) {
	x, status := res.x, res.code()
	who, refusal := x.caller.Load(), x.refusal.Load()
	if s.cfg.Audit == nil || who == nil && refusal == nil {
		return
	}
	if who == nil {
		who = &caller{}
	}
	rule, byRules, reason := who.rule, false, ""
	if refusal != nil {
		rule, byRules = meta.RuleOf(refusal)
		reason = refusal.Message
	}
	if byRules && who.method == "" { // all others are known when rules are asked
		who = &caller{method: policy.Anonymous}
	}
	about := func(action, outcome string) *auditv1.Record {
		return &auditv1.Record{
			Action: action, Outcome: outcome, User: who.name, Method: who.method, Credential: who.credential,
			Ip: r.RemoteAddr, UserAgent: r.UserAgent(), RequestId: x.id,
		}
	}
	// A password can be tried at any route. Tokens and sessions were recorded when they were given out.
	if scheme, _, _ := strings.Cut(r.Header.Get("Authorization"), " "); who.name != "" && !who.failed && !who.inSession &&
		(x.route.handler == metrics.HandlerToken || x.route.handler == metrics.HandlerConsole || strings.EqualFold(scheme, "Basic")) {
		s.cfg.Audit(about("login", "accepted"))
	}
	action, outcome := x.route.action(r.Method), "refused"
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch {
	case who.failed:
		action = "login"
	case action == "", status == statusClientClosed:
		return
	case status < http.StatusBadRequest:
		if outcome = "accepted"; !strings.HasSuffix(action, ".pull") && action != "manifest.head" {
			return
		}
	case status == http.StatusUnauthorized && !byRules:
		return // a challenge, with which each client begins
	case status >= http.StatusInternalServerError:
		outcome = "failed"
	case reads && !byRules && status != http.StatusForbidden && status != http.StatusTooManyRequests:
		return // what is not there
	}
	record := about(action, outcome)
	record.Status, record.Rule, record.Reason = uint64(status), rule, reason
	if !who.failed {
		x.route.describe(record, r, res.Header())
	}
	if byRules && record.Tags == nil && refusal.Names[1] != "" { // the tag that kept a digest from being deleted
		record.Tags = []string{refusal.Names[1]}
	}
	s.cfg.Audit(record)
}

// action is the audit trail's name for a request; empty for one that it does not know, or that api/admin records.
func (rt route) action(method string) string {
	switch rt.handler {
	case metrics.HandlerBase, metrics.HandlerToken:
		return "login"
	case metrics.HandlerCatalog:
		return "repository.list"
	case metrics.HandlerTags, metrics.HandlerHistory:
		return "tag.list"
	case metrics.HandlerReferrers:
		return "referrer.list"
	case metrics.HandlerUpload, metrics.HandlerChunk:
		return "blob.push"
	case metrics.HandlerManifest:
		if rt.byTag() {
			return byMethod(method, "manifest.pull", "manifest.head", "tag.push", "tag.delete")
		}
		return byMethod(method, "manifest.pull", "manifest.head", "manifest.push", "manifest.delete")
	case metrics.HandlerBlob:
		return byMethod(method, "blob.pull", "blob.head", "blob.push", "blob.delete")
	}
	return ""
}

func byMethod(method, get, head, put, del string) string {
	switch method {
	case http.MethodGet:
		return get
	case http.MethodHead:
		return head
	case http.MethodPut:
		return put
	case http.MethodDelete:
		return del
	}
	return ""
}

func (rt route) byTag() bool {
	return rt.handler == metrics.HandlerHistory || rt.handler == metrics.HandlerManifest && !strings.Contains(rt.reference, ":")
}

// describe fills in what a request was about.
func (rt route) describe(record *auditv1.Record, r *http.Request, answer http.Header) {
	record.Repository = rt.name
	if revision := answer.Get("Pontoon-Revision"); revision != "" {
		record.Revision, _ = strconv.ParseUint(revision, 10, 64)
	}
	switch {
	case rt.byTag():
		if record.Tags = []string{rt.reference}; record.GetOutcome() == "accepted" {
			record.Digest = answer.Get("Docker-Content-Digest")
		}
	case rt.handler != metrics.HandlerChunk:
		record.Digest = rt.reference
	}
	if rt.handler == metrics.HandlerManifest && r.Method == http.MethodPut {
		record.Tags = slices.Concat(record.GetTags(), r.URL.Query()["tag"])
	}
}
