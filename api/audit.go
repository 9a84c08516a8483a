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

// caller is the identity of a request's sender. After a failed login, it is the identity that the sender claimed.
type caller struct {
	name, subject, method, credential, rule, workload string
	failed, inSession                                 bool
}

// NoteIdentity records the authenticated identity of a request for the access log and the audit log. It does nothing if
// ctx does not belong to a request.
func NoteIdentity(ctx context.Context, id policy.Identity) {
	NoteUser(ctx, id.Name)
	noteCaller(ctx, id, false)
}

// NoteFailedLogin records for the audit log which identity a failed login claimed. It does nothing outside a request.
func NoteFailedLogin(ctx context.Context, id policy.Identity) { noteCaller(ctx, id, true) }

// NoteError records for the audit log why a request failed. It keeps only a *meta.Error, whose message the client also
// receives. It does nothing outside a request.
func NoteError(ctx context.Context, err error) {
	var failure *meta.Error
	if state := requestStateOf(ctx); state != nil && errors.As(err, &failure) {
		state.failure.Store(failure)
	}
}

func noteCaller(ctx context.Context, id policy.Identity, failed bool) {
	if state := requestStateOf(ctx); state != nil {
		sender := &caller{id.Name, id.Subject, id.Method, cmp.Or(id.Secret, id.Trust), id.Rule, id.Workload, failed, id.Session != ""}
		state.caller.Store(sender)
	}
}

// statusClientClosed is the status that api/oci sets if the client has disconnected.
const statusClientClosed = 499

// audit writes the audit records for a finished request. It skips successful changes, because the metadata store records
// them.
func (s *Server) audit(r *http.Request, res *response) {
	state, status := res.state, res.code()
	sender, failure := state.caller.Load(), state.failure.Load()
	if s.cfg.Audit == nil || (sender == nil && failure == nil) {
		return
	}
	if sender == nil {
		sender = &caller{}
	}
	rule, deniedByRule, reason := sender.rule, false, ""
	if failure != nil {
		rule, deniedByRule = meta.RuleOf(failure)
		reason = failure.Message
	}
	if deniedByRule && sender.method == "" { // a rule is evaluated only after authentication, so an unrecorded caller is anonymous
		sender = &caller{method: policy.Anonymous}
	}
	newRecord := func(action, outcome string) *auditv1.Record {
		return &auditv1.Record{
			Action: action, Outcome: outcome, User: sender.name, Method: sender.method, Credential: sender.credential,
			Ip: r.RemoteAddr, UserAgent: r.UserAgent(), RequestId: state.id, Subject: sender.workload,
		}
	}
	// A password can be presented on any route. The login behind a token or session was recorded when that was issued.
	if scheme, _, _ := strings.Cut(r.Header.Get("Authorization"), " "); sender.name != "" && !sender.failed && !sender.inSession &&
		(state.route.handler == metrics.HandlerToken || state.route.handler == metrics.HandlerConsole ||
			strings.EqualFold(scheme, "Basic")) {
		s.cfg.Audit(newRecord("login", "accepted"))
	}
	action, outcome := state.route.auditAction(r.Method), "refused"
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch {
	case sender.failed:
		action = "login"
	case action == "", status == statusClientClosed:
		return
	case status < http.StatusBadRequest:
		outcome = "accepted"
		if !strings.HasSuffix(action, ".pull") && action != "manifest.head" {
			return
		}
	case status == http.StatusUnauthorized && !deniedByRule:
		return // an authentication challenge, which every client receives first
	case status >= http.StatusInternalServerError:
		outcome = "failed"
	case isRead && !deniedByRule && status != http.StatusForbidden && status != http.StatusTooManyRequests:
		return // a read of something that does not exist
	}
	record := newRecord(action, outcome)
	record.Status, record.Rule, record.Reason = uint64(status), rule, reason
	if !sender.failed {
		state.route.fillAuditRecord(record, r, res.Header())
	}
	if deniedByRule && record.Tags == nil && failure.Names[1] != "" { // the tag that prevented the deletion of a digest
		record.Tags = []string{failure.Names[1]}
	}
	if s.cfg.OnDenial != nil && failure != nil {
		s.cfg.OnDenial(sender.subject, record, failure)
	}
	s.cfg.Audit(record)
}

// auditAction returns the audit action of a request. It returns "" if the request has no action, or if api/admin records
// it.
func (rt route) auditAction(method string) string {
	switch rt.handler {
	case metrics.HandlerBase, metrics.HandlerToken:
		return "login"
	case metrics.HandlerCatalog:
		return "repository.list"
	case metrics.HandlerTags, metrics.HandlerHistory:
		return "tag.list"
	case metrics.HandlerHarborAPI:
		if rt.name != "" {
			return "tag.list"
		}
		return byMethod(method, "repository.list", "repository.list", "", "")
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
	return rt.handler == metrics.HandlerHistory || (rt.handler == metrics.HandlerManifest && !strings.Contains(rt.reference, ":"))
}

// fillAuditRecord sets the repository, revision, tags and digest that the request refers to.
func (rt route) fillAuditRecord(record *auditv1.Record, r *http.Request, responseHeader http.Header) {
	record.Repository = rt.repository(responseHeader)
	if revision := responseHeader.Get("Pontoon-Revision"); revision != "" {
		record.Revision, _ = strconv.ParseUint(revision, 10, 64)
	}
	switch {
	case rt.byTag():
		record.Tags = []string{rt.reference}
		if record.GetOutcome() == "accepted" {
			record.Digest = responseHeader.Get("Docker-Content-Digest")
		}
	case rt.handler != metrics.HandlerChunk:
		record.Digest = rt.reference
	}
	if rt.handler == metrics.HandlerManifest && r.Method == http.MethodPut {
		record.Tags = slices.Concat(record.GetTags(), r.URL.Query()["tag"])
	}
}
