package console

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// offboardingForm describes a page that takes a subject's access away.
type offboardingForm struct {
	title   string
	intro   element
	request *adminv1.OffboardRequest
	// form gets the fields for the hand-over, and its Do function.
	form *inputForm
	done func(warnings []string) error
}

// offboardingPage shows what a request would stop and what would keep its access, and offers to hand it over or revoke it.
func (c *Console) offboardingPage(v *visit, o offboardingForm) (*page, error) {
	dryRun := proto.CloneOf(o.request)
	dryRun.DryRun, dryRun.Force = true, true // the submitted form reports the loss of the last admin
	preview, err := invoke(v, c.api.Offboarding.Offboard, dryRun)
	if err != nil {
		return nil, err
	}
	f, dependents := o.form, preview.GetDependents()
	for _, d := range dependents {
		f.Seen = fingerprint(f.Seen, d.GetKind(), d.GetName(), d.GetDetail(), d.GetOwner(), d.GetState())
	}
	if len(preview.GetSuccessors()) > 0 {
		choices := append([]string{""}, preview.GetSuccessors()...)
		f.Fields = append(f.Fields, formField{Name: "hand_over", Key: "offboard.successor", Kind: selectField, Choices: choices})
	}
	objects := hint(tr("offboard.nothing"))
	if len(dependents) > 0 {
		f.Fields = append(f.Fields, formField{Name: "revoke", Key: "offboard.revoke", Kind: checkField})
		objects = dependentTable(dependents, "offboard.outcome", dependentOutcome)
	}
	f.Do = func() error {
		req := o.request
		req.HandOver, req.Revoke, req.Force = v.form("hand_over"), v.form("revoke") != "", v.form("force") != ""
		res, err := invoke(v, c.api.Offboarding.Offboard, req)
		if err != nil {
			return err
		}
		// A notice has little room, so it omits what this page has shown.
		unseen := slices.DeleteFunc(res.GetWarnings(), func(w string) bool { return slices.Contains(preview.GetWarnings(), w) })
		return o.done(sentences(unseen))
	}
	return &page{Title: o.title, Body: []element{o.intro, warnings(sentences(preview.GetWarnings())), objects, f}}, nil
}

// sentences capitalizes and punctuates the API's warnings about a user. A leading subject, such as user:ann, keeps its case.
func sentences(messages []string) (out []string) {
	for _, message := range messages {
		first, _, _ := strings.Cut(message, " ")
		if first != "" && !strings.ContainsFunc(first, func(r rune) bool { return r < 'a' || r > 'z' }) {
			message = strings.ToUpper(message[:1]) + message[1:]
		}
		if !strings.HasSuffix(message, "?") && !strings.HasSuffix(message, ".") {
			message += "."
		}
		out = append(out, message)
	}
	return out
}

// dependentTable lists the objects that depend on a user. stateKey is the translation key of the last column.
func dependentTable(all []*adminv1.Dependent, stateKey string, state func(*adminv1.Dependent) element) *table {
	t := &table{Key: "offboard.objects", Columns: []column{
		{Key: "act.name", Text: true}, {Key: "member.kind", Text: true}, {Key: "offboard.owner", Wide: true}, {Key: stateKey, Text: true},
	}}
	for _, d := range all {
		name := stacked{plain(d.GetName()), muted(plain(d.GetDetail()))}
		t.add(d.GetName(), []element{name, tr("offboard.kind." + d.GetKind()), plain(d.GetOwner()), state(d)})
	}
	return t
}

func dependentState(d *adminv1.Dependent) element {
	if d.GetState() == "stopped" {
		return stacked{badge(bad, tr("cluster.feed_state.stopped")), muted(english(d.GetReason()))}
	}
	return badge(good, tr("act.state.active"))
}

func dependentOutcome(d *adminv1.Dependent) element {
	if d.GetState() == "stopped" {
		return badge(bad, tr("offboard.stops"))
	}
	return badge(warn, tr("offboard.keeps"))
}

// markDisabled shows a member, with a badge if it is among the disabled subjects.
func markDisabled(shown element, subject string, disabled []string) element {
	return group{shown, when(slices.Contains(disabled, subject), badge(bad, tr("act.robot.disabled")))}
}
