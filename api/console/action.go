package console

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// routeActions adds the pages that change something, which are in the files action*.go. A GET shows a preview, and its
// form carries a log index, revision or fingerprint of that preview. The POST does only what was previewed. A form can
// therefore be resubmitted at any time: it then reports that the work is already done, or that the state has changed.

func (c *Console) routeActions() {
	for path, page := range map[string]struct{ show, do func(*visit) error }{
		"/ui/delete":         {c.showDeletion, c.doDeletion},
		"/ui/restore":        {c.showRestore, c.doRestore},
		"/ui/trash":          {c.showTrash, nil},
		"/ui/trash/empty":    {c.showEmptying, c.doEmptying},
		"/ui/robots":         {c.showRobots, nil},
		"/ui/robots/new":     {c.showNewRobot, c.createRobot},
		"/ui/robots/secrets": {c.showRobot, c.rotateRobot},
		"/ui/robots/remove":  {c.showRobotRemoval, c.removeRobot},
		"/ui/tokens":         {c.showTokens, c.createToken},
		"/ui/tokens/revoke":  {c.showRevocation, c.revokeToken},
		"/ui/protect":        {c.showProtections, c.protect},
		"/ui/protect/lift":   {c.showProtectionRemoval, c.doProtectionRemoval},
		"/ui/freeze":         {c.showFreezes, c.freeze},
		"/ui/freeze/thaw":    {nil, c.thaw},
		"/ui/retention":      {c.showRetention, nil},
		"/ui/retention/rule": {c.showRule, c.saveRule},
		"/ui/retention/plan": {c.showPlan, c.runPlan},
	} {
		if page.show != nil {
			c.get(path, page.show)
		}
		if page.do != nil {
			c.post(path, withRetryForm(page.do))
		}
	}
}

// withRetryForm wraps a form handler. If the outcome is unknown, it offers to resubmit the same form. None of these forms
// contains a secret.
func withRetryForm(do func(*visit) error) func(*visit) error {
	return func(v *visit) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(v.r.Context()), pageTimeout) // finish even if the tab is closed
		defer cancel()
		v.r = v.r.WithContext(ctx)
		err := do(v)
		if !hasCode(err, connect.CodeUnknown, connect.CodeUnavailable, connect.CodeDeadlineExceeded, connect.CodeCanceled) {
			return err
		}
		p := v.problem(err)
		return v.renderAs(p.Status, "action_retry", struct {
			Action  string
			Form    url.Values
			Problem *problem
		}{v.r.URL.RequestURI(), v.r.PostForm, p})
	}
}

// hasCode reports whether err is an API error with one of the codes.
func hasCode(err error, codes ...connect.Code) bool {
	var coded *connect.Error
	return errors.As(err, &coded) && slices.Contains(codes, coded.Code())
}

// isRejection reports whether the API definitely rejected a call. The form is then shown again with the reason.
func isRejection(err error) bool {
	return hasCode(err, connect.CodeInvalidArgument, connect.CodeNotFound, connect.CodePermissionDenied, connect.CodeFailedPrecondition,
		connect.CodeAborted, connect.CodeResourceExhausted, connect.CodeOutOfRange)
}

// statusOfForm returns the HTTP status of a form page with the problem p, which may be nil.
func statusOfForm(p *problem) int {
	if p == nil {
		return http.StatusOK
	}
	return p.Status
}

// verbsOn returns the visitor's permissions on a repository, a pattern, or any repository if the argument is empty. It
// returns none if the call fails.
func (c *Console) verbsOn(v *visit, repositories string) verbs {
	res, _ := invoke(v, c.api.Access.ListVerbs, &adminv1.ListVerbsRequest{Repositories: repositories})
	return res.GetVerbs()
}

// fingerprint hashes what a page showed, so that a form can detect changes.
func fingerprint(shown ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, shown...))
	return hex.EncodeToString(sum[:16])
}

// parseIndex parses a log index or revision from a console form or link. An empty string is 0.
func parseIndex(text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil && text != "" {
		return 0, badRequest("act.bad.index")
	}
	return n, nil
}

// parseSeenIndex parses the log index of a preview. It rejects 0, which would make the call unconditional.
func parseSeenIndex(text string) (uint64, error) {
	if n, err := parseIndex(text); n > 0 {
		return n, err
	}
	return 0, badRequest("act.bad.index")
}

// splitList splits a field at spaces, commas and semicolons, including their Chinese forms.
func splitList(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(",，、;；", r) })
}

// homeOf returns the URL of a repository, of the project of a pattern, or else of the start page.
func homeOf(repositories string) string {
	project, _, _ := strings.Cut(repositories, "/")
	switch {
	case project == "" || strings.Contains(project, "*"):
		return "/ui/"
	case strings.Contains(repositories, "*"):
		return "/ui/projects/" + url.PathEscape(project)
	}
	return (&url.URL{Path: "/ui/repositories/" + repositories}).EscapedPath()
}

// scope selects the repositories that a page applies to: a name, a pattern, or empty for all.
type scope string

// Home returns the URL to which the scope's pages link back.
func (s scope) Home() string { return homeOf(string(s)) }

// IsLiteral reports whether the scope has no wildcard, so that it names one repository unless it is empty.
func (s scope) IsLiteral() bool { return !strings.Contains(string(s), "*") }

// NameInProject returns the scope as a name if it lies in one project, and otherwise "".
func (s scope) NameInProject() repositoryName {
	if s.Home() == home {
		return ""
	}
	return repositoryName(s)
}

// Pattern returns the scope as a pattern for API calls.
func (s scope) Pattern() string {
	if s == "" {
		return "**"
	}
	return string(s)
}

// Text returns the scope for links and forms.
func (s scope) Text() string { return string(s) }

// filled completes the fields' translation keys and sets their values from form.
func filled(form url.Values, fields ...formField) formFields {
	for i := range fields {
		fields[i].Key, fields[i].Value = "act.field."+fields[i].Key, form.Get(fields[i].Name)
	}
	return fields
}
