package console

import (
	"slices"
	"strings"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// remoteLink returns the URL of a page about remotes, in a project or in the administration area.
func remoteLink(at place, path, name string) string {
	if at.Project == nil {
		return link(adminPath+"/remotes/"+path, "name", name)
	}
	return at.link("remotes/"+path, "name", name)
}

func (c *Console) findRemote(v *visit, at place, name string) ([]*adminv1.Remote, error) {
	res, err := invoke(v, c.api.Remote.ListRemotes, &adminv1.ListRemotesRequest{Project: at.Name()})
	return slices.DeleteFunc(res.GetRemotes(), func(r *adminv1.Remote) bool { return r.GetName() != name }), err
}

func (c *Console) remoteList(v *visit, at place) (*page, error) {
	if at.Project == nil && at.readOnly() {
		return adminsOnly(), nil
	}
	res, err := invoke(v, c.api.Remote.ListRemotes, &adminv1.ListRemotesRequest{Project: at.Name()})
	if err != nil {
		return nil, err
	}
	list := &table{Key: "tab.remotes", Empty: "remotes.none", Columns: []column{
		{Key: "act.name"},
		{Key: "remotes.url", Text: true},
		{Key: "remotes.user", Wide: true},
		{Key: "remotes.used_by", Text: true, Wide: true},
	}}
	for _, r := range res.GetRemotes() {
		name, edit, foreign := r.GetName(), remoteLink(at, "edit", r.GetName()), !strings.HasPrefix(r.GetName(), at.fullName(""))
		if foreign && !r.GetShared() {
			continue
		}
		list.addObject(objectRef{remoteKind, name}, name, []element{
			group{plain(name), when(r.GetShared(), badge(info, tr("remotes.is_shared")))},
			stacked{code(r.GetUrl()), muted(english(r.GetProblem()))},
			group{plain(r.GetUser()), when(r.GetEcr() != nil, tr("remotes.ecr"))},
			when(!foreign, remoteUsers(r.GetUsedBy())),
		},
			action{Key: "hooks.test", Href: edit, Post: "test-remote", Hidden: foreign},
			action{Key: "frame.button.edit", Href: edit, Hidden: foreign},
			action{Key: "frame.button.remove", Href: remoteLink(at, "remove", name), Hidden: foreign})
	}
	return &page{
		Help: tr("remotes.intro"),
		Body: []element{list},
		Actions: []action{
			{
				Key:     "remotes.new",
				ID:      "new-remote",
				Icon:    "plus",
				Primary: at.Project == nil,
				Href:    remoteLink(at, "new", ""),
				Hidden:  at.readOnly(),
			},
		},
	}, nil
}

// remoteForm edits a remote, or creates one if old is nil. It does not change the ECR login or the client certificate.
func (c *Console) remoteForm(v *visit, at place, old *adminv1.Remote) *page {
	name, url, ca := v.form("name"), v.form("url"), v.formText("ca")
	// A rejected form shows its input again, so drop the fields that hold a secret by mistake.
	for field, mark := range map[string]string{"name": "@", "url": "@", "ca": "PRIVATE KEY"} {
		if strings.Contains(v.form(field), mark) {
			v.r.PostForm.Del(field)
		}
	}
	f := &inputForm{
		ID:     "save-remote",
		Key:    "frame.button.save",
		Cancel: at.URL,
		Do:     func() error { return c.saveRemote(v, at, old, name, url, ca) },
		Fields: formFields{
			{Name: "url", Key: "remotes.url", Value: old.GetUrl(), Required: true},
			{Name: "user", Key: "remotes.user", Value: old.GetUser()},
			{Name: "password", Key: "remotes.password", Kind: secretField},
		},
		More: append(rateFields(old.GetBytesPerSecond(), old.GetRequestsPerSecond()), formField{
			Name: "ca",
			Key:  "remotes.ca",
			Kind: areaField,
		}),
	}
	if old.GetHasCa() {
		f.More = append(f.More, formField{Name: "keep_ca", Key: "remotes.keep_ca", Kind: checkField, Value: checked(true)})
	}
	if at.Project == nil && !strings.Contains(old.GetName(), "/") {
		f.Fields = append(f.Fields, formField{Name: "shared", Key: "remotes.shared", Kind: checkField, Value: checked(old.GetShared())})
	}
	if old == nil {
		f.Fields = slices.Insert(f.Fields, 0, formField{Name: "name", Key: "remotes.name", Required: true})
		return &page{Title: v.text("remotes.new"), Body: []element{f}}
	}
	f.Seen = fingerprint(old.GetChanged().AsTime())
	test := button("test-remote", "remotes.test", func() error {
		res, err := invoke(v, c.api.Remote.CheckRemote, &adminv1.CheckRemoteRequest{Name: old.GetName()})
		switch {
		case err != nil:
			return err
		case res.GetProblem() != "":
			return v.redirectWith(at.URL, notice{Tone: bad, Key: "remotes.test.failed", Args: []string{old.GetName(), res.GetProblem()}})
		}
		return v.done(at.URL, "remotes.test.done", old.GetName())
	})
	return &page{Title: v.text("remotes.edit", at.shortName(old.GetName())), Help: tr("remotes.edit.secrets"), Body: []element{test, f}}
}

func (c *Console) saveRemote(v *visit, at place, old *adminv1.Remote, name, url, ca string) error {
	bytes, requests, err := parseRates(v, old.GetBytesPerSecond())
	if err != nil {
		return err
	}
	s := &adminv1.RemoteSettings{
		Url:               &url,
		User:              new(v.form("user")),
		BytesPerSecond:    &bytes,
		RequestsPerSecond: &requests,
		Shared:            new(v.form("shared") != ""),
	}
	userRemoved := s.GetUser() == "" && old.GetUser() != ""
	if password := v.form("password"); password != "" || userRemoved {
		s.Password = &password
	}
	if ca != "" || v.form("keep_ca") == "" {
		s.Ca = &ca
	}
	if old == nil {
		name = at.fullName(name)
		_, err = invoke(v, c.api.Remote.AddRemote, &adminv1.AddRemoteRequest{Name: name, Settings: s})
	} else {
		name = old.GetName()
		_, err = invoke(v, c.api.Remote.ChangeRemote, &adminv1.ChangeRemoteRequest{Name: name, Settings: s})
	}
	switch {
	case err != nil:
		return err
	case strings.HasPrefix(url, "http://") && s.GetUser() != "":
		return v.redirectWith(at.URL, notice{Tone: warn, Key: "remotes.saved.http", Args: []string{name}})
	}
	return v.done(at.URL, "remotes.saved", name)
}

func (c *Console) remoteRemoval(v *visit, at place, r *adminv1.Remote) *page {
	return confirmation(v.text("remotes.remove", at.shortName(r.GetName())), &inputForm{
		ID: "remove", Key: "frame.button.remove", Cancel: at.URL, Seen: fingerprint(r.GetChanged().AsTime()),
		Do: func() error {
			if _, err := invoke(v, c.api.Remote.RemoveRemote, &adminv1.RemoveRemoteRequest{Name: r.GetName()}); err != nil {
				return err
			}
			return v.done(at.URL, "remotes.removed", r.GetName())
		},
	}, paragraph(tr("remotes.remove.effect")), when(len(r.GetUsedBy()) > 0, note(warn, tr("remotes.in_use", remoteUsers(r.GetUsedBy())))))
}

// remoteUsers shows the users of a remote, with the console's words for the API's prefixes.
func remoteUsers(usedBy []string) element {
	kinds := strings.NewReplacer("mirror ", "replication rule ", "proxy ", "cache ")
	var users []string
	for _, user := range usedBy {
		users = append(users, kinds.Replace(user))
	}
	return code(users...)
}
