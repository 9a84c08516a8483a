package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// overwriteChoices has the form value of each metav1.Overwrite.
var overwriteChoices = []string{"", "always", "never"}

// mirrorForm edits a mirror, or creates one if old is nil.
func (c *Console) mirrorForm(v *visit, at place, old *adminv1.Mirror) *page {
	p := &page{Title: v.text("mirrors.new"), Help: tr("mirrors.permissions")}
	res, err := invoke(v, c.api.Remote.ListRemotes, &adminv1.ListRemotesRequest{Project: at.Name()})
	if err != nil {
		p.Body = []element{v.problem(err)}
		return p
	}
	r := cmp.Or(old.GetRule(), &metav1.MirrorRule{Repositories: at.Pattern(), Events: true})
	var remotes []string
	for _, remote := range res.GetRemotes() {
		if name := remote.GetName(); strings.HasPrefix(name, at.Name()+"/") { // the project's own remotes come first
			remotes = slices.Insert(remotes, 0, name)
		} else {
			remotes = append(remotes, name)
		}
	}
	if old != nil && !slices.Contains(remotes, r.GetRemote()) {
		remotes = append(remotes, r.GetRemote())
	}
	if len(remotes) == 0 {
		p.Body = []element{note(info, tr("mirrors.no_remote")), paragraph(anchor(remoteLink(at, "new", ""), tr("remotes.new")))}
		return p
	}
	f := &inputForm{ID: "save-mirror", Key: "frame.button.save", Cancel: at.URL, Do: func() error { return c.saveMirror(v, at, old) }}
	f.Fields, f.More = mirrorFields(r, remotes)
	p.Body = []element{note(warn, tr("mirrors.untagged")), f}
	if old != nil {
		p.Title, f.Seen = v.text("mirrors.edit", at.shortName(old.GetName())), fingerprint(old.GetRuleRevision())
		return p
	}
	f.Fields = slices.Insert(f.Fields, 0, formField{Name: "name", Key: "hooks.name", Required: true},
		formField{
			Name:      "direction",
			Key:       "mirrors.direction",
			Kind:      selectField,
			Choices:   []string{"push", "pull"},
			ChoiceKey: "mirrors.direction.",
		})
	f.More = append(f.More, formField{Name: "paused", Key: "mirrors.paused", Kind: checkField})
	return p
}

func mirrorFields(r *metav1.MirrorRule, remotes []string) (fields, more formFields) {
	there := r.GetRemoteRepositories()
	if there == r.GetRepositories() {
		there = ""
	}
	fields = formFields{
		{Name: "remote", Key: "mirrors.remote", Kind: selectField, Choices: remotes, Value: r.GetRemote()},
		{Name: "repositories", Key: "mirrors.repositories", Value: r.GetRepositories(), Required: true},
		{Name: "remote_repositories", Key: "mirrors.remote_repositories", Value: there},
		{Name: "tags", Key: "hooks.option.tags", Value: strings.Join(r.GetTags(), ", ")},
		{Name: "schedule", Key: "mirrors.schedule", Value: r.GetSchedule()},
	}
	more = slices.Concat(formFields{
		{Name: "except_tags", Key: "hooks.option.except_tags", Value: strings.Join(r.GetExceptTags(), ", ")},
		{
			Name: "overwrite", Key: "mirrors.overwrite", Kind: selectField, Choices: overwriteChoices, ChoiceKey: "mirrors.overwrite.",
			Value: overwriteChoices[min(max(int(r.GetOverwrite()), 0), len(overwriteChoices)-1)],
		},
	}, rateFields(r.GetBytesPerSecond(), r.GetRequestsPerSecond()))
	if !r.GetPull() {
		fields = append(fields, formField{Name: "events", Key: "mirrors.events", Kind: checkField, Value: checked(r.GetEvents())})
		more = append(more, formField{Name: "deletes", Key: "mirrors.deletes", Kind: checkField, Value: checked(r.GetDeletes())})
	}
	return fields, more
}

func rateText(bytesPerSecond int64) string {
	if bytesPerSecond == 0 {
		return ""
	}
	return units.Bytes(bytesPerSecond) + "/s"
}

// rateFields returns the fields for the rate limits of a mirror or remote.
func rateFields(bytes int64, requests float64) formFields {
	fields := formFields{
		{Name: "bandwidth", Key: "mirrors.bandwidth", Value: rateText(bytes)},
		{Name: "requests", Key: "mirrors.requests", Kind: numberField},
	}
	if requests != 0 {
		fields[1].Value = strconv.FormatFloat(requests, 'f', -1, 64)
	}
	return fields
}

// parseRates parses the rateFields. An unchanged bandwidth keeps its exact value, which the field rounds.
func parseRates(v *visit, oldBytes int64) (bytes int64, requests float64, err error) {
	requests, err = formNumber(v, "requests", 1e6)
	switch text := v.form("bandwidth"); text {
	case "", "0":
	case rateText(oldBytes):
		bytes = oldBytes
	default:
		var ok bool
		if bytes, _, ok = units.ParseRate(text); !ok {
			err = badRequest("mirrors.bad.bandwidth", text)
		}
	}
	return bytes, requests, err
}

func (c *Console) saveMirror(v *visit, at place, old *adminv1.Mirror) (err error) {
	pull := old.GetRule().GetPull() || (old == nil && v.form("direction") == "pull")
	r := &metav1.MirrorRule{
		Repositories:       v.form("repositories"),
		Remote:             v.form("remote"),
		RemoteRepositories: v.form("remote_repositories"),
		Pull:               pull,
		Tags:               v.formList("tags"),
		ExceptTags:         v.formList("except_tags"),
		Schedule:           v.form("schedule"),
		Events:             !pull && v.form("events") != "",
		Deletes:            v.form("deletes") != "",
		Overwrite:          metav1.Overwrite(slices.Index(overwriteChoices, v.form("overwrite"))),
	}
	r.BytesPerSecond, r.RequestsPerSecond, err = parseRates(v, old.GetRule().GetBytesPerSecond())
	if err := cmp.Or(err, c.expandProjects(v, v.r.PostForm, "repositories")); err != nil {
		return err
	}
	name := old.GetName()
	if old == nil {
		var res *adminv1.CreateMirrorResponse
		res, err = invoke(v, c.api.Mirror.CreateMirror, &adminv1.CreateMirrorRequest{
			Name:   at.fullName(v.form("name")),
			Rule:   r,
			Paused: v.form("paused") != "",
		})
		name = res.GetName()
	} else {
		req := &adminv1.UpdateMirrorRequest{Name: name, Rule: r, RuleRevision: old.GetRuleRevision()}
		_, err = invoke(v, c.api.MirrorUpdate.UpdateMirror, req)
	}
	if err != nil {
		return err
	}
	return v.done(at.link("view", "name", name), "mirrors.saved", name)
}
