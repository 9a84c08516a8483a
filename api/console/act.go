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

// The files act*.go have the pages that change something. A GET shows what would happen, and its form carries what was shown: a
// log index, a revision or a fingerprint. The POST does that and no more. So a form may be sent again at any time: it then finds
// its work done, or finds things changed, and says which.

func (c *Console) routeAct() {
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
		"/ui/protect/lift":   {c.showLifting, c.lift},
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
			c.post(path, repeatable(page.do))
		}
	}
}

// repeatable offers a form again, as it was sent, when nobody knows what became of it. No form of these pages carries a secret.
func repeatable(do func(*visit) error) func(*visit) error {
	return func(v *visit) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(v.r.Context()), pageTime) // a closed tab leaves nothing half done
		defer cancel()
		v.r = v.r.WithContext(ctx)
		err := do(v)
		if !answered(err, connect.CodeUnknown, connect.CodeUnavailable, connect.CodeDeadlineExceeded, connect.CodeCanceled) {
			return err
		}
		p := v.problem(err)
		return v.renderAs(p.Status, "act-again", struct {
			Action  string
			Form    url.Values
			Problem *problem
		}{v.r.URL.RequestURI(), v.r.PostForm, p})
	}
}

// answered says whether a call has ended with one of these codes.
func answered(err error, codes ...connect.Code) bool {
	var coded *connect.Error
	return errors.As(err, &coded) && slices.Contains(codes, coded.Code())
}

// refused says whether a call was turned down for good: then the page is shown again, with the reason.
func refused(err error) bool {
	return answered(err, connect.CodeInvalidArgument, connect.CodeNotFound, connect.CodePermissionDenied, connect.CodeFailedPrecondition,
		connect.CodeAborted, connect.CodeResourceExhausted, connect.CodeOutOfRange)
}

// statusOfForm is that of a page with a form, which p has refused unless it is nil.
func statusOfForm(p *problem) int {
	if p == nil {
		return http.StatusOK
	}
	return p.Status
}

// verbsOn takes a name, a pattern, or nothing for any repository. Where the call fails, nothing is offered.
func (c *Console) verbsOn(v *visit, repositories string) verbs {
	res, _ := ask(v, c.calls.Access.ListVerbs, &adminv1.ListVerbsRequest{Repositories: repositories})
	return res.GetVerbs()
}

// fingerprint stands in a form for what its page has shown.
func fingerprint(shown ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, shown...))
	return hex.EncodeToString(sum[:16])
}

// indexIn reads a log index or a revision that a page of ours has written. Nothing is 0.
func indexIn(text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil && text != "" {
		return 0, badRequest("act.bad.index")
	}
	return n, nil
}

// seenIn reads the log index of what a page has shown. A form without one would ask for no condition.
func seenIn(text string) (uint64, error) {
	if n, err := indexIn(text); n > 0 {
		return n, err
	}
	return 0, badRequest("act.bad.index")
}

// listIn splits a field at spaces and commas, as keyboards of either language write them.
func listIn(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(",，、;；", r) })
}

// homeOf is the page of a repository or of the project of a pattern; else the first page.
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

// scope is the repositories that a page is about: a name, a pattern, or nothing for all.
type scope string

// Home is where its pages lead back to.
func (s scope) Home() string { return homeOf(string(s)) }

// Named says that it is one repository.
func (s scope) Named() bool { return !strings.Contains(string(s), "*") }

// Within is empty unless it lies in one project.
func (s scope) Within() repositoryName {
	if s.Home() == home {
		return ""
	}
	return repositoryName(s)
}

// Pattern is what calls take.
func (s scope) Pattern() string {
	if s == "" {
		return "**"
	}
	return string(s)
}

// Text is what links and forms take.
func (s scope) Text() string { return string(s) }

// formField is one control of a form. Its label is the text Key, and its hint that of Key+".hint".
type formField struct {
	Name, Key, Value string
	// Kind is text if it is empty, else check, number or select.
	Kind     string
	Required bool
	// Choices are the values of a select; the text of each is that of ChoiceKey and the value.
	Choices   []string
	ChoiceKey string
}

type formFields []formField

// Filled says whether one has a value, and so must not be folded away.
func (fields formFields) Filled() bool {
	return slices.ContainsFunc(fields, func(f formField) bool { return f.Value != "" })
}

// filled gives the fields the values of a form.
func filled(form url.Values, fields ...formField) formFields {
	for i := range fields {
		fields[i].Key, fields[i].Value = "act.field."+fields[i].Key, form.Get(fields[i].Name)
	}
	return fields
}
